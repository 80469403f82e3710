import Essentials
import NIOCore

/// A reason to suspect that a leader has been replaced, in order of severity.
enum LeaderSuspicion: Int, Comparable {
    /// The leader has returned no records for a while, usually because none were produced.
    case idle
    /// The leader is unresponsive, or reports that it has lost contact with the controller.
    case unreachable

    static func < (one: LeaderSuspicion, other: LeaderSuspicion) -> Bool {
        one.rawValue < other.rawValue
    }
}

/// Decides when to refresh the metadata because a leader is suspect.
///
/// The backoff for idle partitions grows to a minute, so that thousands of idle consumers cost little.
struct StaleLeaderDetector {
    /// How long a partition may have no new records before its leader is suspect.
    static let idleThreshold = TimeAmount.seconds(5)
    /// How often leaders are checked.
    static let interval = TimeAmount.milliseconds(500)
    /// How long a response may be overdue before the leader is suspect.
    static let responseTimeout = TimeAmount.seconds(1)

    private static let idleBackoff = Backoff.jittered(initial: .seconds(10), limit: .seconds(60))
    static let unreachableBackoff = Backoff.jittered(
        initial: .milliseconds(500), limit: .seconds(4))

    private let unreachableBackoff: Backoff
    private var lastSuspicion: LeaderSuspicion?
    private var refreshCount = 0
    private var nextRefreshAt = NIODeadline.uptimeNanoseconds(0)

    init(unreachableBackoff: Backoff = Self.unreachableBackoff) {
        self.unreachableBackoff = unreachableBackoff
    }

    /// Returns whether to refresh the metadata now, given the most severe suspicion.
    mutating func shouldRefresh(because suspicion: LeaderSuspicion?, now: NIODeadline) -> Bool {
        if suspicion != lastSuspicion {
            lastSuspicion = suspicion
            refreshCount = 0
            nextRefreshAt = now
        }
        guard let suspicion, now >= nextRefreshAt else { return false }
        refreshCount += 1
        let backoff = suspicion == .idle ? Self.idleBackoff : unreachableBackoff
        nextRefreshAt = now + .init(backoff.delay(after: refreshCount))
        return true
    }
}
