import Essentials
import Testing

@testable import Replicas

/// How fast a broker copies when nobody has set that, against disks and clients that are made up.
@Suite struct CopyPaceTests {
    /// A broker whose disk takes so much a second: the busier it is, the longer each write waits.
    private struct Broker {
        var pace = CopyPace()
        var capacity = 400 << 20
        /// What clients write a second.
        var load = 100 << 20
        /// How long a write takes when nothing else happens.
        var least = Duration.milliseconds(2)
        private var second = 0

        /// How long clients wait while so much is copied.
        func wait(copying bytes: Int) -> Duration {
            let share = min(Double(load + bytes) / Double(capacity), 0.995)
            return .nanoseconds(Int64(Double(least.nanoseconds) / (1 - share)))
        }

        /// Lets a second pass, and returns what was copied in it.
        mutating func run(isCopying: Bool = true, isOutrun: Bool = false) -> Int {
            second += 1
            let copied = isCopying ? min(pace.bytesPerSecond, max(1, capacity - load)) : 0
            // No two seconds are alike.
            let wait = wait(copying: copied) * (80 + second * 37 % 41) / 100
            pace.note(CopyPace.Report(copied: copied, isOutrun: isOutrun, wait: wait))
            return copied
        }

        /// What was copied a second on average, and the share of seconds in which clients waited twice as long.
        mutating func run(seconds: Int) -> (copied: Int, harm: Double) {
            var (copied, harmed) = (0, 0)
            for _ in 0..<seconds {
                let bytes = run()
                copied += bytes
                if wait(copying: bytes) > wait(copying: 0) * 2 + .milliseconds(2) { harmed += 1 }
            }
            return (copied / seconds, Double(harmed) / Double(seconds))
        }
    }

    /// One that knows what is usual.
    private func broker(load: Int = 100 << 20) -> Broker {
        var broker = Broker()
        broker.load = load
        for _ in 0..<10 { #expect(broker.run(isCopying: false) == 0) }
        return broker
    }

    @Test(arguments: [1 << 20, 100 << 20, 200 << 20])
    func copiesTakeWhatClientsDoNotNeedAndDisturbThemSeldom(load: Int) {
        var broker = broker(load: load)
        let (copied, harm) = broker.run(seconds: 300)
        #expect(copied > (broker.capacity - load) / 8, "\(copied >> 20) MiB")
        #expect(harm < 0.1, "\(harm)")
    }

    @Test func beginningWithoutKnowingWhatIsUsualDisturbsNobodyForLong() {
        var broker = Broker()
        _ = broker.run(seconds: 60)
        let (copied, harm) = broker.run(seconds: 300)
        #expect(copied > 30 << 20 && harm < 0.1)
    }

    @Test func copyingNeverStopsAndRecoversWhenClientsWriteLess() {
        var broker = broker(load: 395 << 20)
        for _ in 0..<100 { #expect(broker.run() >= CopyPace.least) }
        #expect(broker.run(seconds: 100).copied < 8 << 20)
        broker.load = 50 << 20
        _ = broker.run(seconds: 40)
        #expect(broker.run(seconds: 100).copied > 40 << 20)
    }

    @Test func whatSlowsClientsDownForOtherReasonsDoesNotStarveCopies() {
        var broker = broker()
        _ = broker.run(seconds: 50)
        // Such as a disk that fails slowly: ten times as long for everything.
        broker.least = .milliseconds(20)
        _ = broker.run(seconds: 60)
        #expect(broker.run(seconds: 200).copied > 8 << 20)
    }

    @Test func whereNobodyWritesCopyingIsSoonAsFastAsItGets() {
        var pace = CopyPace()
        for _ in 0..<10 { pace.note(CopyPace.Report(copied: pace.bytesPerSecond)) }
        #expect(pace.bytesPerSecond > 1 << 30)
        // Something else holds it back: the rate stays near.
        pace = CopyPace()
        for _ in 0..<100 { pace.note(CopyPace.Report(copied: 20 << 20)) }
        #expect(pace.bytesPerSecond <= 40 << 20)
    }

    @Test("A copy comes to its end also where clients write faster than would else be copied")
    func copiesThatAreOutrunGetFaster() {
        var broker = broker(load: 395 << 20)
        for _ in 0..<50 { _ = broker.run() }
        #expect(broker.pace.bytesPerSecond < 8 << 20)
        broker.capacity = 800 << 20
        for _ in 0..<10 { _ = broker.run(isOutrun: true) }
        #expect(broker.pace.bytesPerSecond > 300 << 20)

        let start = CopyProgress(offset: 100, end: 1_000)
        #expect(!start.isOutrun(since: nil))
        #expect(!CopyProgress(offset: 200, end: 1_050).isOutrun(since: start))
        #expect(CopyProgress(offset: 200, end: 1_051).isOutrun(since: start))
    }

    @Test func aRateThatIsSetHoldsInsteadOfThePace() {
        let speed = CopySpeed()
        #expect(speed.toHere.bytesPerSecond == Int64(CopyPace.first))
        speed.limit(toHere: 1_000, fromHere: nil)
        #expect(speed.toHere.bytesPerSecond == 1_000)
        #expect(speed.fromHere.bytesPerSecond == Int64(CopyPace.first))
        speed.fromHere.settle(nil, copied: CopyPace.first)
        speed.adapt(to: DurationHistogram.writeLatencies)
        #expect(speed.toHere.bytesPerSecond == 1_000)
        #expect(speed.fromHere.bytesPerSecond == 2 * Int64(CopyPace.first))
        speed.limit(toHere: nil, fromHere: nil)
        #expect(speed.toHere.bytesPerSecond == 2 * Int64(CopyPace.first))
    }

    @Test func theLongestWaitsAreKnownToWithinAQuarter() {
        var counts = DurationHistogram.writeLatencies
        #expect(counts.p99 == nil)
        counts.add(.milliseconds(7))
        for microseconds in [3, 9, 250, 7_000, 1_000_000, 80_000_000] {
            var counts = counts
            for _ in 0..<1_000 { counts.add(.microseconds(microseconds)) }
            for _ in 0..<9 { counts.add(.seconds(3_600)) }
            let wait = counts.p99 ?? .zero
            #expect(wait > .microseconds(microseconds), "\(microseconds)")
            #expect(wait <= .microseconds(microseconds * 5 / 4 + 1), "\(microseconds)")
        }
        counts += counts
        #expect(counts.count == 2)
    }
}
