import Essentials
import Metadata

/// Distinguishes a broker's dead predecessor from a second live process with the same id.
///
/// A session proves nothing, because a new active controller grants one to every unfenced broker. Nor does the address,
/// which two machines may share. The proof is repeated heartbeats from the session's holder after the other process
/// tried to register; a dead process's delayed heartbeats all arrive together.
struct RegistrationRivals: Sendable {
    /// Two heartbeats this far apart prove that the sender was alive after the first.
    static let provingTime = Duration.seconds(1)
    /// More than ever try to register at once.
    private static let maxCount = 16

    private struct Rival {
        /// The holder's first and last heartbeat since this process tried to register.
        var heard: (first: MonotonicTime, last: MonotonicTime)?
    }

    private var rivals: [UniqueID: Rival] = [:]

    /// Records a heartbeat of the session's holder.
    mutating func holderSpoke(now: MonotonicTime) {
        for incarnation in rivals.keys {
            let first = rivals[incarnation]?.heard?.first ?? now
            rivals[incarnation]?.heard = (first, now)
        }
    }

    /// Records a registration attempt, and returns whether the holder has proven alive since the first attempt.
    mutating func isProvenAlive(to incarnation: UniqueID) -> Bool {
        guard let rival = rivals[incarnation] else {
            if rivals.count >= Self.maxCount { rivals = [:] }
            rivals[incarnation] = Rival()
            return false
        }
        return rival.heard.map { $0.last - $0.first >= Self.provingTime } ?? false
    }
}
