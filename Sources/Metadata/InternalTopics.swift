package import Essentials

/// The topics that brokers keep for themselves.
///
/// Clients may read them. Nobody else writes to them, and nobody deletes them by accident.
package enum InternalTopics {
    /// What the coordinators of consumer groups remember: members, and how far they have read.
    package static let consumerOffsets = "__consumer_offsets"
    /// What the coordinators of transactions remember.
    package static let transactionState = "__transaction_state"
    /// What the coordinators of share groups remember: who holds which record, and what is done.
    package static let shareGroupState = "__share_group_state"

    package static let all = [consumerOffsets, transactionState, shareGroupState]

    package static func contains(_ topic: String) -> Bool { all.contains(topic) }

    /// Refuses what only brokers may do with an internal topic.
    ///
    /// - Parameter deed: what is refused, such as "be deleted".
    /// - Throws: `INVALID_TOPIC_EXCEPTION`.
    package static func protect(_ topic: String, from deed: String) throws(Failure) {
        guard contains(topic) else { return }
        throw Failure(
            .invalidTopicException,
            "'\(topic)' can't \(deed): brokers keep in it what they know of groups or transactions; "
                + "use `millrace group` or `millrace transaction` to change that")
    }
}
