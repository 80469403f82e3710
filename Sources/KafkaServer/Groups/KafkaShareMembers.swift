import Essentials
import NIOCore
import Synchronization

/// What this broker remembers of the workers of share groups that speak Kafka's protocol, whose requests say only what has
/// changed.
///
/// Nothing of it is durable, or has to be: a worker that is not known begins anew, and keeps its locks.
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

    // A lock, because a worker may come again by a connection on another loop.
    private let state = Mutex(State())
    private let footprint: @Sendable (Value) -> Int

    /// Beyond this, the workers that were used least recently are forgotten (X5).
    private static var maxBytes: Int { 16 << 20 }

    /// - Parameter footprint: about the memory for a value.
    init(footprint: @escaping @Sendable (Value) -> Int) {
        self.footprint = footprint
    }

    /// Calls `body` with what is remembered of the worker; `nil` forgets it.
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
