import AdminProtos
import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
import RPC
import Replicas

/// Handles `millrace.v1.Admin/DescribeHealth`, for clients such as browsers that can reach only one broker.
///
/// The broker queries every node and uses its own metadata, so it can respond without an active controller.
struct HealthHandler: Sendable {
    let node: NodeService
    let peers: BrokerPeers
    let forwarder: ActiveControllerForwarder
    /// A voter that has not fetched from the quorum leader for longer than this counts as down.
    let fetchTimeout: Duration

    private static let requestTimeout = Duration.milliseconds(1_500)

    func register(in router: inout Router) {
        router.unary("/millrace.v1.Admin/DescribeHealth") {
            (_: WireDescribeHealthRequest, context) in
            try await describe(for: context.caller)
        }
    }

    private func describe(for caller: Caller) async throws -> WireDescribeHealthResponse {
        let description = try await node.describe(for: caller)
        let own = WireDescribeNodeResponse(description, role: "broker")
        async let quorumDescription = describeQuorum()
        let reports = await describeNodes(knownTo: own)
        let quorum = await quorumDescription
        let image = description.image
        let partitions = ClusterHealth(image)
        let voters = own.quorum.voters.sorted { $0.id < $1.id }
        var response = WireDescribeHealthResponse()
        response.nodes =
            voters.map { voter in
                WireNodeHealth(
                    voter.id, role: "controller", reports[voter.id],
                    safety: quorum.map {
                        ControllerMonitor.safeToStopStatus(
                            of: NodeID(voter.id), in: $0, fetchTimeout: fetchTimeout)
                    })
            }
            + own.brokers.map { broker in
                WireNodeHealth(
                    broker.id, role: "broker", reports[broker.id],
                    safety: quorum == nil ? nil : node.safeToStopStatus(of: NodeID(broker.id)))
            }
        let summary =
            quorum.map { summarize(response.nodes, own.brokers, partitions, $0) }
            ?? Self.leaderless(voters, up: Set(reports.keys))
        response.healthy = summary.isHealthy
        response.summary = summary.message
        response.topics = Int32(clamping: image.topics.count)
        response.partitions = Int32(clamping: partitions.partitions)
        response.underReplicated = Int32(clamping: partitions.underReplicated)
        response.underMinIsr = Int32(clamping: partitions.underMinISR)
        response.offline = Int32(clamping: partitions.offline)
        return response
    }

    private func describeQuorum() async -> WireDescribeQuorumResponse? {
        try? await forwarder.call(
            MethodPath.describeQuorum, WireDescribeQuorumRequest(),
            timeout: Self.requestTimeout)
    }

    /// Returns the reports of the nodes that respond, by node id.
    private func describeNodes(
        knownTo own: WireDescribeNodeResponse
    ) async -> [Int32: WireDescribeNodeResponse] {
        let others =
            own.quorum.voters.map { ($0.id, $0.host, $0.port) }
            + own.brokers.filter { $0.id != own.id }.map { ($0.id, $0.host, $0.port) }
        return await withTaskGroup(of: WireDescribeNodeResponse?.self) { group in
            for (id, host, port) in others {
                group.addTask { await describeNode(NodeID(id), host: host, port: Int(port)) }
            }
            var reports = [own.id: own]
            for await report in group {
                if let report, report.clusterID == own.clusterID { reports[report.id] = report }
            }
            return reports
        }
    }

    /// Returns `nil` if the node does not respond in time.
    ///
    /// The request's own timeout runs on an event loop that may be stalled, so the control loop enforces it too.
    private func describeNode(_ id: NodeID, host: String, port: Int) async
        -> WireDescribeNodeResponse?
    {
        let control = node.replicas.controlLoop
        let promise = control.makePromise(of: WireDescribeNodeResponse.self)
        let timeout = control.scheduleTask(in: .nanoseconds(Self.requestTimeout.nanoseconds)) {
            promise.fail(Failure(.requestTimedOut, "node \(id) has not responded"))
        }
        defer { timeout.cancel() }
        promise.completeWithTask {
            try await peers.client(for: id, host: host, port: port).call(
                MethodPath.describeNode, WireDescribeNodeRequest(), timeout: Self.requestTimeout)
        }
        return try? await promise.futureResult.get()
    }

    private func summarize(
        _ nodes: [WireNodeHealth], _ brokers: [WireClusterNode], _ partitions: ClusterHealth,
        _ quorum: WireDescribeQuorumResponse
    ) -> HealthSummary {
        var state = HealthSummary.ClusterState()
        state.controllers = quorum.voters.count
        // The leader's own entry is the current time on the clock that all these timestamps come from.
        let now = quorum.voters.map(\.lastFetchTimestamp).max() ?? 0
        state.unreachableVoters = quorum.voters
            .filter { now &- $0.lastFetchTimestamp > fetchTimeout.milliseconds }.map(\.id).sorted()
        state.brokers = brokers.count
        state.fencedBrokers = brokers.filter(\.fenced).map(\.id)
        state.fencedHaveReplicas = brokers.contains { $0.fenced && $0.replicas > 0 }
        state.partitions = partitions.partitions
        state.unhealthyPartitions = partitions.unhealthyPartitions
        state.problems = nodes.flatMap { other in
            // H1: a node that has not responded is a finding, so the cluster is not reported as healthy.
            let findings =
                other.reachable
                ? [HealthFinding](other.findings, problems: other.problems)
                : [
                    HealthFinding(
                        "it does not respond to broker \(node.local); check that it is running")
                ]
            return findings.map { $0.reported(by: other.role, other.id) }
        }
        return HealthSummary(state)
    }

    private static func leaderless(_ voters: [WireVoterStatus], up: Set<Int32>) -> HealthSummary {
        let missing = voters.filter { !up.contains($0.id) }
        let names = missing.map { "\($0.id) at \($0.host):\($0.port)" }.joined(separator: ", ")
        let (upCount, majority) = (voters.count - missing.count, voters.count / 2 + 1)
        return HealthSummary(
            message: "No active controller, so failover and metadata changes are unavailable: "
                + "\(upCount) of \(voters.count) voters are up"
                + (upCount >= majority || missing.isEmpty
                    ? "; if this persists, see `millrace quorum status` and the controllers' logs"
                    : ", and \(majority) are needed; start controller \(names)"),
            isHealthy: false)
    }
}

extension WireNodeHealth {
    /// - Parameter safety: `nil` without an active controller.
    fileprivate init(
        _ id: Int32, role: String, _ report: WireDescribeNodeResponse?, safety: HealthStatus?
    ) {
        self.init()
        self.id = id
        self.role = role
        reachable = report != nil
        version = report?.version ?? ""
        problems = report?.problems ?? []
        findings = report?.findings ?? []
        disks = report?.disks ?? []
        let safety =
            safety ?? .unhealthy(reason: "there is no active controller to fail over partitions")
        safeToStop = safety == .healthy
        if case .unhealthy(let reason) = safety { unsafeReason = reason }
    }
}

extension [HealthFinding] {
    /// Decodes a node's findings; release 0.9.0 sends only `problems`.
    fileprivate init(_ findings: [WireHealthFinding], problems: [String]) {
        self = findings.map {
            HealthFinding(
                $0.text, isNote: $0.isNote,
                unavailableNode: $0.hasUnavailableNodeID ? NodeID($0.unavailableNodeID) : nil)
        }
        if isEmpty { self = problems.map { HealthFinding(legacyText: $0) } }
    }
}
