/// Exponential backoff: the delay before a retry doubles from `initial` up to `limit`.
package struct Backoff: Sendable, Hashable {
    private let initial: Duration
    private let limit: Duration
    private let jitter: Double

    /// - Parameter jitter: the largest fraction by which a delay is randomly shortened, so that clients that failed together
    ///   do not retry together. State machines must leave it at 0.
    package init(initial: Duration, limit: Duration, jitter: Double = 0) {
        self.initial = initial
        self.limit = limit
        self.jitter = jitter
    }

    /// Returns the delay after a number of consecutive failures, counted from 1.
    package func delay(after failures: Int) -> Duration {
        let delay = min(limit, initial * (1 << min(max(failures, 1) - 1, 30)))
        return jitter > 0 ? delay * (1 - Double.random(in: 0...jitter)) : delay
    }
}
