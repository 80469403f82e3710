import Essentials

/// Distinguishes a broker's dead predecessor from a second live process with the same id.
///
/// A session proves nothing, because a new active controller grants one to every unfenced broker. Nor does the address,
/// which two machines may share. The proof is repeated heartbeats from the session's holder after the other process
/// tried to register; a dead process's delayed heartbeats all arrive together.
struct DuplicateRegistrations: Sendable {
    /// Two heartbeats this far apart prove that the sender was alive after the first.
    static let minHeartbeatSpan = Duration.seconds(1)
    /// Bounds the number of tracked registration attempts.
    private static let maxCount = 16

    private struct Attempt {
        /// The holder's first and last heartbeat since this process tried to register.
        var heartbeats: (first: MonotonicTime, last: MonotonicTime)?
    }

    private var attempts: [UniqueID: Attempt] = [:]

    /// Records a heartbeat of the session's holder.
    mutating func recordHeartbeat(now: MonotonicTime) {
        for incarnation in attempts.keys {
            let first = attempts[incarnation]?.heartbeats?.first ?? now
            attempts[incarnation]?.heartbeats = (first, now)
        }
    }

    /// Records a registration attempt, and returns whether the holder has proven alive since the first attempt.
    ///
    /// C2: the attempt is rejected either way; the result decides whether it is reported as a duplicate or may be
    /// retried.
    mutating func isProvenAlive(to incarnation: UniqueID) -> Bool {
        guard let attempt = attempts[incarnation] else {
            if attempts.count >= Self.maxCount { attempts = [:] }
            attempts[incarnation] = Attempt()
            return false
        }
        return attempt.heartbeats.map { $0.last - $0.first >= Self.minHeartbeatSpan } ?? false
    }
}
