import ArgumentParser
import Millrace
import Node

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
                return HealthSummary(sentence: LostQuorum(survey: survey).summary, isGood: false)
            case .answered((let cluster, let quorum)):
                let topics = try await admin.listTopics()
                let down = cluster.nodes.filter { $0.role == .broker && $0.isFenced == true }
                var facts = HealthSummary.Facts()
                facts.controllers = cluster.nodes.count { $0.role == .controller }
                facts.silentVoters = quorum.silentVoters.map(\.id).sorted()
                facts.brokers = cluster.nodes.count { $0.role == .broker }
                facts.fencedBrokers = down.map(\.id)
                facts.fencedHaveReplicas = down.contains { $0.replicas ?? 0 > 0 }
                facts.partitions = topics.reduce(0) { $0 + $1.partitions.count }
                facts.troubled = try await admin.troubledPartitions(of: topics).map {
                    HealthSummary.Trouble(
                        topic: $0.topic, partition: $0.description.partition,
                        isOffline: $0.isOffline, isUnderMinISR: $0.isUnderMinISR)
                }
                facts.problems = try await admin.surveyNodes().reports.sorted { $0.id < $1.id }
                    .flatMap { report in
                        report.problems.map { "\(report.role.rawValue) \(report.id): \($0)" }
                    }
                return HealthSummary(facts)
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
