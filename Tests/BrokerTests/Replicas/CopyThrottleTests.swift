import Essentials
import Testing

@testable import Replicas

/// The replication throttle, with a manual clock.
@Suite struct CopyThrottleTests {
    private static let start = MonotonicTime(nanoseconds: 1_000_000_000_000)

    /// Returns the bytes that each replica fetches; a fetch starts when its reservation is due, and returns `size`
    /// bytes.
    private func run(
        _ throttle: CopyThrottle, copiers: Int, size: Int? = nil, seconds: Int64
    ) -> [Int] {
        enum Step {
            case waits(CopyThrottle.Turn)
            case asked(CopyThrottle.Turn, response: MonotonicTime)
        }
        var now = Self.start
        var copied = Array(repeating: 0, count: copiers)
        var steps = copied.map { _ in Step.waits(throttle.takeTurn(now: now)) }
        while now < Self.start + .seconds(seconds) {
            for copier in copied.indices {
                switch steps[copier] {
                case .waits(let turn):
                    guard throttle.wait(for: turn, now: now) == .zero else { continue }
                    steps[copier] = .asked(turn, response: now + .milliseconds(3))
                case .asked(let turn, let time):
                    guard time <= now else { continue }
                    throttle.settle(turn, copied: size ?? turn.bytes)
                    copied[copier] += size ?? turn.bytes
                    steps[copier] = .waits(throttle.takeTurn(now: now))
                }
            }
            now = now + .milliseconds(1)
        }
        return copied
    }

    @Test("L28: replication keeps the configured rate within 10 %", arguments: [1, 2, 20])
    func theRateIsHeld(copiers: Int) {
        for rate in [500_000, 5_000_000, 50_000_000] {
            // Batches may be larger or smaller than the reservation.
            for size in [nil, 20_000, 900_000] where rate > 500_000 || size != 900_000 {
                // Small fetches cannot reach a high rate.
                if let size, size * copiers * 200 < rate { continue }
                let throttle = CopyThrottle()
                throttle.bytesPerSecond = Int64(rate)
                let copied = run(throttle, copiers: copiers, size: size, seconds: 10)
                let total = copied.reduce(0, +)
                #expect(
                    total >= rate * 9 && total <= rate * 11, "\(total) at \(rate) by \(size ?? 0)")
                #expect(throttle.count.copied == Int64(total))
                // No replica starves.
                #expect((copied.min() ?? 0) * copiers >= total / 2)
            }
        }
    }

    @Test func aRateThatChangesHoldsForThoseWhoWait() {
        let throttle = CopyThrottle()
        throttle.bytesPerSecond = 1_000
        throttle.settle(throttle.takeTurn(now: Self.start), copied: 1_000_000)
        let turn = throttle.takeTurn(now: Self.start)
        #expect(throttle.wait(for: turn, now: Self.start) > .seconds(900))
        throttle.bytesPerSecond = 1_000_000
        #expect(throttle.wait(for: turn, now: Self.start) <= .seconds(1))
        throttle.bytesPerSecond = .max
        #expect(throttle.wait(for: turn, now: Self.start + .milliseconds(1)) == .zero)
        // Unthrottled time earns no credit.
        throttle.bytesPerSecond = 1_000_000
        let now = Self.start + .seconds(1)
        throttle.settle(throttle.takeTurn(now: now), copied: 1_000_000)
        #expect(throttle.wait(for: throttle.takeTurn(now: now), now: now) > .milliseconds(800))
    }

    @Test func aTurnThatWasNotNeededHoldsUpNobody() {
        let throttle = CopyThrottle()
        throttle.bytesPerSecond = 1_000_000
        for _ in 0..<100 {
            let turn = throttle.takeTurn(now: Self.start)
            #expect(throttle.wait(for: turn, now: Self.start) == .zero)
            throttle.settle(turn, copied: 0)
        }
    }

    @Test func whoNeedsNoTurnHoldsUpOthersForSomeSecondsAtMost() {
        let throttle = CopyThrottle()
        throttle.bytesPerSecond = 1_000_000
        let turn = throttle.takeTurn(now: Self.start)
        for _ in 0..<100 { throttle.settle(nil, copied: 1 << 30) }
        let wait = throttle.wait(for: turn, now: Self.start)
        #expect(wait > .seconds(4) && wait < .seconds(6))
    }

    @Test func withoutALimitNobodyWaits() {
        let throttle = CopyThrottle()
        for number in 0..<1_000 {
            let now = Self.start + .microseconds(number)
            let turn = throttle.takeTurn(now: now)
            #expect(throttle.wait(for: turn, now: now) == .zero)
            throttle.settle(turn, copied: 1 << 30)
        }
    }
}
