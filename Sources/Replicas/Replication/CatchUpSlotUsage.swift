import Essentials
import Synchronization

/// The catch-up slots of one leader that each event loop holds, so that together they stay within the limit.
///
/// A loop with waiting replicas polls, so a released slot wakes nobody.
final class CatchUpSlotUsage: Sendable {
    private let deadlines = Mutex<[Int: [MonotonicTime]]>([:])

    /// Assigns the slots that no event loop holds, and returns the replicas that got one.
    func assign(_ slots: inout CatchUpSlots, of shard: Int, now: MonotonicTime) -> [TopicPartition]
    {
        deadlines.withLock { deadlines in
            deadlines[shard] = nil
            let held = deadlines.values.joined().count { $0 >= now }
            let assigned = slots.assignSlots(heldElsewhere: held, now: now)
            deadlines[shard] = slots.deadlines
            return assigned
        }
    }

    func record(_ slots: CatchUpSlots, of shard: Int) {
        deadlines.withLock { $0[shard] = slots.deadlines }
    }
}
