import Essentials
import Testing

@testable import Replicas

/// The adaptive replication throttle, against a model of a disk and its producers.
@Suite struct AdaptiveThrottleRateTests {
    /// A broker whose produce latency grows with the utilization of its disk.
    private struct Broker {
        var rate = AdaptiveThrottleRate()
        var capacity = 400 << 20
        /// The produced bytes per second.
        var load = 100 << 20
        /// The produce latency on an idle disk.
        var idleLatency = Duration.milliseconds(2)
        private var second = 0

        /// Returns the produce latency while `bytes` per second are replicated.
        func latency(copying bytes: Int) -> Duration {
            let share = min(Double(load + bytes) / Double(capacity), 0.995)
            return .nanoseconds(Int64(Double(idleLatency.nanoseconds) / (1 - share)))
        }

        /// Simulates one second, and returns the bytes replicated.
        mutating func run(isCopying: Bool = true, isOutpaced: Bool = false) -> Int {
            second += 1
            let copied = isCopying ? min(rate.bytesPerSecond, max(1, capacity - load)) : 0
            // Adds jitter.
            let latency = latency(copying: copied) * (80 + second * 37 % 41) / 100
            rate.update(
                AdaptiveThrottleRate.Sample(
                    copied: copied, isOutpaced: isOutpaced, latency: latency))
            return copied
        }

        /// Returns the mean replication rate, and the fraction of seconds in which the latency doubled.
        mutating func run(seconds: Int) -> (copied: Int, slowFraction: Double) {
            var (copied, slowSeconds) = (0, 0)
            for _ in 0..<seconds {
                let bytes = run()
                copied += bytes
                if latency(copying: bytes) > latency(copying: 0) * 2 + .milliseconds(2) {
                    slowSeconds += 1
                }
            }
            return (copied / seconds, Double(slowSeconds) / Double(seconds))
        }
    }

    /// Returns a broker that has learned its baseline latency.
    private func broker(load: Int = 100 << 20) -> Broker {
        var broker = Broker()
        broker.load = load
        for _ in 0..<10 { #expect(broker.run(isCopying: false) == 0) }
        return broker
    }

    @Test(arguments: [1 << 20, 100 << 20, 200 << 20])
    func replicationUsesSpareCapacityAndRarelyRaisesLatency(load: Int) {
        var broker = broker(load: load)
        let (copied, slowFraction) = broker.run(seconds: 300)
        #expect(copied > (broker.capacity - load) / 8, "\(copied >> 20) MiB")
        #expect(slowFraction < 0.1, "\(slowFraction)")
    }

    @Test func convergesWithoutABaseline() {
        var broker = Broker()
        _ = broker.run(seconds: 60)
        let (copied, slowFraction) = broker.run(seconds: 300)
        #expect(copied > 30 << 20 && slowFraction < 0.1)
    }

    @Test func replicationNeverStopsAndRecoversWhenLoadDrops() {
        var broker = broker(load: 395 << 20)
        for _ in 0..<100 { #expect(broker.run() >= AdaptiveThrottleRate.minRate) }
        #expect(broker.run(seconds: 100).copied < 8 << 20)
        broker.load = 50 << 20
        _ = broker.run(seconds: 40)
        #expect(broker.run(seconds: 100).copied > 40 << 20)
    }

    @Test func unrelatedLatencyDoesNotStarveReplication() {
        var broker = broker()
        _ = broker.run(seconds: 50)
        // As with a degraded disk, everything takes ten times as long.
        broker.idleLatency = .milliseconds(20)
        _ = broker.run(seconds: 60)
        #expect(broker.run(seconds: 200).copied > 8 << 20)
    }

    @Test func rateRisesQuicklyWithoutProducers() {
        var rate = AdaptiveThrottleRate()
        for _ in 0..<10 { rate.update(AdaptiveThrottleRate.Sample(copied: rate.bytesPerSecond)) }
        #expect(rate.bytesPerSecond > 1 << 30)
        // With another bottleneck, the rate stays near the throughput.
        rate = AdaptiveThrottleRate()
        for _ in 0..<100 { rate.update(AdaptiveThrottleRate.Sample(copied: 20 << 20)) }
        #expect(rate.bytesPerSecond <= 40 << 20)
    }

    @Test("The rate rises when producers outpace the replication")
    func outpacedReplicationSpeedsUp() {
        var broker = broker(load: 395 << 20)
        for _ in 0..<50 { _ = broker.run() }
        #expect(broker.rate.bytesPerSecond < 8 << 20)
        broker.capacity = 800 << 20
        for _ in 0..<10 { _ = broker.run(isOutpaced: true) }
        #expect(broker.rate.bytesPerSecond > 300 << 20)

        let start = CatchUpProgress(offset: 100, end: 1_000)
        #expect(!start.isOutpaced(since: nil))
        #expect(!CatchUpProgress(offset: 200, end: 1_050).isOutpaced(since: start))
        #expect(CatchUpProgress(offset: 200, end: 1_051).isOutpaced(since: start))
    }

    @Test func aConfiguredRateOverridesTheAdaptiveOne() {
        let throttles = ReplicationThrottles()
        #expect(throttles.follower.bytesPerSecond == Int64(AdaptiveThrottleRate.initialRate))
        throttles.setRates(follower: 1_000, leader: nil)
        #expect(throttles.follower.bytesPerSecond == 1_000)
        #expect(throttles.leader.bytesPerSecond == Int64(AdaptiveThrottleRate.initialRate))
        throttles.leader.settle(nil, copied: AdaptiveThrottleRate.initialRate)
        throttles.adapt(to: DurationHistogram.writeLatencies)
        #expect(throttles.follower.bytesPerSecond == 1_000)
        #expect(throttles.leader.bytesPerSecond == 2 * Int64(AdaptiveThrottleRate.initialRate))
        throttles.setRates(follower: nil, leader: nil)
        #expect(throttles.follower.bytesPerSecond == 2 * Int64(AdaptiveThrottleRate.initialRate))
    }

    @Test func p99IsAccurateToAQuarter() {
        var counts = DurationHistogram.writeLatencies
        #expect(counts.p99 == nil)
        counts.add(.milliseconds(7))
        for microseconds in [3, 9, 250, 7_000, 1_000_000, 80_000_000] {
            var counts = counts
            for _ in 0..<1_000 { counts.add(.microseconds(microseconds)) }
            for _ in 0..<9 { counts.add(.seconds(3_600)) }
            let latency = counts.p99 ?? .zero
            #expect(latency > .microseconds(microseconds), "\(microseconds)")
            #expect(latency <= .microseconds(microseconds * 5 / 4 + 1), "\(microseconds)")
        }
        counts += counts
        #expect(counts.count == 2)
    }
}
