import Essentials
import Replication
import Synchronization

/// The committed records that replicas here had, and have given up for a leader that was elected without them.
///
/// For people, who see it by `millrace cluster` for as long as the process runs; the log says it, too.
package final class LostRecords: Sendable {
    struct Loss: Equatable {
        /// As the partition's folder is called.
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

    /// How many are remembered.
    private static let limit = 1_000
    // A lock, because replicas of all loops report here; they do so very rarely.
    private let losses = Mutex<[Loss]>([])

    /// Notes a loss; of several by one leader, as when a log is cut step by step, all between them.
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

    /// A sentence for each, the newest first.
    package var notes: [String] { losses.withLock { $0.reversed().map(\.note) } }
}
