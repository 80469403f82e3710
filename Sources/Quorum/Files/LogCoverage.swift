import Essentials
import Raft

/// Whether the metadata log and its snapshots together cover all records at startup (R21).
enum LogCoverage: Hashable {
    /// The newest snapshot, if any, and the log cover everything.
    case complete
    /// The process stopped after fetching a snapshot and before replacing the log: verify the snapshot, then discard
    /// the log.
    case replaceLog(by: SnapshotID)
    /// The log's prefix was removed, and no snapshot covers it; nothing may be deleted.
    case incomplete

    /// - Parameters:
    ///   - newest: the newest snapshot, excluding the bootstrap snapshot.
    ///   - epoch: returns the epoch of the record at an offset.
    init(
        newest: SnapshotID?, logStart: Offset, logEnd: Offset, epoch: (Offset) -> LeaderEpoch
    ) {
        guard let newest else {
            self = logStart > 0 ? .incomplete : .complete
            return
        }
        // A leftover older snapshot is no reason to delete anything.
        guard newest.endOffset >= logStart else {
            self = .incomplete
            return
        }
        let isContinued: Bool
        if newest.endOffset > logEnd {
            isContinued = false
        } else if newest.endOffset > logStart {
            isContinued = epoch(newest.endOffset + -1) == newest.epoch
        } else {
            // An interrupted replacement has checkpointed the new start, but left uncommitted records of an older
            // epoch.
            isContinued = logEnd == newest.endOffset || epoch(newest.endOffset) >= newest.epoch
        }
        self = isContinued ? .complete : .replaceLog(by: newest)
    }
}
