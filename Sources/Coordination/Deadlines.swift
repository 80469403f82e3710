package import Essentials
import HeapModule

/// A timer queue with one deadline per name.
///
/// Postponing a deadline, as every heartbeat does, costs only a dictionary lookup.
package struct Deadlines<Name: Hashable & Sendable>: Sendable {
    private struct Entry: Comparable, Sendable {
        var time: MonotonicTime
        var number: UInt64
        var name: Name

        static func < (left: Entry, right: Entry) -> Bool {
            (left.time, left.number) < (right.time, right.number)
        }

        static func == (left: Entry, right: Entry) -> Bool { left.number == right.number }
    }

    private struct Schedule: Sendable {
        var due: MonotonicTime
        /// The time of this deadline's heap entry, at or before `due`.
        var entryTime: MonotonicTime
        var entryNumber: UInt64
    }

    /// Also holds stale entries of cancelled or moved deadlines.
    private var heap = Heap<Entry>()
    private var schedules: [Name: Schedule] = [:]
    private var lastNumber: UInt64 = 0

    package init() {}

    package func contains(_ name: Name) -> Bool { schedules[name] != nil }

    package mutating func set(_ name: Name, to time: MonotonicTime) {
        if let schedule = schedules[name], schedule.entryTime <= time {
            schedules[name]?.due = time
        } else {
            lastNumber += 1
            heap.insert(Entry(time: time, number: lastNumber, name: name))
            schedules[name] = Schedule(due: time, entryTime: time, entryNumber: lastNumber)
            dropStaleEntries()
        }
    }

    package mutating func cancel(_ name: Name) {
        guard schedules.removeValue(forKey: name) != nil else { return }
        dropStaleEntries()
    }

    /// The earliest deadline: exact after `normalize`, otherwise possibly early.
    package var next: MonotonicTime? { schedules.isEmpty ? nil : heap.min?.time }

    /// Removes and returns the first name whose deadline has passed.
    package mutating func removeFirst(until now: MonotonicTime) -> Name? {
        normalize()
        guard let first = heap.min, first.time <= now else { return nil }
        heap.removeMin()
        schedules[first.name] = nil
        return first.name
    }

    /// Drops or updates stale entries until the top of the heap is accurate.
    package mutating func normalize() {
        while let first = heap.min {
            guard let schedule = schedules[first.name], schedule.entryNumber == first.number else {
                heap.removeMin()
                continue
            }
            guard schedule.due > first.time else { return }
            heap.replaceMin(with: Entry(time: schedule.due, number: first.number, name: first.name))
            schedules[first.name]?.entryTime = schedule.due
        }
    }

    /// Bounds the heap when deadlines are cancelled long before they are due.
    private mutating func dropStaleEntries() {
        guard heap.count > 2 * schedules.count + 64 else { return }
        heap = Heap(heap.unordered.filter { schedules[$0.name]?.entryNumber == $0.number })
    }
}
