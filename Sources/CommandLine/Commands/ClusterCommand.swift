import ArgumentParser
import Millrace

/// `millrace cluster`: the nodes, the features they agree on, and what is done to the whole.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Show the cluster's nodes and features, and change them.",
        subcommands: [
            ClusterNodesCommand.self, ClusterFeaturesCommand.self, ClusterUpgradeCommand.self,
            ClusterUnregisterCommand.self, ClusterCordonCommand.self, ClusterUncordonCommand.self,
            ClusterHealthCommand.self, ClusterChangesCommand.self, ClusterTopCommand.self,
        ], defaultSubcommand: ClusterNodesCommand.self)
}

/// `millrace cluster nodes`, or just `millrace cluster`: every node, its role, and whether it serves.
struct ClusterNodesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "nodes",
        abstract: "Show the cluster's nodes: roles, racks, what state they are in, what is wrong.",
        discussion: """
            The active controller says who there is, and every node itself what is wrong with it. Without \
            an active controller the nodes are shown as they are known, with what to do, and the exit code \
            is 1.

            With --balance it shows what the brokers have to do and to keep, how far each is from the average, and \
            what the cluster does about that. Rates are averages of about a minute. `millrace topic hot` names \
            the partitions behind them.
            """)

    @Flag(help: "Show how evenly the load is spread over the brokers.")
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
            let finding = try await LeaderInquiry(admin: admin).ask { limit throws(MillraceError) in
                (
                    try await admin.describeCluster(timeout: limit),
                    try await admin.describeQuorum(timeout: limit)
                )
            }
            switch finding {
            case .answered((let cluster, let quorum)):
                return ClusterView(
                    cluster: cluster, silentVoters: Set(quorum.silentVoters.map(\.id)),
                    survey: try await admin.surveyNodes())
            case .leaderless(let survey):
                return ClusterView(cluster: survey.cluster, silentVoters: nil, survey: survey)
            }
        }
        view.print(output.output)
        if view.cluster.activeController == nil {
            throw CommandFailure(LostQuorum(survey: view.survey).summary)
        }
    }
}

/// What the active controller says of the nodes, if there is one, and what they say themselves.
struct ClusterView {
    let cluster: ClusterDescription
    /// The controllers that the active one has not heard from; `nil` without an active one.
    let silentVoters: Set<Int32>?
    let survey: ClusterSurvey

    private func report(of node: NodeDescription) -> NodeReport? {
        survey.reports.first { $0.role == node.role && $0.id == node.id }
    }

    private func state(of node: NodeDescription) -> String {
        let answers = report(of: node) != nil
        switch (node.role, silentVoters) {
        case (.controller, let silent?):
            if node.id == cluster.activeController { return "active" }
            return answers || !silent.contains(node.id) ? "standby" : "unreachable"
        case (.controller, nil):
            let voter = survey.voters.first { $0.id == node.id }
            return voter.map { LostQuorum(survey: survey).state(of: $0) } ?? "unreachable"
        case (.broker, nil) where !answers: return "unreachable"
        case (.broker, _):
            return (node.isFenced == true ? "fenced" : "serving")
                + (node.isCordoned ? ", cordoned" : "")
        }
    }

    private var heading: String {
        if let active = cluster.activeController {
            return "Cluster \(cluster.clusterID), active controller \(active)"
        }
        let source = survey.best.map {
            "; this is what \($0.role.rawValue) \($0.id) knows, up to offset \($0.metadataOffset)"
        }
        return "Cluster \(cluster.clusterID), no active controller\(source ?? "")"
    }

    /// What nodes say is wrong with them, a line each.
    private var problems: [String] {
        survey.reports.sorted { $0.id < $1.id }.flatMap { report in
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
        let notes = problems + (silentVoters == nil ? LostQuorum(survey: survey).advice : [])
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
