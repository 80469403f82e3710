import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace cluster`: inspects and manages nodes, health and feature levels.
package struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Inspect and manage nodes, health and feature levels.",
        subcommands: [
            ClusterNodesCommand.self, ClusterFeaturesCommand.self, ClusterUpgradeCommand.self,
            ClusterUnregisterCommand.self, ClusterCordonCommand.self, ClusterUncordonCommand.self,
            ClusterHealthCommand.self, ClusterChangesCommand.self, ClusterTopCommand.self,
        ], defaultSubcommand: ClusterNodesCommand.self)
}

/// `millrace cluster nodes`, the default subcommand: lists every node with its role and state.
struct ClusterNodesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "nodes",
        abstract: "List the nodes with their roles, racks, states and problems.",
        discussion: """
            The node list comes from the active controller, and each node reports its own problems. If there is no \
            active controller, the command shows the last known nodes with recovery advice, and exits with status 1.

            With --balance, it shows each broker's load and disk usage, its deviation from the mean, and the status \
            of the balancer, which moves replicas automatically to even out the load. Rates are averaged over about \
            one minute. Use `millrace topic hot` to find the busiest partitions.
            """)

    @Flag(help: "Show the load distribution across brokers.")
    var balance = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        if balance {
            let load = try await client.withClient { try await Admin(client: $0).describeLoad() }
            return ClusterBalance(load: load).print(output.output)
        }
        let view = try await client.withClient(notice: nil) { client in
            let admin = Admin(client: client)
            let result = try await ActiveControllerQuery(admin: admin).run {
                limit throws(MillraceError) in
                (
                    try await admin.describeCluster(timeout: limit),
                    try await admin.describeQuorum(timeout: limit)
                )
            }
            switch result {
            case .response((let cluster, let quorum)):
                return ClusterView(
                    cluster: cluster, unreachableVoters: Set(quorum.unreachableVoters.map(\.id)),
                    clusterStatus: try await admin.describeNodes())
            case .leaderless(let clusterStatus):
                return ClusterView(
                    cluster: clusterStatus.cluster, unreachableVoters: nil,
                    clusterStatus: clusterStatus)
            }
        }
        view.print(output.output)
        if view.cluster.activeController == nil {
            throw CommandFailure(LeaderlessQuorumReport(clusterStatus: view.clusterStatus).summary)
        }
    }
}

/// Combines the active controller's node list, if available, with the status that each node reports.
struct ClusterView {
    let cluster: ClusterDescription
    /// The voters without recent contact to the active controller, or `nil` if there is no active controller.
    let unreachableVoters: Set<Int32>?
    let clusterStatus: ClusterStatus

    private func report(of node: NodeDescription) -> NodeReport? {
        clusterStatus.reports.first { $0.role == node.role && $0.id == node.id }
    }

    private func state(of node: NodeDescription) -> String {
        let isReachable = report(of: node) != nil
        switch (node.role, unreachableVoters) {
        case (.controller, let unreachable?):
            if node.id == cluster.activeController { return "active" }
            return isReachable || !unreachable.contains(node.id) ? "standby" : "unreachable"
        case (.controller, nil):
            let voter = clusterStatus.voters.first { $0.id == node.id }
            return voter.map { LeaderlessQuorumReport(clusterStatus: clusterStatus).state(of: $0) }
                ?? "unreachable"
        case (.broker, nil) where !isReachable: return "unreachable"
        case (.broker, _):
            return (node.isFenced == true ? "fenced" : "serving")
                + (node.isCordoned ? ", cordoned" : "")
        }
    }

    private var heading: String {
        if let active = cluster.activeController {
            return "Cluster \(cluster.clusterID), active controller \(active)"
        }
        let source = clusterStatus.mostRecent.map {
            "; showing the metadata of \($0.role.rawValue) \($0.id) at offset \($0.metadataOffset)"
        }
        return "Cluster \(cluster.clusterID), no active controller\(source ?? "")"
    }

    /// The problems that the nodes report, one per line.
    private var problems: [String] {
        clusterStatus.reports.sorted { $0.id < $1.id }.flatMap { report in
            report.problems.map { "\(report.role.rawValue) \(report.id): \($0)" }
        }
    }

    func print(_ output: OutputFormat) {
        var table = Table(
            "ID", "ROLE", "ADDRESS", "RACK", "STATE", "LEADERS", "REPLICAS", "OFFLINE")
        for node in cluster.nodes {
            table.add(
                "\(node.id)", node.role.rawValue, "\(node.host):\(node.port)", node.rack ?? "-",
                state(of: node), node.leaders.map { "\($0)" } ?? "-",
                node.replicas.map { "\($0)" } ?? "-", node.offlineReplicas.map { "\($0)" } ?? "-")
        }
        let notes =
            problems
            + (unreachableVoters == nil
                ? LeaderlessQuorumReport(clusterStatus: clusterStatus).advice : [])
        printResult(
            output,
            json: .object([
                ("clusterId", .string(cluster.clusterID)),
                ("activeController", JSONValue(cluster.activeController)),
                ("nodes", .array(cluster.nodes.map(json))),
            ]), text: [heading] + table.lines + (notes.isEmpty ? [] : [""] + notes))
    }

    private func json(_ node: NodeDescription) -> JSONValue {
        let problems = report(of: node)?.problems ?? []
        return .object([
            ("id", JSONValue(node.id)), ("role", .string(node.role.rawValue)),
            ("host", .string(node.host)), ("port", JSONValue(node.port)),
            ("rack", JSONValue(node.rack)), ("state", .string(state(of: node))),
            ("fenced", JSONValue(node.isFenced)), ("brokerEpoch", JSONValue(node.brokerEpoch)),
            ("leaders", JSONValue(node.leaders)), ("replicas", JSONValue(node.replicas)),
            ("offlineReplicas", JSONValue(node.offlineReplicas)),
            ("cordoned", .bool(node.isCordoned)),
            ("problems", .array(problems.map { .string($0) })),
        ])
    }
}
