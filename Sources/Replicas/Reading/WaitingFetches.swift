package import Essentials

/// A fetch request that waits for records.
package protocol WaitingFetch: AnyObject {
    var deadline: MonotonicTime { get }
    /// Returns whether the fetch must not wait any longer.
    func shouldExpire(now: MonotonicTime) -> Bool
    /// Completes the fetch with the records that are available.
    func expire()
}

/// The waiting fetches of one event loop, which complete when they time out or this broker may no longer lead.
///
/// There may be tens of thousands. They share the loop's tick, because cancelling a timer scans all timers of the loop.
package final class WaitingFetches {
    private var fetches: [ObjectIdentifier: any WaitingFetch] = [:]
    /// The earliest time at which a fetch must be checked.
    private var nextCheck = MonotonicTime.zero

    /// The longest delay before readers learn that the broker's status has changed.
    private static let interval = Duration.milliseconds(500)

    package var count: Int { fetches.count }

    package func add(_ fetch: some WaitingFetch) {
        fetches[ObjectIdentifier(fetch)] = fetch
        nextCheck = min(nextCheck, fetch.deadline)
    }

    package func remove(_ fetch: some WaitingFetch) { fetches[ObjectIdentifier(fetch)] = nil }

    func expire(now: MonotonicTime) {
        guard now >= nextCheck, !fetches.isEmpty else { return }
        nextCheck = now + Self.interval
        for fetch in Array(fetches.values) {
            if fetch.shouldExpire(now: now) {
                fetch.expire()
            } else {
                nextCheck = min(nextCheck, fetch.deadline)
            }
        }
    }
}
