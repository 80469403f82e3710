import Essentials
import Testing

@testable import Replicas

/// The assignment of catch-up slots to adding replicas.
@Suite struct CopyWavesTests {
    private let topic = TopicID.random()
    private var now = MonotonicTime(nanoseconds: 1_000_000_000_000)
    private var waves = CopyWaves()

    private func replica(_ number: Int) -> TopicPartition {
        TopicPartition(topic: topic, partition: Int32(number))
    }

    /// Adds replicas and queues them for a slot.
    private mutating func begin(_ numbers: Range<Int>, hasBegun: Bool = false) {
        for number in numbers {
            waves.add(replica(number))
            #expect(waves.want(replica(number), hasBegun: hasBegun) == false)
        }
    }

    /// Assigns the free slots, sends a fetch for each, and returns their partitions.
    private mutating func next() -> [Int32] {
        let begun = waves.begin(now: now)
        for replica in begun { waves.asked(replica, now: now) }
        return begun.map(\.partition)
    }

    @Test mutating func aFewCopyAtATimeAndTheNextOneWhenOneHasAll() {
        begin(0..<7)
        #expect(next() == [0, 1, 2, 3])
        #expect(next() == [])
        waves.received(replica(1), hasMore: true, now: now)
        // A replica keeps its slot until it has caught up.
        #expect(waves.want(replica(1), hasBegun: true) == true)
        #expect(next() == [])
        waves.received(replica(1), hasMore: false, now: now)
        #expect(next() == [4])
        // A replica that joins the ISR or is removed releases its slot.
        waves.remove(replica(2))
        waves.remove(replica(5))
        #expect(next() == [6])
        #expect(!waves.isAnyWaiting)
    }

    @Test mutating func whoHearsNothingGivesItsPlaceToOthersAndGoesOnLater() {
        begin(0..<6)
        #expect(next() == [0, 1, 2, 3])
        now = now + CopyWaves.patience
        waves.received(replica(3), hasMore: true, now: now)
        #expect(next() == [])
        now = now + .milliseconds(1)
        #expect(next() == [4, 5])
        // After a late response, the replica resumes before those that have not started.
        begin(6..<8)
        waves.received(replica(0), hasMore: true, now: now)
        #expect(waves.want(replica(0), hasBegun: true) == false)
        #expect(next() == [0])
        waves.received(replica(4), hasMore: false, now: now)
        #expect(next() == [6])
    }

    @Test mutating func whoFailsAgainAndAgainHoldsUpNobody() {
        begin(0..<6)
        #expect(next() == [0, 1, 2, 3])
        for number in 0..<4 { waves.rest(replica(number)) }
        #expect(next() == [4, 5])
        for number in 0..<4 {
            #expect(waves.want(replica(number), hasBegun: false) == false)
        }
        #expect(next() == [0, 1])
        waves.rest(replica(0))
        #expect(next() == [2])
    }

    @Test("P22: a caught-up replica needs no slot, because it may already be in the ISR")
    mutating func whoKeepsUpNeedsNoPlace() {
        begin(0..<8)
        #expect(next() == [0, 1, 2, 3])
        waves.received(replica(0), hasMore: false, now: now)
        #expect(next() == [4])
        now = now + CopyWaves.leeway
        waves.received(replica(0), hasMore: true, now: now)
        #expect(waves.want(replica(0), hasBegun: true) == true)
        #expect(waves.keepsUp(replica(0)))
        // The grace period has expired.
        now = now + .milliseconds(1)
        waves.received(replica(0), hasMore: true, now: now)
        #expect(waves.want(replica(0), hasBegun: true) == false)
        for number in 1..<5 { waves.received(replica(number), hasMore: true, now: now) }
        waves.remove(replica(1))
        #expect(next() == [0])
    }

    @Test mutating func whoIsOutrunByClientsGoesOnAfterAllOthers() {
        begin(0..<6)
        #expect(next() == [0, 1, 2, 3])
        let start = CopyProgress(offset: 100, end: 1_000)
        for number in 0..<4 {
            waves.received(replica(number), hasMore: true, at: start, now: now)
        }
        now = now + CopyWaves.term + .milliseconds(1)
        let outrun = CopyProgress(offset: 200, end: 1_100)
        let closer = CopyProgress(offset: 200, end: 1_010)
        waves.received(replica(0), hasMore: true, at: outrun, now: now)
        waves.received(replica(1), hasMore: true, at: closer, now: now)
        #expect(waves.want(replica(0), hasBegun: true) == false)
        #expect(waves.want(replica(1), hasBegun: true) == true)
        #expect(next() == [4])
        waves.remove(replica(4))
        #expect(next() == [5])
        waves.remove(replica(5))
        #expect(next() == [0])
    }

    @Test mutating func afterALostConnectionAllAskAnew() {
        begin(0..<6)
        #expect(next() == [0, 1, 2, 3])
        waves.restAll()
        for number in (0..<6).reversed() {
            #expect(waves.want(replica(number), hasBegun: number < 2) == false)
        }
        #expect(next() == [0, 1, 5, 4])
    }
}
