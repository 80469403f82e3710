import Essentials

/// Tracks whether a follower that was removed from the ISR for delaying writes keeps up again (P23).
///
/// A follower keeps up if it has each committed record within the write wait limit. It must do so for one such limit,
/// doubled with each further removal, so that a borderline follower does not flap.
struct SlowFollowerProbation: Sendable {
    /// The number of recent removals.
    private var removals = 0
    private var lastRemoval = MonotonicTime.zero
    /// The partition epoch of the last removal, so that a retried proposal counts once.
    private var lastRemovalEpoch: PartitionEpoch?
    private var caughtUpSince: MonotonicTime?
    /// A committed offset that the follower has not reached, and when it was committed.
    private var pendingCommit: (end: Offset, since: MonotonicTime)?

    /// The longest probation, in multiples of the write wait limit.
    private static let maxMultiplier: Int64 = 64
    /// The time without a removal after which earlier ones are forgotten, in the same unit.
    private static let resetMultiplier: Int64 = 4 * maxMultiplier

    /// Starts the probation when the leader proposes an ISR without the follower.
    mutating func start(from partitionEpoch: PartitionEpoch, limit: Duration, now: MonotonicTime) {
        guard lastRemovalEpoch != partitionEpoch else { return }
        if (now - lastRemoval).nanoseconds / Self.resetMultiplier > limit.nanoseconds {
            removals = 0
        }
        removals += 1
        lastRemovalEpoch = partitionEpoch
        lastRemoval = now
        caughtUpSince = nil
        pendingCommit = nil
    }

    /// Records that the high watermark is now `end`, while the follower is at `matchOffset`.
    mutating func highWatermarkAdvanced(to end: Offset, matchOffset: Offset, now: MonotonicTime) {
        if pendingCommit == nil, matchOffset < end { pendingCommit = (end, now) }
    }

    /// Records a fetch that shows the follower at `matchOffset`.
    mutating func recordFetch(
        matchOffset: Offset, highWatermark: Offset, limit: Duration, now: MonotonicTime
    ) {
        if let pendingCommit {
            if now - pendingCommit.since > limit { caughtUpSince = nil }
            guard matchOffset >= pendingCommit.end else { return }
        }
        pendingCommit = matchOffset < highWatermark ? (highWatermark, now) : nil
        if caughtUpSince == nil { caughtUpSince = now }
    }

    /// Returns when the probation ends if the follower continues to keep up.
    func end(limit: Duration) -> MonotonicTime? {
        let multiplier = min(1 << Int64(min(max(removals - 1, 0), 30)), Self.maxMultiplier)
        return caughtUpSince.map { $0 + limit * Int(multiplier) }
    }
}
