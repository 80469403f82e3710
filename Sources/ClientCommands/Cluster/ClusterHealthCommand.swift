import ArgumentParser
import CommandSupport
import Essentials
import Millrace
import NodeCore

/// `millrace cluster health`: prints a health summary with recommended actions.
struct ClusterHealthCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "health",
        abstract: "Check the cluster's health and recommend actions.",
        discussion: """
            Prints a one-line summary, followed by any further problems, one per line. The cluster is healthy if \
            every node responds and none reports a problem. Exits with status 0 if the cluster is healthy, and 1 \
            otherwise. --bootstrap may list brokers, controllers or both.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let health = try await client.withClient(notice: nil) { client in
            let admin = Admin(client: client)
            let result = try await ActiveControllerQuery(admin: admin).run {
                limit throws(MillraceError) in
                (
                    try await admin.describeCluster(timeout: limit),
                    try await admin.describeQuorum(timeout: limit)
                )
            }
            switch result {
            case .leaderless(let clusterStatus):
                return HealthSummary(
                    message: LeaderlessQuorumReport(clusterStatus: clusterStatus).summary,
                    isHealthy: false)
            case .response((let cluster, let quorum)):
                let down = cluster.nodes.filter { $0.role == .broker && $0.isFenced == true }
                var state = HealthSummary.ClusterState()
                state.controllers = cluster.nodes.count { $0.role == .controller }
                state.unreachableVoters = quorum.unreachableVoters.map(\.id).sorted()
                state.brokers = cluster.nodes.count { $0.role == .broker }
                state.fencedBrokers = down.map(\.id)
                state.fencedHaveReplicas = down.contains { $0.replicas ?? 0 > 0 }
                state.hasActiveBroker = down.count < state.brokers
                // Only brokers list topics.
                let topics = state.hasActiveBroker ? try await admin.listTopics() : []
                state.partitions = topics.reduce(0) { $0 + $1.partitions.count }
                state.unhealthyPartitions = try await admin.underReplicatedPartitions(of: topics)
                    .map {
                        HealthSummary.UnhealthyPartition(
                            topic: $0.topic, partition: $0.description.partition,
                            isOffline: $0.isOffline, isUnderMinISR: $0.isUnderMinISR)
                    }
                state.problems = try await Self.problems(
                    of: cluster.nodes, except: state.fencedBrokers + state.unreachableVoters, admin)
                return HealthSummary(state, listsProblems: true)
            }
        }
        let others = health.problems.filter { !health.message.contains($0) }
        printResult(
            output.output,
            json: .object([
                ("healthy", .bool(health.isHealthy)), ("summary", .string(health.message)),
                ("problems", .array(health.problems.map { .string($0) })),
            ]), text: [health.message] + others.map { "- \($0)" })
        if !health.isHealthy { throw ExitCode(1) }
    }

    /// Returns the problems that the nodes report, and one for each node that does not respond.
    ///
    /// - Parameter down: Nodes that are known to be down, which the summary already lists.
    private static func problems(
        of nodes: [Millrace.NodeDescription], except down: [Int32], _ admin: Admin
    ) async throws -> [HealthFinding] {
        let reports = try await admin.describeNodes().reports
        // Probe through the healthiest broker: one with a stalled event loop would report all others as unreachable.
        let prober = reports.filter { $0.role == .broker && !down.contains($0.id) }
            .min { ($0.problems.count, $0.id) < ($1.problems.count, $1.id) }
        var relayed: [Int32: [HealthFinding]]?
        if let prober { relayed = try? await admin.describeNodeProblems(via: prober.address) }
        return nodes.flatMap { node -> [HealthFinding] in
            let own = reports.first { $0.id == node.id && $0.role == node.role }?.findings
            var problems = own ?? relayed?[node.id] ?? []
            let advice =
                "check that it is running and reachable at the address shown by `millrace cluster`"
            if !down.contains(node.id) {
                if let prober, let relayed, relayed[node.id] == nil {
                    problems.append(
                        HealthFinding("it does not respond to broker \(prober.id); \(advice)"))
                } else if node.id == prober?.id, relayed == nil {
                    problems.append(
                        HealthFinding(
                            "it did not report which nodes it can reach; run this command again"))
                } else if own == nil, relayed == nil {
                    problems.append(HealthFinding("it does not respond; \(advice)"))
                }
            }
            return problems.map { $0.reported(by: node.role.rawValue, node.id) }
        }
    }
}
