import Essentials
import Testing

@testable import Replicas

/// The assignment of catch-up slots to adding replicas.
@Suite struct CatchUpSlotsTests {
    private let topic = TopicID.random()
    private var now = MonotonicTime(nanoseconds: 1_000_000_000_000)
    private var slots = CatchUpSlots()

    private func replica(_ number: Int) -> TopicPartition {
        TopicPartition(topic: topic, partition: Int32(number))
    }

    /// Adds replicas and queues them for a slot.
    private mutating func enqueue(_ numbers: Range<Int>, hasStarted: Bool = false) {
        for number in numbers {
            slots.add(replica(number))
            #expect(slots.requestFetch(replica(number), hasStarted: hasStarted) == false)
        }
    }

    /// Assigns the free slots, sends a fetch for each, and returns their partitions.
    private mutating func next() -> [Int32] {
        let assigned = slots.assignSlots(now: now)
        for replica in assigned { slots.fetchSent(replica, now: now) }
        return assigned.map(\.partition)
    }

    @Test mutating func aSlotIsReassignedOnceItsReplicaCatchesUp() {
        enqueue(0..<7)
        #expect(next() == [0, 1, 2, 3])
        #expect(next() == [])
        slots.received(replica(1), hasMore: true, now: now)
        // A replica keeps its slot until it has caught up.
        #expect(slots.requestFetch(replica(1), hasStarted: true) == true)
        #expect(next() == [])
        slots.received(replica(1), hasMore: false, now: now)
        #expect(next() == [4])
        // A replica that joins the ISR or is removed releases its slot.
        slots.remove(replica(2))
        slots.remove(replica(5))
        #expect(next() == [6])
        #expect(!slots.isAnyWaiting)
    }

    @Test mutating func eventLoopsShareTheSlots() {
        let usage = CatchUpSlotUsage()
        enqueue(0..<3)
        var other = slots
        #expect(usage.assign(&other, of: 1, now: now).count == 3)
        #expect(usage.assign(&slots, of: 0, now: now) == [replica(0)])
        other.remove(replica(0))
        other.fetchSent(replica(1), now: now)
        usage.record(other, of: 1)
        #expect(usage.assign(&slots, of: 0, now: now) == [replica(1)])
        #expect(usage.assign(&slots, of: 0, now: now + CatchUpSlots.timeout) == [])
        #expect(usage.assign(&slots, of: 0, now: now + CatchUpSlots.timeout * 2) == [replica(2)])
    }

    @Test mutating func anEventLoopThatHasWaitedGetsTheNextSlot() {
        let usage = CatchUpSlotUsage()
        enqueue(0..<7)
        var other = slots
        #expect(usage.assign(&slots, of: 0, now: now).count == 4)
        now = now + .milliseconds(1)
        #expect(usage.assign(&other, of: 1, now: now) == [] && usage.isAnyWaiting)
        now = now + CatchUpSlotUsage.maxWait
        slots.remove(replica(0))
        #expect(usage.assign(&slots, of: 0, now: now) == [replica(4)])
        now = now + .milliseconds(1)
        slots.remove(replica(1))
        #expect(usage.assign(&slots, of: 0, now: now) == [])
        #expect(usage.assign(&other, of: 1, now: now) == [replica(0)])
    }

    @Test mutating func aTimedOutReplicaReleasesItsSlotAndResumesLater() {
        enqueue(0..<6)
        #expect(next() == [0, 1, 2, 3])
        now = now + CatchUpSlots.timeout
        slots.received(replica(3), hasMore: true, now: now)
        #expect(next() == [])
        now = now + .milliseconds(1)
        #expect(next() == [4, 5])
        // After a late response, the replica resumes before those that have not started.
        enqueue(6..<8)
        slots.received(replica(0), hasMore: true, now: now)
        #expect(slots.requestFetch(replica(0), hasStarted: true) == false)
        #expect(next() == [0])
        slots.received(replica(4), hasMore: false, now: now)
        #expect(next() == [6])
    }

    @Test mutating func aFailingReplicaBlocksNoOthers() {
        enqueue(0..<6)
        #expect(next() == [0, 1, 2, 3])
        for number in 0..<4 { slots.release(replica(number)) }
        #expect(next() == [4, 5])
        for number in 0..<4 {
            #expect(slots.requestFetch(replica(number), hasStarted: false) == false)
        }
        #expect(next() == [0, 1])
        slots.release(replica(0))
        #expect(next() == [2])
    }

    @Test("P22: a caught-up replica needs no slot, because it may already be in the ISR")
    mutating func aCaughtUpReplicaNeedsNoSlot() {
        enqueue(0..<8)
        #expect(next() == [0, 1, 2, 3])
        slots.received(replica(0), hasMore: false, now: now)
        #expect(next() == [4])
        now = now + CatchUpSlots.gracePeriod
        slots.received(replica(0), hasMore: true, now: now)
        #expect(slots.requestFetch(replica(0), hasStarted: true) == true)
        #expect(slots.isCaughtUp(replica(0)))
        // The grace period has expired.
        now = now + .milliseconds(1)
        slots.received(replica(0), hasMore: true, now: now)
        #expect(slots.requestFetch(replica(0), hasStarted: true) == false)
        for number in 1..<5 { slots.received(replica(number), hasMore: true, now: now) }
        slots.remove(replica(1))
        #expect(next() == [0])
    }

    @Test mutating func anOutpacedReplicaQueuesLast() {
        enqueue(0..<6)
        #expect(next() == [0, 1, 2, 3])
        let start = CatchUpProgress(offset: 100, end: 1_000)
        for number in 0..<4 {
            slots.received(replica(number), hasMore: true, at: start, now: now)
        }
        now = now + CatchUpSlots.period + .milliseconds(1)
        let outpaced = CatchUpProgress(offset: 200, end: 1_100)
        let closer = CatchUpProgress(offset: 200, end: 1_010)
        slots.received(replica(0), hasMore: true, at: outpaced, now: now)
        slots.received(replica(1), hasMore: true, at: closer, now: now)
        #expect(slots.requestFetch(replica(0), hasStarted: true) == false)
        #expect(slots.requestFetch(replica(1), hasStarted: true) == true)
        #expect(next() == [4])
        slots.remove(replica(4))
        #expect(next() == [5])
        slots.remove(replica(5))
        #expect(next() == [0])
    }

    @Test mutating func allReplicasQueueAgainAfterALostConnection() {
        enqueue(0..<6)
        #expect(next() == [0, 1, 2, 3])
        slots.releaseAll()
        for number in (0..<6).reversed() {
            #expect(slots.requestFetch(replica(number), hasStarted: number < 2) == false)
        }
        #expect(next() == [0, 1, 5, 4])
    }
}
