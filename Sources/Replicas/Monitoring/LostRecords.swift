import Essentials
import Synchronization

/// The committed records that this broker's replicas have truncated after unclean elections (C10).
///
/// They are logged, and `millrace cluster` reports them until the process exits.
package final class LostRecords: Sendable {
    struct Loss: Equatable {
        /// The name, as `topic-partition`.
        var partition: String
        var leader: NodeID
        var leaderEpoch: LeaderEpoch
        var offsets: Range<Offset>

        /// Must not change: release 0.9.0 recognizes informational findings by this prefix.
        static let notePrefix = "note: "

        var note: String {
            Self.notePrefix
                + "\(partition) has lost the committed records from offset \(offsets.lowerBound) to "
                + "\(offsets.upperBound + -1): broker \(leader) did not have them when it was elected in leader epoch "
                + "\(leaderEpoch)"
        }
    }

    private static let limit = 1_000
    // Replicas on all event loops report here, but rarely.
    private let losses = Mutex<[Loss]>([])

    /// Records a loss, merging it with earlier truncations of the same partition and leader epoch.
    func add(_ loss: Loss) {
        losses.withLock { losses in
            let index = losses.firstIndex {
                $0.partition == loss.partition && $0.leaderEpoch == loss.leaderEpoch
            }
            guard let index else {
                losses.append(loss)
                return losses.removeFirst(max(0, losses.count - Self.limit))
            }
            let known = losses[index].offsets
            losses[index].offsets =
                min(
                    known.lowerBound, loss.offsets.lowerBound)..<max(
                    known.upperBound, loss.offsets.upperBound)
        }
    }

    /// One finding per loss, newest first.
    package var notes: [String] { losses.withLock { $0.reversed().map(\.note) } }
}
