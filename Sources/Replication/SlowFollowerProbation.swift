import Essentials

/// Tracks whether a follower that was removed from the ISR for delaying writes keeps up again (P23).
///
/// A follower keeps up if it has each committed record within the write wait limit. It must do so for one such limit,
/// doubled with each further removal, so that a borderline follower does not flap.
struct SlowFollowerProbation: Sendable {
    /// The number of recent removals.
    private var departures = 0
    private var lastDeparture = MonotonicTime.zero
    /// The partition epoch of the last removal, so that a retried proposal counts once.
    private var departedFrom: PartitionEpoch?
    private var keepsUpSince: MonotonicTime?
    /// A committed offset that the follower has not reached, and when it was committed.
    private var missing: (end: Offset, since: MonotonicTime)?

    /// The longest probation, in multiples of the write wait limit.
    private static let maxMultiplier: Int64 = 64
    /// The time without a removal after which earlier ones are forgotten, in the same unit.
    private static let memory: Int64 = 4 * maxMultiplier

    /// Starts the probation when the leader proposes an ISR without the follower.
    mutating func start(from partitionEpoch: PartitionEpoch, limit: Duration, now: MonotonicTime) {
        guard departedFrom != partitionEpoch else { return }
        if (now - lastDeparture).nanoseconds / Self.memory > limit.nanoseconds { departures = 0 }
        departures += 1
        departedFrom = partitionEpoch
        lastDeparture = now
        keepsUpSince = nil
        missing = nil
    }

    /// Records that the high watermark is now `end`, while the follower is at `countedEnd`.
    mutating func committed(to end: Offset, countedEnd: Offset, now: MonotonicTime) {
        if missing == nil, countedEnd < end { missing = (end, now) }
    }

    /// Records a fetch that shows the follower at `countedEnd`.
    mutating func recordFetch(
        countedEnd: Offset, highWatermark: Offset, limit: Duration, now: MonotonicTime
    ) {
        if let missing {
            if now - missing.since > limit { keepsUpSince = nil }
            guard countedEnd >= missing.end else { return }
        }
        missing = countedEnd < highWatermark ? (highWatermark, now) : nil
        if keepsUpSince == nil { keepsUpSince = now }
    }

    /// Returns when the probation ends if the follower continues to keep up.
    func end(limit: Duration) -> MonotonicTime? {
        let multiplier = min(1 << Int64(min(max(departures - 1, 0), 30)), Self.maxMultiplier)
        return keepsUpSince.map { $0 + limit * Int(multiplier) }
    }
}
