/// Counts durations in buckets with fixed bounds.
package struct DurationHistogram: Sendable, Hashable {
    /// The inclusive upper bounds of the buckets in nanoseconds, ascending.
    package let bounds: [Int64]
    /// The count of each bucket, followed by the count of durations above all bounds.
    package var counts: [Int]
    package var sum = Duration.zero

    package init(bounds: [Int64]) {
        self.bounds = bounds
        counts = Array(repeating: 0, count: bounds.count + 1)
    }

    /// Creates log-linear buckets of whole microseconds, as in HdrHistogram.
    ///
    /// - Parameter bucketsPerDoubling: a power of two; its reciprocal is the relative error.
    package init(bucketsPerDoubling: Int64, limit: Duration) {
        var bounds: [Int64] = []
        var (end, width): (Int64, Int64) = (0, 1_000)
        while end < limit.nanoseconds {
            if end == 2 * bucketsPerDoubling * width { width *= 2 }
            end += width
            bounds.append(end - 1)
        }
        self.init(bounds: bounds)
    }

    package var count: Int { counts.reduce(0, +) }

    package mutating func add(_ time: Duration) {
        counts[bucket(of: time.nanoseconds)] += 1
        sum += max(time, .zero)
    }

    /// Adds the counts of a histogram that has the same bounds.
    package static func += (histogram: inout Self, other: Self) {
        for index in other.counts.indices { histogram.counts[index] += other.counts[index] }
        histogram.sum += other.sum
    }

    /// Returns the index in `counts` for a duration.
    package func bucket(of nanoseconds: Int64) -> Int {
        var (low, high) = (0, bounds.count)
        while low < high {
            let middle = (low + high) / 2
            if nanoseconds <= bounds[middle] { high = middle } else { low = middle + 1 }
        }
        return low
    }

    /// Returns the lowest bound that at least `rank` durations do not exceed, or else the highest bound.
    package func bound(atRank rank: Int) -> Duration {
        var seen = 0
        for (bound, count) in zip(bounds, counts) {
            seen += count
            if seen >= rank { return .nanoseconds(bound) }
        }
        return .nanoseconds(bounds.last ?? 0)
    }
}
