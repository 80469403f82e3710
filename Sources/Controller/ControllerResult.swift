package import Essentials
package import Metadata

/// The result of a command: the records to commit, and the reply to send once they are committed.
///
/// Producing a result does not change the image.
package struct ControllerResult<Reply: Sendable>: Sendable {
    /// Non-empty batches of records, each of them atomic.
    ///
    /// A change to very many partitions has several. They are proposed back to back, and every prefix of them leaves a
    /// valid state.
    package let batches: [[MetadataRecord]]
    package let reply: Reply
    /// The leader changes in `batches`, for logging.
    package let elections: [Election]
    /// The speculative image with `batches` applied.
    let image: MetadataImage

    /// Whether there is nothing to commit.
    package var isEmpty: Bool { batches.isEmpty }

    /// The records of all batches.
    package var records: [MetadataRecord] { Array(batches.joined()) }

    func map<Other: Sendable>(_ transform: (Reply) -> Other) -> ControllerResult<Other> {
        ControllerResult<Other>(
            batches: batches, reply: transform(reply), elections: elections, image: image)
    }
}

/// A change of a partition's leader, possibly to none.
package struct Election: Equatable, Sendable {
    package enum Kind: Equatable, Sendable {
        case fromISR
        case fromELR
        /// The preferred replica leads again.
        case preferred
        /// A reassignment completed, and the first target replica leads.
        case reassigned
        /// From outside the ISR and ELR: committed records may be lost.
        case unclean
        /// No replica is eligible.
        case leaderless
    }

    package var topic: String
    package var partition: Int32
    package var leader: NodeID?
    package var leaderEpoch: LeaderEpoch
    package var kind: Kind
    package var reason: ElectionReason
    /// The result of the log comparison, if the election needed one.
    package var choice: LeaderChoice?
}
