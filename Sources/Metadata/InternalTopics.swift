package import Essentials

/// The topics in which coordinators store their state.
///
/// Clients may read them, but not write or delete them.
package enum InternalTopics {
    /// The members and committed offsets of consumer groups.
    package static let consumerOffsets = "__consumer_offsets"
    /// The state of transactions.
    package static let transactionState = "__transaction_state"
    /// The delivery state of share groups' records.
    package static let shareGroupState = "__share_group_state"

    package static let all = [consumerOffsets, transactionState, shareGroupState]

    package static func contains(_ topic: String) -> Bool { all.contains(topic) }

    /// Rejects an operation on an internal topic.
    ///
    /// - Parameter action: the operation, such as "be deleted".
    /// - Throws: `INVALID_TOPIC_EXCEPTION`.
    package static func rejectIfInternal(_ topic: String, action: String) throws(Failure) {
        guard contains(topic) else { return }
        throw Failure(
            .invalidTopicException,
            "'\(topic)' can't \(action): it is an internal topic with the state of groups or transactions; "
                + "use `millrace group` or `millrace transaction` to change that")
    }
}
