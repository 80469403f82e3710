import AdminProtos
package import Essentials

extension Admin {
    /// Queries all nodes through one broker, because a client outside the cluster's network may not reach them.
    package func describeNodeProblems(
        via broker: BrokerAddress
    ) async throws(MillraceError) -> [Int32: [HealthFinding]] {
        let response: WireDescribeHealthResponse = try await core.callNode(
            broker, Self.service + "DescribeHealth", WireDescribeHealthRequest(),
            timeout: .seconds(5))
        let nodes = response.nodes.filter(\.reachable)
        return Dictionary(nodes.map { ($0.id, .init($0.findings, problems: $0.problems)) }) { $1 }
    }
}

extension [HealthFinding] {
    /// Decodes a node's findings; release 0.9.0 sends only `problems`.
    init(_ findings: [WireHealthFinding], problems: [String]) {
        self = findings.map {
            HealthFinding(
                $0.text, isNote: $0.isNote,
                unavailableNode: $0.hasUnavailableNodeID ? NodeID($0.unavailableNodeID) : nil)
        }
        if isEmpty { self = problems.map { HealthFinding(legacyText: $0) } }
    }
}
