import ArgumentParser
import Millrace
import Node

/// `millrace cluster health`: one sentence, and what to do.
struct ClusterHealthCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "health",
        abstract: "Say in one sentence how the cluster is, and what to do.",
        discussion: """
            "All is well" means that every node has responded and that nothing is stuck. Further problems \
            follow the sentence, one per line. The exit code is 0 if there is nothing to do, else 1. \
            --bootstrap may name brokers, controllers or both.
            """)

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
                let down = cluster.nodes.filter { $0.role == .broker && $0.isFenced == true }
                var facts = HealthSummary.Facts()
                facts.controllers = cluster.nodes.count { $0.role == .controller }
                facts.silentVoters = quorum.silentVoters.map(\.id).sorted()
                facts.brokers = cluster.nodes.count { $0.role == .broker }
                facts.fencedBrokers = down.map(\.id)
                facts.fencedHaveReplicas = down.contains { $0.replicas ?? 0 > 0 }
                facts.hasActiveBroker = down.count < facts.brokers
                // Only brokers list topics.
                let topics = facts.hasActiveBroker ? try await admin.listTopics() : []
                facts.partitions = topics.reduce(0) { $0 + $1.partitions.count }
                facts.troubled = try await admin.troubledPartitions(of: topics).map {
                    HealthSummary.Trouble(
                        topic: $0.topic, partition: $0.description.partition,
                        isOffline: $0.isOffline, isUnderMinISR: $0.isUnderMinISR)
                }
                facts.problems = try await Self.problems(
                    of: cluster.nodes, except: facts.fencedBrokers + facts.silentVoters, admin)
                return HealthSummary(facts, listsProblems: true)
            }
        }
        let others = health.problems.filter { !health.sentence.contains($0) }
        printResult(
            output.output,
            json: .object([
                ("healthy", .bool(health.isGood)), ("sentence", .string(health.sentence)),
                ("problems", .array(health.problems.map { .string($0) })),
            ]), text: [health.sentence] + others.map { "- \($0)" })
        if !health.isGood { throw ExitCode(1) }
    }

    /// What the nodes report; a node that does not respond is a problem too, since nothing proves that it works.
    ///
    /// - Parameter down: nodes that are known to be down, which the summary names anyway.
    private static func problems(
        of nodes: [Millrace.NodeDescription], except down: [Int32], _ admin: Admin
    ) async throws -> [String] {
        let reports = try await admin.surveyNodes().reports
        // A broker with a stalled event loop reaches no other node, which would put the blame on those.
        let witness = reports.filter { $0.role == .broker && !down.contains($0.id) }
            .min { ($0.problems.count, $0.id) < ($1.problems.count, $1.id) }
        var relayed: [Int32: [String]]?
        if let witness { relayed = try? await admin.problemsOfNodes(reachedBy: witness.address) }
        return nodes.flatMap { node -> [String] in
            let own = reports.first { $0.id == node.id && $0.role == node.role }?.problems
            var problems = own ?? relayed?[node.id] ?? []
            let advice =
                "check that it runs and can be reached at its address in `millrace cluster`"
            if !down.contains(node.id) {
                if let witness, let relayed, relayed[node.id] == nil {
                    problems.append("it does not respond to broker \(witness.id); \(advice)")
                } else if node.id == witness?.id, relayed == nil {
                    problems.append(
                        "it did not report which nodes it reaches; run this command again")
                } else if own == nil, relayed == nil {
                    problems.append("it does not respond; \(advice)")
                }
            }
            return problems.map { "\(node.role.rawValue) \(node.id): \($0)" }
        }
    }
}
