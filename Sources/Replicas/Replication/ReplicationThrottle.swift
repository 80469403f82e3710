import Essentials
import Synchronization

/// Limits the replication rate of adding replicas across all event loops of a broker.
///
/// Each fetch takes a reservation, which is due once all earlier ones are paid for at the rate, so no replica starves.
/// The size of a fetch is not known in advance; `settle` corrects the estimate.
final class ReplicationThrottle: Sendable {
    struct Reservation: Sendable {
        /// The total bytes of all earlier reservations.
        fileprivate var start: Int64
        /// The most to fetch, unless one batch is larger; bounds the delay for other replicas' data.
        let bytes: Int
    }

    /// The total bytes replicated.
    struct Totals: Sendable {
        var copied: Int64 = 0
        /// The part for partitions whose producers outpace the replication.
        var outpaced: Int64 = 0
    }

    private struct State {
        var bytesPerSecond = Int64.max
        /// The total bytes of all reservations.
        var reserved: Int64 = 0
        /// How much of that is paid for; slightly more than all of it after an idle period.
        var paid = 0.0
        var time = MonotonicTime.zero
        var totals = Totals()

        mutating func pay(until now: MonotonicTime) {
            let rate = Double(bytesPerSecond)
            // Event loops may arrive here in a different order than they read the clock.
            if now > time {
                paid += Double((now - time).nanoseconds) / 1e9 * rate
                time = now
            }
            paid = min(paid, Double(reserved) + rate * ReplicationThrottle.maxIdleCreditSeconds)
        }
    }

    /// The seconds of idle time that are credited, so that round trips do not lower the rate.
    private static let maxIdleCreditSeconds = 0.1
    /// Fetches without a reservation may exceed the rate, but delay the others by at most this many seconds.
    private static let maxDebtSeconds = 5.0
    private static let minBytes: Int64 = 64 << 10
    private static let maxBytes: Int64 = 512 << 10

    private let state = Mutex(State())

    /// `Int64.max` for no limit.
    var bytesPerSecond: Int64 {
        get { state.withLock { $0.bytesPerSecond } }
        set { state.withLock { $0.bytesPerSecond = max(1, newValue) } }
    }

    var totals: Totals { state.withLock { $0.totals } }

    func reserve(now: MonotonicTime) -> Reservation {
        state.withLock { state in
            state.pay(until: now)
            let bytes = min(max(state.bytesPerSecond / 8, Self.minBytes), Self.maxBytes)
            let reservation = Reservation(start: state.reserved, bytes: Int(bytes))
            state.reserved += bytes
            return reservation
        }
    }

    /// Returns the time until `reservation` is due at the current rate.
    func wait(for reservation: Reservation, now: MonotonicTime) -> Duration {
        state.withLock { state in
            state.pay(until: now)
            let missing = Double(reservation.start) - state.paid
            guard missing > 0 else { return .zero }
            return .nanoseconds(
                Int64(min(missing / Double(state.bytesPerSecond), 3_600) * 1e9) + 1)
        }
    }

    /// Settles a reservation with the bytes actually fetched; without one, charges the bytes to later reservations.
    func settle(_ reservation: Reservation?, copied bytes: Int, isOutpaced: Bool = false) {
        state.withLock { state in
            if let reservation {
                state.paid += Double(reservation.bytes - bytes)
            } else {
                let floor =
                    Double(state.reserved) - Double(state.bytesPerSecond) * Self.maxDebtSeconds
                state.paid = max(state.paid - Double(bytes), min(state.paid, floor))
            }
            state.totals.copied += Int64(bytes)
            if isOutpaced { state.totals.outpaced += Int64(bytes) }
        }
    }
}
