internal import Protocol

/// Something that has happened to the cluster, such as a broker's fencing with the elections that followed from it.
public struct ClusterChangeDescription: Sendable, Hashable {
    /// Of its first record in the metadata log.
    public var offset: Int64
    /// In milliseconds since 1970.
    public var timestamp: Int64
    /// `controller`, `broker`, `disk`, `topic`, `partition`, `config`, `access` or `feature`.
    public var kind: String
    public var sentence: String
    /// The topic and the node that it is about, if it is about one.
    public var topic: String?
    public var node: Int32?
    /// Something was lost or failed.
    public var isTrouble: Bool
}

extension Admin {
    /// The last changes of the cluster, the newest first, as far back as the active controller has its log.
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
