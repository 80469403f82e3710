import Essentials
import NIOCore

/// A reason to suspect that a leader has been replaced, in order of severity.
enum LeaderDoubt: Int, Comparable {
    /// The leader has returned no records for a while, usually because none were produced.
    case quiet
    /// The leader is unresponsive, or reports that it has lost contact with the controller.
    case cutOff

    static func < (one: LeaderDoubt, other: LeaderDoubt) -> Bool { one.rawValue < other.rawValue }
}

/// Decides when to refresh the metadata because a leader is suspect.
///
/// The backoff for idle partitions grows to a minute, so that thousands of idle consumers cost little.
struct LeaderWatch {
    /// How long a partition may have no new records before its leader is suspect.
    static let quietTime = TimeAmount.seconds(5)
    /// How often leaders are checked.
    static let interval = TimeAmount.milliseconds(500)
    /// How long a response may be overdue before the leader is suspect.
    static let patience = TimeAmount.seconds(1)

    private static let quietBackoff = Backoff.jittered(initial: .seconds(10), limit: .seconds(60))
    static let cutOffBackoff = Backoff.jittered(initial: .milliseconds(500), limit: .seconds(4))

    private let cutOffBackoff: Backoff
    private var last: LeaderDoubt?
    private var looks = 0
    private var due = NIODeadline.uptimeNanoseconds(0)

    init(cutOffBackoff: Backoff = Self.cutOffBackoff) {
        self.cutOffBackoff = cutOffBackoff
    }

    /// Returns whether to refresh the metadata now, given the most severe suspicion.
    mutating func shouldAsk(because doubt: LeaderDoubt?, now: NIODeadline) -> Bool {
        if doubt != last {
            last = doubt
            looks = 0
            due = now
        }
        guard let doubt, now >= due else { return false }
        looks += 1
        let backoff = doubt == .quiet ? Self.quietBackoff : cutOffBackoff
        due = now + .init(backoff.pause(after: looks))
        return true
    }
}
