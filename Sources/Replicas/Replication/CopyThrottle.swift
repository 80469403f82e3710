import Essentials
import Synchronization

/// Keeps what is copied for replicas that are being added below a rate, over all event loops of a broker.
///
/// Whoever wants to copy takes a turn, which comes when all turns before it are paid for, at so many bytes a second.
/// So nobody is left out, and nobody has to know beforehand how much there is: `settle` sets that right.
final class CopyThrottle: Sendable {
    struct Turn: Sendable {
        /// The bytes of all turns before this one.
        fileprivate var start: Int64
        /// The most that is to be copied, unless a batch is larger.
        ///
        /// What other replicas get may have to wait for so much.
        let bytes: Int
    }

    /// What was ever copied, in bytes.
    struct Count: Sendable {
        var copied: Int64 = 0
        /// Of partitions to which clients write so fast that it may never come to its end.
        var outrun: Int64 = 0
    }

    private struct State {
        var bytesPerSecond = Int64.max
        /// The bytes of all turns that there ever were.
        var taken: Int64 = 0
        /// How much of that is paid for; a little more than all of it after a pause.
        var paid = 0.0
        var time = MonotonicTime.zero
        var count = Count()

        mutating func pay(until now: MonotonicTime) {
            let rate = Double(bytesPerSecond)
            // Loops read the clock one after the other, and may get here in another order.
            if now > time {
                paid += Double((now - time).nanoseconds) / 1e9 * rate
                time = now
            }
            paid = min(paid, Double(taken) + rate * CopyThrottle.credit)
        }
    }

    /// So many seconds of a pause count, so that the time that questions take does not lower the rate.
    private static let credit = 0.1
    /// Those who need no turn may copy much more than the rate for long: others wait for so many seconds of it at most.
    private static let debt = 5.0
    private static let leastBytes: Int64 = 64 << 10
    private static let mostBytes: Int64 = 512 << 10

    private let state = Mutex(State())

    /// `Int64.max` for no limit.
    var bytesPerSecond: Int64 {
        get { state.withLock { $0.bytesPerSecond } }
        set { state.withLock { $0.bytesPerSecond = max(1, newValue) } }
    }

    var count: Count { state.withLock { $0.count } }

    func takeTurn(now: MonotonicTime) -> Turn {
        state.withLock { state in
            state.pay(until: now)
            let bytes = min(max(state.bytesPerSecond / 8, Self.leastBytes), Self.mostBytes)
            let turn = Turn(start: state.taken, bytes: Int(bytes))
            state.taken += bytes
            return turn
        }
    }

    /// How long it still takes until `turn` comes, if the rate stays as it is.
    func wait(for turn: Turn, now: MonotonicTime) -> Duration {
        state.withLock { state in
            state.pay(until: now)
            let missing = Double(turn.start) - state.paid
            guard missing > 0 else { return .zero }
            return .nanoseconds(
                Int64(min(missing / Double(state.bytesPerSecond), 3_600) * 1e9) + 1)
        }
    }

    /// Ends a turn, in which so much was copied; without one, others have to wait for what was copied.
    func settle(_ turn: Turn?, copied bytes: Int, isOutrun: Bool = false) {
        state.withLock { state in
            if let turn {
                state.paid += Double(turn.bytes - bytes)
            } else {
                let least = Double(state.taken) - Double(state.bytesPerSecond) * Self.debt
                state.paid = max(state.paid - Double(bytes), min(state.paid, least))
            }
            state.count.copied += Int64(bytes)
            if isOutrun { state.count.outrun += Int64(bytes) }
        }
    }
}
