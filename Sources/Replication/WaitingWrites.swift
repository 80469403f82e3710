import Essentials

/// Measures how long writes wait for the slowest ISR members after the majority has them (P23).
///
/// Only time in which the leader was running counts: after a pause, its followers' fetches are still unread, and the
/// followers must not be taken for slow.
///
/// Slowness is relative to the majority. In an overloaded cluster every follower takes seconds, and removing the last
/// one would add thousands of ISR changes to the load.
struct WaitingWrites: Sendable {
    /// At `time` the majority had all records below `end`; the others must have them within `timeout`.
    private struct Mark {
        var end: Offset
        var time: MonotonicTime
        var timeout: Duration
    }

    /// Oldest first, and spaced apart to bound their number.
    private var marks: [Mark] = []
    private static let maxMarks = 16
    /// The time base of the marks, which advances only during `check`.
    private var runningTime = MonotonicTime.zero
    private var lastCheck = MonotonicTime.zero
    /// The one write whose time to reach the majority is being measured.
    private var sample: (end: Offset, since: MonotonicTime)?
    /// The result of the last measurement.
    private var majorityLatency = Duration.zero

    /// Records that a write now waits for the records below `end` to be committed.
    mutating func recordPendingWrite(to end: Offset, now: MonotonicTime) {
        if sample == nil { sample = (end, now) }
    }

    /// - Parameters:
    ///   - end: the offset that the majority has reached; `nil` if no write waits or no follower is removable.
    ///   - limit: how long a write may wait.
    mutating func check(
        majorityMatchOffset end: Offset?, highWatermark: Offset, limit: Duration, now: MonotonicTime
    ) {
        if let sample, sample.end <= max(end ?? highWatermark, highWatermark) {
            majorityLatency = now - sample.since
            self.sample = nil
        }
        guard let end, end > highWatermark else { return clear() }
        // A longer gap between two checks means that the leader was paused.
        let gap = max(0, min((now - lastCheck).nanoseconds, limit.nanoseconds / 2))
        runningTime.nanoseconds += gap
        lastCheck = now
        if let first = marks.first, first.end <= highWatermark {
            marks.removeAll { $0.end <= highWatermark }
        }
        if let last = marks.last {
            guard end > last.end, marks.count < Self.maxMarks,
                runningTime.nanoseconds - last.time.nanoseconds >= limit.nanoseconds / 8
            else { return }
        }
        // Allow twice the majority's time, with a cap: the majority may have been paused and have recovered.
        let timeout = max(limit, min(majorityLatency * 2, limit * 8))
        marks.append(Mark(end: end, time: runningTime, timeout: timeout))
    }

    mutating func clear() {
        if !marks.isEmpty { marks.removeAll(keepingCapacity: true) }
    }

    /// The offset that was overdue at the last check; a follower below it is delaying writes.
    var overdueEnd: Offset? {
        guard let oldest = marks.first, runningTime - oldest.time > oldest.timeout else {
            return nil
        }
        return oldest.end
    }

    /// Returns when to check next, early enough that the gap does not count as a pause.
    func nextCheck(limit: Duration) -> MonotonicTime? {
        guard let oldest = marks.first else { return nil }
        let left = (oldest.timeout - (runningTime - oldest.time)).nanoseconds + 1
        let maxInterval = max(1, limit.nanoseconds / 4)
        return lastCheck + .nanoseconds(left > 0 ? min(left, maxInterval) : maxInterval)
    }
}
