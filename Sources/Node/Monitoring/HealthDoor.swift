import AdminProtos
import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
import RPC
import Replicas

/// `millrace.v1.Admin/DescribeHealth`, for a caller that can reach one broker only, as a browser can.
///
/// The broker asks all nodes how they are, and judges by its own metadata, so that it answers without a controller, too.
struct HealthDoor: Sendable {
    let node: NodeService
    let peers: BrokerPeers
    let forwarder: ActiveControllerForwarder
    /// A voter that the quorum's leader has not heard from for longer does not count.
    let maxSilence: Duration

    /// How long a node may take to answer.
    private static let patience = Duration.milliseconds(1_500)

    func register(in router: inout Router) {
        router.unary("/millrace.v1.Admin/DescribeHealth") {
            (_: WireDescribeHealthRequest, context) in
            try await describe(for: context.caller)
        }
    }

    private func describe(for caller: Caller) async throws -> WireDescribeHealthResponse {
        let description = try await node.describe(for: caller)
        let own = WireDescribeNodeResponse(description, role: "broker")
        async let leadersView = askQuorum()
        let reports = await askNodes(knownTo: own)
        let quorum = await leadersView
        let image = description.image
        let partitions = ClusterHealth(image)
        let voters = own.quorum.voters.sorted { $0.id < $1.id }
        var answer = WireDescribeHealthResponse()
        answer.nodes =
            voters.map { voter in
                WireNodeHealth(
                    voter.id, role: "controller", reports[voter.id],
                    safety: quorum.map {
                        ControllerMonitor.safetyOfStop(
                            of: NodeID(voter.id), in: $0, maxSilence: maxSilence)
                    })
            }
            + own.brokers.map { broker in
                WireNodeHealth(
                    broker.id, role: "broker", reports[broker.id],
                    safety: quorum == nil ? nil : node.safetyOfStop(of: NodeID(broker.id)))
            }
        let summary =
            quorum.map { summarize(answer.nodes, own.brokers, partitions, $0) }
            ?? Self.leaderless(voters, up: Set(reports.keys))
        answer.healthy = summary.isGood
        answer.sentence = summary.sentence
        answer.topics = Int32(clamping: image.topics.count)
        answer.partitions = Int32(clamping: partitions.partitions)
        answer.underReplicated = Int32(clamping: partitions.underReplicated)
        answer.underMinIsr = Int32(clamping: partitions.underMinISR)
        answer.offline = Int32(clamping: partitions.offline)
        return answer
    }

    private func askQuorum() async -> WireDescribeQuorumResponse? {
        try? await forwarder.call(
            MethodPath.describeQuorum, WireDescribeQuorumRequest(),
            timeout: Self.patience)
    }

    /// What the nodes that answer say of themselves, by their ids.
    private func askNodes(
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
    /// The request's own timeout runs on its connection's event loop, which may be stalled; the control loop bounds it.
    private func describeNode(_ id: NodeID, host: String, port: Int) async
        -> WireDescribeNodeResponse?
    {
        let control = node.replicas.controlLoop
        let promise = control.makePromise(of: WireDescribeNodeResponse.self)
        let timeout = control.scheduleTask(in: .nanoseconds(Self.patience.nanoseconds)) {
            promise.fail(Failure(.requestTimedOut, "node \(id) has not responded"))
        }
        defer { timeout.cancel() }
        promise.completeWithTask {
            try await peers.client(for: id, host: host, port: port).call(
                MethodPath.describeNode, WireDescribeNodeRequest(), timeout: Self.patience)
        }
        return try? await promise.futureResult.get()
    }

    private func summarize(
        _ nodes: [WireNodeHealth], _ brokers: [WireClusterNode], _ partitions: ClusterHealth,
        _ quorum: WireDescribeQuorumResponse
    ) -> HealthSummary {
        var facts = HealthSummary.Facts()
        facts.controllers = quorum.voters.count
        // The leader has heard of itself just now, by the clock from which all these times are.
        let now = quorum.voters.map(\.lastFetchTimestamp).max() ?? 0
        facts.silentVoters = quorum.voters
            .filter { now &- $0.lastFetchTimestamp > maxSilence.milliseconds }.map(\.id).sorted()
        facts.brokers = brokers.count
        facts.fencedBrokers = brokers.filter(\.fenced).map(\.id)
        facts.fencedHaveReplicas = brokers.contains { $0.fenced && $0.replicas > 0 }
        facts.partitions = partitions.partitions
        facts.troubled = partitions.troubled
        facts.problems = nodes.flatMap { other in
            let findings =
                other.reachable
                ? [HealthFinding](other.findings, problems: other.problems)
                : [HealthFinding("it does not answer broker \(node.local); see whether it runs")]
            return findings.map { $0.reported(by: other.role, other.id) }
        }
        return HealthSummary(facts)
    }

    private static func leaderless(_ voters: [WireKnownVoter], up: Set<Int32>) -> HealthSummary {
        let missing = voters.filter { !up.contains($0.id) }
        let names = missing.map { "\($0.id) at \($0.host):\($0.port)" }.joined(separator: ", ")
        let (living, majority) = (voters.count - missing.count, voters.count / 2 + 1)
        return HealthSummary(
            sentence: "No controller leads, so nothing fails over and nothing can be changed: "
                + "\(living) of \(voters.count) voters are up"
                + (living >= majority || missing.isEmpty
                    ? "; if this lasts, see `millrace quorum status` and the controllers' logs"
                    : ", and \(majority) must be; start controller \(names)"),
            isGood: false)
    }
}

extension WireNodeHealth {
    /// - Parameter safety: `nil` while no controller leads.
    fileprivate init(
        _ id: Int32, role: String, _ report: WireDescribeNodeResponse?, safety: HealthVerdict?
    ) {
        self.init()
        self.id = id
        self.role = role
        reachable = report != nil
        version = report?.version ?? ""
        problems = report?.problems ?? []
        findings = report?.findings ?? []
        disks = report?.disks ?? []
        let safety = safety ?? .bad(reason: "no controller leads, so nothing would fail over")
        safeToStop = safety == .good
        if case .bad(let reason) = safety { unsafeReason = reason }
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
