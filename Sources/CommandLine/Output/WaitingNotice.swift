import Essentials
import Millrace
import Synchronization

/// Says on standard error why a command has still nothing to show: what fails, and is tried again.
final class WaitingNotice: Sendable {
    private struct State {
        /// When the trouble began, and when it was last seen.
        var since: MonotonicTime?
        var seenAt: MonotonicTime?
        var said: String?
        var saidAt: MonotonicTime?
        var throttleNotices = TokenBucket()
    }

    /// Failures that last shorter than this, as when a leader moves, are not reported.
    private static let patience = Duration.milliseconds(1_500)
    /// After this long without a failure the next one starts the time anew.
    private static let memory = Duration.seconds(5)
    /// The shortest time between two different messages, and between two of the same.
    private static let interval = Duration.seconds(2)
    private static let repetition = Duration.seconds(15)

    // A lock, because failures come from the client's loop and from tasks.
    private let state = Mutex(State())

    /// The latest reported reason why something was tried again, if it is recent.
    var reason: String? {
        state.withLock { state in
            guard let seenAt = state.seenAt, SystemClock.now - seenAt < Self.memory else {
                return nil
            }
            return state.said
        }
    }

    /// Says now and then that a quota slows the command.
    func throttled(_ note: String) {
        let isDue = state.withLock { state in
            state.throttleNotices.admit(oncePer: Self.repetition, now: SystemClock.now)
        }
        if isDue { printError("millrace: slowed by a quota: waited \(note)") }
    }

    /// Takes note of a failure after which the client tries again.
    func retried(_ error: MillraceError) {
        // A new topic is not known everywhere at once, so the client looks for it a moment longer.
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
        if isDue { printError("millrace: still trying: \(error.message)") }
    }
}
