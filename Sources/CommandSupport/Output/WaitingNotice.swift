import Essentials
import Millrace
import Synchronization

/// Reports persistent retries and throttling on standard error, so that a slow command explains its delay.
package final class WaitingNotice: Sendable {
    private struct State {
        /// The times of the first and of the latest failure in the current series.
        var since: MonotonicTime?
        var seenAt: MonotonicTime?
        var said: String?
        var saidAt: MonotonicTime?
        var throttleNotices = TokenBucket()
    }

    /// Shorter outages, such as a leader change, are not reported.
    private static let patience = Duration.milliseconds(1_500)
    /// After this long without a failure, the next one starts a new series.
    private static let memory = Duration.seconds(5)
    /// The minimum intervals between two different messages, and between two identical ones.
    private static let interval = Duration.seconds(2)
    private static let repetition = Duration.seconds(15)

    // Failures are reported both from the client's event loop and from tasks.
    private let state = Mutex(State())

    /// The last reported retry reason, if there was a failure recently.
    var reason: String? {
        state.withLock { state in
            guard let seenAt = state.seenAt, SystemClock.now - seenAt < Self.memory else {
                return nil
            }
            return state.said
        }
    }

    /// Reports, at a limited rate, that a quota is throttling the command.
    func throttled(_ note: String) {
        let isDue = state.withLock { state in
            state.throttleNotices.admit(oncePer: Self.repetition, now: SystemClock.now)
        }
        if isDue { printError("millrace: throttled by a quota: waited \(note)") }
    }

    /// Records a failure that the client will retry.
    func retried(_ error: MillraceError) {
        // This error is expected briefly, while the metadata of a new topic propagates.
        guard error.code != .unknownTopicOrPartition else { return }
        let isDue = state.withLock { state in
            let now = SystemClock.now
            if let seenAt = state.seenAt, now - seenAt > Self.memory { state.since = nil }
            state.seenAt = now
            let since = state.since ?? now
            state.since = since
            guard now - since >= Self.patience else { return false }
            if let saidAt = state.saidAt {
                let pause = state.said == error.message ? Self.repetition : Self.interval
                guard now - saidAt >= pause else { return false }
            }
            state.said = error.message
            state.saidAt = now
            return true
        }
        if isDue { printError("millrace: retrying: \(error.message)") }
    }

    package init() {}
}
