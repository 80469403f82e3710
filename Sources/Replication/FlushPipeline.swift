package import Essentials

/// Decides when the next flush of a log may start.
///
/// On a fast disk one flush runs at a time, and the next covers everything appended meanwhile (group commit). On a slow
/// disk a record would then wait for up to two flushes, so several overlap, with their starts spread evenly.
package struct FlushPipeline: Sendable {
    package enum Decision: Equatable, Sendable {
        case start
        /// Ask again at this time, or when a flush completes.
        case waitUntil(MonotonicTime)
        /// Ask again when a flush completes.
        case waitForCompletion
    }

    package static let maxRunning = 8
    /// The least time between overlapping flushes; faster flushes never overlap.
    package static let minInterval = Duration.milliseconds(5)

    /// The start times of the running flushes, oldest first.
    private var starts: [MonotonicTime] = []
    private var lastDuration = Duration.zero
    /// Whether a large flush has started since the log was last idle.
    private var isBulk = false

    package init() {}

    /// - Parameter hasNewRecords: whether the log has records that no running flush covers.
    package func decide(hasNewRecords: Bool, now: MonotonicTime) -> Decision {
        guard let newest = starts.last else { return .start }
        // Bulk writes wait for the disk's bandwidth, which overlapping does not increase.
        guard hasNewRecords, !isBulk, starts.count < Self.maxRunning,
            lastDuration > Self.minInterval
        else { return .waitForCompletion }
        let due = newest + max(Self.minInterval, lastDuration / Self.maxRunning)
        return now >= due ? .start : .waitUntil(due)
    }

    package mutating func started(isLarge: Bool, now: MonotonicTime) {
        isBulk = isLarge || isBulk && !starts.isEmpty
        starts.append(now)
    }

    /// Records that a flush has completed; the order affects only the estimate of their duration.
    package mutating func completed(now: MonotonicTime) {
        invariant(!starts.isEmpty, "a flush completed that never started")
        lastDuration = now - starts.removeFirst()
    }
}
