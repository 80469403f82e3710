import Essentials
import Raft

/// Protects the records known to be committed from truncation (R10).
///
/// A leader that lacks them was elected by voters that lost records or were reformatted, or belongs to another cluster.
/// An operator must decide which metadata to keep.
struct CommittedRecords: Hashable {
    /// The highest known high watermark, including the one from before the last start.
    var end: Offset
    var isController: Bool

    /// Returns why the log must not be truncated to `offset`; `nil` if it may.
    func rejectionReason(toTruncationAt offset: Offset) -> String? {
        guard offset < end else { return nil }
        return
            "the leader's log lacks records from offset \(offset), but those below \(end) are known to "
            + "be committed"
    }

    /// Returns why the snapshot must not replace the log; `nil` if it may.
    func rejectionReason(toReplacementBy snapshot: SnapshotID) -> String? {
        // An observer that refetches a lost log has already delivered more than the snapshot holds, and loses nothing.
        guard isController, snapshot.endOffset < end else { return nil }
        return
            "the leader's snapshot ends at offset \(snapshot.endOffset), but records below \(end) are "
            + "known to be committed"
    }
}
