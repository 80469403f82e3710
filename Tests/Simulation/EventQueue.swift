package import Essentials
import HeapModule

/// A simulation's pending events, ordered by time and then by insertion.
package struct EventQueue<Event> {
    package struct Scheduled: Comparable {
        package let time: MonotonicTime
        fileprivate let order: Int
        package let event: Event

        package static func < (left: Self, right: Self) -> Bool {
            (left.time, left.order) < (right.time, right.order)
        }

        package static func == (left: Self, right: Self) -> Bool {
            (left.time, left.order) == (right.time, right.order)
        }
    }

    private var heap = Heap<Scheduled>()
    private var addedCount = 0

    package init() {}

    /// When the next event is due; `nil` if there is none.
    package var nextTime: MonotonicTime? { heap.min?.time }

    package mutating func add(_ event: Event, at time: MonotonicTime) {
        heap.insert(Scheduled(time: time, order: addedCount, event: event))
        addedCount += 1
    }

    package mutating func popFirst() -> Scheduled? { heap.popMin() }

    /// Requeues an event for a later time, keeping its insertion order.
    package mutating func postpone(_ scheduled: Scheduled, to time: MonotonicTime) {
        heap.insert(Scheduled(time: time, order: scheduled.order, event: scheduled.event))
    }
}
