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
        /// By group and member.
        var entries: [String: [String: Entry]] = [:]
        var bytes = 0

        mutating func set(_ entry: Entry?, for key: Key) {
            bytes += (entry?.bytes ?? 0) - (entries[key.group]?[key.member]?.bytes ?? 0)
            entries[key.group, default: [:]][key.member] = entry
            if entries[key.group]?.isEmpty == true { entries[key.group] = nil }
        }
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

    /// Returns the members of a group that have sent a request since `start`, by id.
    func members(of group: String, since start: NIODeadline) -> [String: Value] {
        state.withLock { $0.entries[group] ?? [:] }.compactMapValues {
            $0.usedAt >= start ? $0.value : nil
        }
    }

    /// Calls `body` with the member's state; setting it to `nil` removes the member.
    func update<Result: Sendable>(
        _ key: Key, now: NIODeadline, _ body: (inout Value?) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try state.withLock { state throws(Failure) in
            var value = state.entries[key.group]?[key.member]?.value
            let result = try body(&value)
            let base = 1_024 + key.group.utf8.count + key.member.utf8.count
            state.set(
                value.map { Entry(value: $0, usedAt: now, bytes: base + footprint($0)) }, for: key)
            guard state.bytes > Self.maxBytes else { return result }
            let all = state.entries.flatMap { group, members in
                members.map { (key: Key(group: group, member: $0.key), usedAt: $0.value.usedAt) }
            }
            for (key, _) in all.sorted(by: { $0.usedAt < $1.usedAt }) {
                guard state.bytes > Self.maxBytes / 10 * 9 else { break }
                state.set(nil, for: key)
            }
            return result
        }
    }
}
