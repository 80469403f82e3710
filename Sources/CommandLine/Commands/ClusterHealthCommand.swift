import ArgumentParser
import Millrace

/// `millrace cluster health`: one sentence, and what to do.
struct ClusterHealthCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "health",
        abstract: "Say in one sentence how the cluster is, and what to do.",
        discussion: "The exit code is 0 if there is nothing to do, else 1.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let health = try await client.withClient(notice: nil) { client in
            let admin = Admin(client: client)
            let finding = try await LeaderInquiry(admin: admin).ask { limit throws(MillraceError) in
                (
                    try await admin.describeCluster(timeout: limit),
                    try await admin.describeQuorum(timeout: limit)
                )
            }
            switch finding {
            case .leaderless(let survey):
                return ClusterHealth(sentence: LostQuorum(survey: survey).summary, isGood: false)
            case .answered((let cluster, let quorum)):
                let topics = try await admin.listTopics()
                return ClusterHealth(
                    cluster: cluster, silentVoters: quorum.silentVoters.map(\.id).sorted(),
                    partitionCount: topics.reduce(0) { $0 + $1.partitions.count },
                    troubled: try await admin.troubledPartitions(of: topics),
                    problems: try await admin.surveyNodes().reports.sorted { $0.id < $1.id }
                        .flatMap { report in
                            report.problems.map { "\(report.role.rawValue) \(report.id): \($0)" }
                        })
            }
        }
        printResult(
            output.output,
            json: .object([
                ("healthy", .bool(health.isGood)), ("sentence", .string(health.sentence)),
            ]), text: [health.sentence])
        if !health.isGood { throw ExitCode(1) }
    }
}

/// The most important thing to say of a cluster.
struct ClusterHealth {
    let sentence: String
    /// Whether nobody has to do anything.
    let isGood: Bool

    init(sentence: String, isGood: Bool) {
        self.sentence = sentence
        self.isGood = isGood
    }

    /// - Parameter problems: what nodes say is wrong with them, and notes on what nobody can mend.
    init(
        cluster: ClusterDescription, silentVoters: [Int32], partitionCount: Int,
        troubled: [TroubledPartition], problems: [String]
    ) {
        let notes = problems.filter { $0.contains(": note: ") }
        let problems = problems.filter { !$0.contains(": note: ") }
        let note = notes.first.map { ". \($0)" } ?? ""
        let brokers = cluster.nodes.filter { $0.role == .broker }
        let down = brokers.filter { $0.isFenced == true }.map(\.id)
        let start = down.isEmpty ? nil : "start \(Self.names("broker", down))"
        let offline = troubled.filter(\.isOffline)
        let refusing = troubled.filter(\.isUnderMinISR)
        if !offline.isEmpty {
            self.init(
                sentence: "\(Self.count(offline)) without a leader, and can't be read or written: "
                    + (start ?? "see `millrace topic describe \(offline[0].topic)` for what to do"),
                isGood: false)
        } else if !refusing.isEmpty {
            self.init(
                sentence:
                    "\(Self.count(refusing)) refusing acks=all writes, as too few replicas are in sync: "
                    + (start
                        ?? "wait until they have caught up; if that doesn't happen, see the brokers' logs"),
                isGood: false)
        } else if !silentVoters.isEmpty {
            self.init(
                sentence:
                    "\(Self.names("controller", silentVoters)) can't be reached, and the cluster may not "
                    + "survive the loss of another one: start \(silentVoters.count == 1 ? "it" : "them")",
                isGood: false)
        } else if let first = down.first {
            let isNeeded = brokers.contains { $0.isFenced == true && $0.replicas ?? 0 > 0 }
            self.init(
                sentence:
                    "\(Self.names("broker", down)) \(down.count == 1 ? "is" : "are") down, everything is "
                    + "served by others: start \(down.count == 1 ? "it" : "them"); if that can't be done, "
                    + (isNeeded
                        ? "add a broker where too few are left, and run `millrace partition reassign --drain \(first)`"
                        : "run `millrace cluster unregister \(first)`"),
                isGood: false)
        } else if let problem = problems.first {
            self.init(
                sentence: problem
                    + (problems.count > 1
                        ? " (and \(problems.count - 1) more: millrace cluster)" : ""),
                isGood: false)
        } else if !troubled.isEmpty {
            self.init(
                sentence:
                    "\(Self.count(troubled)) catching up, and nothing has to be done: see `millrace topic"
                    + " list --under-replicated`\(note)", isGood: true)
        } else {
            let controllers = cluster.nodes.count { $0.role == .controller }
            let partitions =
                switch partitionCount {
                case 0: "no topics yet"
                case 1: "the only partition in sync"
                default: "all \(partitionCount) partitions in sync"
                }
            self.init(
                sentence:
                    "All is well: \(counted(controllers, "controller")), "
                    + "\(counted(brokers.count, "broker")), and \(partitions)" + note,
                isGood: true)
        }
    }

    private static func count(_ partitions: [TroubledPartition]) -> String {
        let first = partitions.prefix(3).map(\.name).joined(separator: ", ")
        let more = partitions.count > 3 ? " ..." : ""
        return partitions.count == 1
            ? "1 partition (\(first)) is" : "\(partitions.count) partitions (\(first)\(more)) are"
    }

    private static func names(_ role: String, _ ids: [Int32]) -> String {
        "\(role)\(ids.count == 1 ? "" : "s") \(ids.map { "\($0)" }.joined(separator: ", "))"
    }
}
