package import Essentials
import Glibc

/// A fixed-size map from each key to the offset of its last record.
///
/// Keys are stored as 128-bit hashes, so every entry takes 24 bytes. Uses open addressing with linear probing.
package final class OffsetMap {
    package static let entrySize = 24

    private struct Entry {
        var key: KeyHash
        /// The offset plus one; 0 for a free slot.
        var offsetPlusOne: Int64
    }

    private let entries: UnsafeMutableBufferPointer<Entry>
    private let hasher: KeyHasher
    /// The maximum number of keys: 90 % of the slots, to keep probe sequences short.
    package let capacity: Int
    package private(set) var count = 0

    /// - Parameter memory: the size in bytes; the map always holds at least one key.
    package init(memory: Int, hasher: KeyHasher = .random()) {
        let slots = max(2, memory / Self.entrySize)
        capacity = max(1, slots - slots / 10 - 1)
        // `calloc` commits no memory until it is touched.
        let memory = calloc(slots, MemoryLayout<Entry>.stride)
        invariant(memory != nil, "no memory for \(slots) keys")
        entries = UnsafeMutableBufferPointer(
            start: memory?.bindMemory(to: Entry.self, capacity: slots), count: slots)
        self.hasher = hasher
    }

    deinit {
        free(entries.baseAddress)
    }

    /// Sets the last offset of `key`; returns false if the key is new and the map is full.
    package func put(_ key: UnsafeRawBufferPointer, _ offset: Offset) -> Bool {
        let key = hasher.hash(key)
        let slot = slot(of: key)
        if entries[slot].offsetPlusOne == 0 {
            guard count < capacity else { return false }
            count += 1
            entries[slot].key = key
        }
        entries[slot].offsetPlusOne = offset.rawValue + 1
        return true
    }

    /// Returns the last offset of `key`, or `nil` if it is absent.
    package func offset(of key: UnsafeRawBufferPointer) -> Offset? {
        let offsetPlusOne = entries[slot(of: hasher.hash(key))].offsetPlusOne
        return offsetPlusOne == 0 ? nil : Offset(offsetPlusOne - 1)
    }

    /// The slot that holds `key`, or would.
    @inline(__always)
    private func slot(of key: KeyHash) -> Int {
        let count = UInt64(truncatingIfNeeded: entries.count)
        var slot = Int(truncatingIfNeeded: key.low.multipliedFullWidth(by: count).high)
        // Terminates, because a slot is always free.
        while entries[slot].offsetPlusOne != 0, entries[slot].key != key {
            slot += 1
            if slot == entries.count { slot = 0 }
        }
        return slot
    }
}
