import Essentials
import Millrace
import Synchronization

/// Reports persistent retries and throttling on standard error, so that a slow command explains its delay.
package final class RetryNotice: Sendable {
    private struct State {
        /// The times of the first and of the latest failure in the current series.
        var firstFailureAt: MonotonicTime?
        var lastFailureAt: MonotonicTime?
        var lastMessage: String?
        var reportedAt: MonotonicTime?
        var throttleLogLimiter = TokenBucket()
    }

    /// Shorter outages, such as a leader change, are not reported.
    private static let reportDelay = Duration.milliseconds(1_500)
    /// After this long without a failure, the next one starts a new series.
    private static let resetInterval = Duration.seconds(5)
    /// The minimum intervals between two different messages, and between two identical ones.
    private static let interval = Duration.seconds(2)
    private static let repeatInterval = Duration.seconds(15)

    // Failures are reported both from the client's event loop and from tasks.
    private let state = Mutex(State())

    /// The last reported retry reason, if there was a failure recently.
    var reason: String? {
        state.withLock { state in
            guard let lastFailureAt = state.lastFailureAt,
                SystemClock.now - lastFailureAt < Self.resetInterval
            else {
                return nil
            }
            return state.lastMessage
        }
    }

    /// Reports, at a limited rate, that a quota is throttling the command.
    func recordThrottle(_ details: String) {
        let isDue = state.withLock { state in
            state.throttleLogLimiter.admit(oncePer: Self.repeatInterval, now: SystemClock.now)
        }
        if isDue { printError("millrace: throttled by a quota: waited \(details)") }
    }

    /// Records a failure that the client will retry.
    func recordRetry(_ error: MillraceError) {
        // This error is expected briefly, while the metadata of a new topic propagates.
        guard error.code != .unknownTopicOrPartition else { return }
        let isDue = state.withLock { state in
            let now = SystemClock.now
            if let lastFailureAt = state.lastFailureAt, now - lastFailureAt > Self.resetInterval {
                state.firstFailureAt = nil
            }
            state.lastFailureAt = now
            let firstFailureAt = state.firstFailureAt ?? now
            state.firstFailureAt = firstFailureAt
            guard now - firstFailureAt >= Self.reportDelay else { return false }
            if let reportedAt = state.reportedAt {
                let minInterval =
                    state.lastMessage == error.message ? Self.repeatInterval : Self.interval
                guard now - reportedAt >= minInterval else { return false }
            }
            state.lastMessage = error.message
            state.reportedAt = now
            return true
        }
        if isDue { printError("millrace: retrying: \(error.message)") }
    }

    package init() {}
}
