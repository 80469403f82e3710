import Essentials
import Synchronization

/// The catch-up slots of one leader that each event loop holds, so that together they stay within the limit.
///
/// A loop with waiting replicas polls, so a released slot wakes nobody. The loop that released it may take it again,
/// unless another has waited for longer than `maxWait`.
final class CatchUpSlotUsage: Sendable {
    private struct Loop {
        var deadlines: [MonotonicTime] = []
        /// Since when the loop has had waiting replicas without getting a slot.
        var waitingSince: MonotonicTime?
    }

    static let maxWait = Duration.seconds(1)

    private let loops = Mutex<[Int: Loop]>([:])

    /// Whether a replica on any event loop waits for a slot.
    var isAnyWaiting: Bool { loops.withLock { $0.values.contains { $0.waitingSince != nil } } }

    /// Assigns the slots that no other event loop holds or is owed, and returns the replicas that got one.
    func assign(_ slots: inout CatchUpSlots, of shard: Int, now: MonotonicTime) -> [TopicPartition]
    {
        loops.withLock { loops in
            let since = loops.removeValue(forKey: shard)?.waitingSince ?? now
            let held = loops.values.lazy.flatMap(\.deadlines).count { $0 >= now }
            let owed = loops.values.count { loop in
                loop.waitingSince.map { $0 < since && $0 + Self.maxWait < now } ?? false
            }
            let assigned = slots.assignSlots(heldElsewhere: held + owed, now: now)
            loops[shard] = Loop(
                deadlines: slots.deadlines,
                waitingSince: !slots.isAnyWaiting ? nil : assigned.isEmpty ? since : now)
            return assigned
        }
    }

    func record(_ slots: CatchUpSlots, of shard: Int) {
        loops.withLock { loops in
            loops[shard] = Loop(
                deadlines: slots.deadlines,
                waitingSince: slots.isAnyWaiting ? loops[shard]?.waitingSince : nil)
        }
    }
}
