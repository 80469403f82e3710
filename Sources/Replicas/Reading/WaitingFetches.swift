package import Essentials

/// A fetch request that waits for records.
package protocol WaitingFetch: AnyObject {
    var deadline: MonotonicTime { get }
    /// Returns whether the fetch must not wait any longer.
    func isOver(now: MonotonicTime) -> Bool
    /// Completes the fetch with the records that are available.
    func expire()
}

/// The fetches of one event loop that wait for records: ends those whose time is up, and those whose readers have to
/// hear that this broker may not lead any more.
///
/// There may be tens of thousands, most of them for as long as nobody writes. They share the loop's tick, since a loop
/// searches all its timers for one that is cancelled.
package final class WaitingFetches {
    private var fetches: [ObjectIdentifier: any WaitingFetch] = [:]
    /// No fetch has to be looked at before.
    private var nextLook = MonotonicTime.zero

    /// How long readers may wait to hear of a change in the broker's standing.
    private static let interval = Duration.milliseconds(500)

    package var count: Int { fetches.count }

    package func add(_ fetch: some WaitingFetch) {
        fetches[ObjectIdentifier(fetch)] = fetch
        nextLook = min(nextLook, fetch.deadline)
    }

    package func remove(_ fetch: some WaitingFetch) { fetches[ObjectIdentifier(fetch)] = nil }

    func look(now: MonotonicTime) {
        guard now >= nextLook, !fetches.isEmpty else { return }
        nextLook = now + Self.interval
        for fetch in Array(fetches.values) {
            if fetch.isOver(now: now) {
                fetch.expire()
            } else {
                nextLook = min(nextLook, fetch.deadline)
            }
        }
    }
}
