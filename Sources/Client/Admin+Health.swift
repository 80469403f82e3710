internal import Protocol

extension Admin {
    /// Has one broker contact all nodes, which a client outside the cluster's network may not be able to do.
    ///
    /// - Returns: the problems of each node that responded to the broker, by node id.
    package func problemsOfNodes(
        reachedBy broker: BrokerAddress
    ) async throws(MillraceError) -> [Int32: [String]] {
        let response: WireDescribeHealthResponse = try await core.callAddress(
            broker, Self.service + "DescribeHealth", WireDescribeHealthRequest(),
            timeout: .seconds(5))
        return Dictionary(response.nodes.filter(\.reachable).map { ($0.id, $0.problems) }) { $1 }
    }
}
