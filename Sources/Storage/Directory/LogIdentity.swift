package import Essentials

/// The identity of the log in a folder.
package struct LogIdentity: Equatable, Sendable {
    package var topicID: TopicID
    /// Orders the copies of a partition's log in several directories; the highest wins.
    ///
    /// A log created under a later broker epoch is newer: the other directory was unavailable at that registration.
    package var order: LogCopyOrder
    /// Whether this comes from the log's own file; the checkpointed copy may describe an earlier log in the folder.
    package var isFromFile: Bool
}

/// The order of a log's copies; see `LogIdentity.order`.
package struct LogCopyOrder: Comparable, Sendable {
    package var brokerEpoch: BrokerEpoch
    package var moves: Int64

    package static func < (left: LogCopyOrder, right: LogCopyOrder) -> Bool {
        (left.brokerEpoch, left.moves) < (right.brokerEpoch, right.moves)
    }
}
