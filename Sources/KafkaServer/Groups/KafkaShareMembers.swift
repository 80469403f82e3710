import Essentials
import NIOCore
import Synchronization

/// Per-member state of Kafka share consumers, whose requests are incremental.
///
/// The state need not be durable: an unknown member starts over and keeps its record locks.
final class KafkaShareMembers<Value: Sendable>: Sendable {
    struct Key: Hashable, Sendable {
        var group: String
        var member: String
    }

    private struct Entry {
        var value: Value
        var usedAt: NIODeadline
        var bytes: Int
    }

    private struct State {
        var entries: [Key: Entry] = [:]
        var bytes = 0
    }

    // A lock, because a member may reconnect on another event loop.
    private let state = Mutex(State())
    private let footprint: @Sendable (Value) -> Int

    /// X5: above this size, the least recently used members are evicted.
    private static var maxBytes: Int { 16 << 20 }

    /// - Parameter footprint: estimates the memory of a value, in bytes.
    init(footprint: @escaping @Sendable (Value) -> Int) {
        self.footprint = footprint
    }

    /// Calls `body` with the member's state; setting it to `nil` removes the member.
    func update<Result: Sendable>(
        _ key: Key, now: NIODeadline, _ body: (inout Value?) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try state.withLock { state throws(Failure) in
            let old = state.entries[key]
            var value = old?.value
            let result = try body(&value)
            let new = value.map { Entry(value: $0, usedAt: now, bytes: 1_024 + footprint($0)) }
            state.entries[key] = new
            state.bytes += (new?.bytes ?? 0) - (old?.bytes ?? 0)
            guard state.bytes > Self.maxBytes else { return result }
            for (key, entry) in state.entries.sorted(by: { $0.value.usedAt < $1.value.usedAt }) {
                guard state.bytes > Self.maxBytes / 10 * 9 else { break }
                state.entries[key] = nil
                state.bytes -= entry.bytes
            }
            return result
        }
    }
}
