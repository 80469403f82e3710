import Essentials
import Testing

@testable import Replicas

/// The replication throttle, with a manual clock.
@Suite struct ReplicationThrottleTests {
    private static let start = MonotonicTime(nanoseconds: 1_000_000_000_000)

    /// Returns the bytes that each replica fetches; a fetch starts when its reservation is due, and returns `size`
    /// bytes.
    private func run(
        _ throttle: ReplicationThrottle, copiers: Int, size: Int? = nil, seconds: Int64
    ) -> [Int] {
        enum Step {
            case waiting(ReplicationThrottle.Reservation)
            case fetching(ReplicationThrottle.Reservation, response: MonotonicTime)
        }
        var now = Self.start
        var copied = Array(repeating: 0, count: copiers)
        var steps = copied.map { _ in Step.waiting(throttle.reserve(now: now)) }
        while now < Self.start + .seconds(seconds) {
            for copier in copied.indices {
                switch steps[copier] {
                case .waiting(let reservation):
                    guard throttle.wait(for: reservation, now: now) == .zero else { continue }
                    steps[copier] = .fetching(reservation, response: now + .milliseconds(3))
                case .fetching(let reservation, let time):
                    guard time <= now else { continue }
                    throttle.settle(reservation, copied: size ?? reservation.bytes)
                    copied[copier] += size ?? reservation.bytes
                    steps[copier] = .waiting(throttle.reserve(now: now))
                }
            }
            now = now + .milliseconds(1)
        }
        return copied
    }

    @Test("L28: replication keeps the configured rate within 10 %", arguments: [1, 2, 20])
    func theRateIsEnforced(copiers: Int) {
        for rate in [500_000, 5_000_000, 50_000_000] {
            // Batches may be larger or smaller than the reservation.
            for size in [nil, 20_000, 900_000] where rate > 500_000 || size != 900_000 {
                // Small fetches cannot reach a high rate.
                if let size, size * copiers * 200 < rate { continue }
                let throttle = ReplicationThrottle()
                throttle.bytesPerSecond = Int64(rate)
                let copied = run(throttle, copiers: copiers, size: size, seconds: 10)
                let total = copied.reduce(0, +)
                #expect(
                    total >= rate * 9 && total <= rate * 11, "\(total) at \(rate) by \(size ?? 0)")
                #expect(throttle.totals.copied == Int64(total))
                // No replica starves.
                #expect((copied.min() ?? 0) * copiers >= total / 2)
            }
        }
    }

    @Test func aRateChangeAppliesToPendingReservations() {
        let throttle = ReplicationThrottle()
        throttle.bytesPerSecond = 1_000
        throttle.settle(throttle.reserve(now: Self.start), copied: 1_000_000)
        let reservation = throttle.reserve(now: Self.start)
        #expect(throttle.wait(for: reservation, now: Self.start) > .seconds(900))
        throttle.bytesPerSecond = 1_000_000
        #expect(throttle.wait(for: reservation, now: Self.start) <= .seconds(1))
        throttle.bytesPerSecond = .max
        #expect(throttle.wait(for: reservation, now: Self.start + .milliseconds(1)) == .zero)
        // Unthrottled time earns no credit.
        throttle.bytesPerSecond = 1_000_000
        let now = Self.start + .seconds(1)
        throttle.settle(throttle.reserve(now: now), copied: 1_000_000)
        #expect(throttle.wait(for: throttle.reserve(now: now), now: now) > .milliseconds(800))
    }

    @Test func anUnusedReservationDelaysNothing() {
        let throttle = ReplicationThrottle()
        throttle.bytesPerSecond = 1_000_000
        for _ in 0..<100 {
            let reservation = throttle.reserve(now: Self.start)
            #expect(throttle.wait(for: reservation, now: Self.start) == .zero)
            throttle.settle(reservation, copied: 0)
        }
    }

    @Test func unreservedFetchesCauseABoundedDelay() {
        let throttle = ReplicationThrottle()
        throttle.bytesPerSecond = 1_000_000
        let reservation = throttle.reserve(now: Self.start)
        for _ in 0..<100 { throttle.settle(nil, copied: 1 << 30) }
        let wait = throttle.wait(for: reservation, now: Self.start)
        #expect(wait > .seconds(4) && wait < .seconds(6))
    }

    @Test func noLimitMeansNoDelay() {
        let throttle = ReplicationThrottle()
        for number in 0..<1_000 {
            let now = Self.start + .microseconds(number)
            let reservation = throttle.reserve(now: now)
            #expect(throttle.wait(for: reservation, now: now) == .zero)
            throttle.settle(reservation, copied: 1 << 30)
        }
    }
}
