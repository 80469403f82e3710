internal import Essentials
internal import NIOCore

/// Why a leader may not be one any more.
enum LeaderDoubt: Int, Comparable {
    /// It has sent no records for a while. Mostly nobody has written any, but it may have been replaced.
    case quiet
    /// It does not answer, or says that no controller has confirmed it.
    case cutOff

    static func < (one: LeaderDoubt, other: LeaderDoubt) -> Bool { one.rawValue < other.rawValue }
}

/// When to ask other brokers for newer leaders, because of what is heard from those that are known.
///
/// The pauses grow, for partitions that are only quiet to a minute, so that thousands of idle consumers cost
/// the brokers little.
struct LeaderWatch {
    /// How long a partition may be without new records before that is a doubt.
    static let quietTime = TimeAmount.seconds(5)
    /// How often to look whether there are doubts.
    static let interval = TimeAmount.milliseconds(500)
    /// How much later than it should a leader may answer before that is a doubt.
    static let patience = TimeAmount.seconds(1)

    private static let quietBackoff = Backoff.jittered(initial: .seconds(10), limit: .seconds(60))
    static let cutOffBackoff = Backoff.jittered(initial: .milliseconds(500), limit: .seconds(4))

    private let cutOffBackoff: Backoff
    private var last: LeaderDoubt?
    private var looks = 0
    private var due = NIODeadline.uptimeNanoseconds(0)

    /// - Parameter cutOffBackoff: the pauses while a leader does not answer.
    init(cutOffBackoff: Backoff = Self.cutOffBackoff) {
        self.cutOffBackoff = cutOffBackoff
    }

    /// Whether to ask now, given the gravest doubt there is.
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
