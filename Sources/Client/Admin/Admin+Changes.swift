import AdminProtos

/// An event in the cluster's history, such as a broker being fenced together with the resulting elections.
public struct ClusterChangeDescription: Sendable, Hashable {
    /// The offset of the change's first record in the metadata log.
    public var offset: Int64
    /// Milliseconds since the Unix epoch.
    public var timestamp: Int64
    /// `controller`, `broker`, `disk`, `topic`, `partition`, `config`, `access` or `feature`.
    public var kind: String
    public var sentence: String
    /// The topic and the node concerned, if any.
    public var topic: String?
    public var node: Int32?
    /// Whether the change is a failure or a loss.
    public var isTrouble: Bool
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
            let answer: WireDescribeChangesResponse = try await core.callAny(
                Self.service + "DescribeChanges", request, attemptTimeout: .seconds(10))
            changes += answer.changes.map { change in
                ClusterChangeDescription(
                    offset: change.offset, timestamp: change.timestamp, kind: change.kind,
                    sentence: change.sentence, topic: change.topic.isEmpty ? nil : change.topic,
                    node: change.hasNode ? change.node : nil, isTrouble: change.isTrouble)
            }
            guard answer.hasNextBeforeOffset else { break }
            request.beforeOffset = answer.nextBeforeOffset
        }
        return changes
    }
}
