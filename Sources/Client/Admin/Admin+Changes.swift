import AdminProtos

/// An event in the cluster's history, such as a broker being fenced together with the resulting elections.
public struct ClusterChangeDescription: Sendable, Hashable {
    /// The offset of the change's first record in the metadata log.
    public var offset: Int64
    /// Milliseconds since the Unix epoch.
    public var timestamp: Int64
    /// `controller`, `broker`, `disk`, `topic`, `partition`, `config`, `access` or `feature`.
    public var kind: String
    public var message: String
    /// The topic and the node concerned, if any.
    public var topic: String?
    public var node: Int32?
    /// Whether the change is a failure or a loss.
    public var isProblem: Bool
}

extension Admin {
    /// Returns the most recent cluster changes, newest first, as far back as the metadata log is retained.
    ///
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func describeChanges(
        count: Int = 50
    ) async throws(MillraceError) -> [ClusterChangeDescription] {
        var changes: [ClusterChangeDescription] = []
        var request = WireDescribeChangesRequest()
        while changes.count < count {
            request.maxChanges = Int32(clamping: count - changes.count)
            let response: WireDescribeChangesResponse = try await core.callAnyBroker(
                Self.service + "DescribeChanges", request, attemptTimeout: .seconds(10))
            changes += response.changes.map { change in
                ClusterChangeDescription(
                    offset: change.offset, timestamp: change.timestamp, kind: change.kind,
                    message: change.message, topic: change.topic.isEmpty ? nil : change.topic,
                    node: change.hasNode ? change.node : nil, isProblem: change.isProblem)
            }
            guard response.hasNextBeforeOffset else { break }
            request.beforeOffset = response.nextBeforeOffset
        }
        return changes
    }
}
