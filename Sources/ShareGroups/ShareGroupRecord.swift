import Coordination
import Essentials
import StateProtos
import SwiftProtobuf

/// A record of `__share_group_state`; a `nil` value is a tombstone.
enum ShareGroupRecord {
    /// A partition of a share group.
    struct Key: Hashable, Sendable {
        var group: String
        var id: TopicPartition

        func header(_ value: WireQueuePartitionValue?) -> StoredRecord {
            StoredRecord(kind: headerKind, name: name([id.partition]), value: value)
        }

        func page(_ slot: UInt32, _ value: WireQueuePageValue?) -> StoredRecord {
            StoredRecord(
                kind: pageKind, name: name([id.partition, Int32(bitPattern: slot)]), value: value)
        }

        private func name(_ numbers: [Int32]) -> [UInt8] {
            let bytes = numbers.flatMap { withUnsafeBytes(of: $0.bigEndian) { Array($0) } }
            return id.topic.bytes + bytes + Array(group.utf8)
        }
    }

    struct Header: Sendable {
        var next: Offset
        var discarded: Int64
        var expired: Int64
        var inline: [BacklogEntry]
    }

    case settings(group: String, ShareGroupSettings?)
    case header(Key, Header?)
    /// A page has at least one entry.
    case page(Key, slot: UInt32, [BacklogEntry]?)

    private static let settingsKind: UInt8 = 201
    private static let headerKind: UInt8 = 202
    private static let pageKind: UInt8 = 203

    static func stored(_ settings: ShareGroupSettings?, of group: String) -> StoredRecord {
        StoredRecord(kind: settingsKind, name: group.utf8, value: settings?.wire)
    }

    /// Decodes a record; `nil` for another kind of record.
    init?(_ record: StoredRecord) throws(Failure) {
        if let name = record.name(ifKind: Self.settingsKind) {
            self = .settings(
                group: String(decoding: name, as: UTF8.self),
                try record.value.map { value throws(Failure) in
                    try ShareGroupSettings(try WireQueueSettingsValue(storedBytes: value))
                })
        } else if let name = record.name(ifKind: Self.headerKind) {
            self = .header(
                try Self.key(name, groupAt: 20),
                try record.value.map { value throws(Failure) in
                    try Self.header(try WireQueuePartitionValue(storedBytes: value))
                })
        } else if let name = record.name(ifKind: Self.pageKind) {
            self = .page(
                try Self.key(name, groupAt: 24), slot: Self.number(in: name, at: 20),
                try record.value.map { value throws(Failure) in
                    try Self.page(try WireQueuePageValue(storedBytes: value))
                })
        } else {
            return nil
        }
    }

    private static func number(in name: ArraySlice<UInt8>, at position: Int) -> UInt32 {
        name.dropFirst(position).prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
    }

    private static func key(_ name: ArraySlice<UInt8>, groupAt start: Int) throws(Failure) -> Key {
        guard name.count > start, let topic = TopicID(bytes: name.prefix(16)) else {
            throw .malformed
        }
        return Key(
            group: String(decoding: name.dropFirst(start), as: UTF8.self),
            id: TopicPartition(topic: topic, partition: Int32(bitPattern: number(in: name, at: 16)))
        )
    }

    private static func header(_ wire: WireQueuePartitionValue) throws(Failure) -> Header {
        guard wire.nextOffset >= 0 else { throw .malformed }
        return Header(
            next: Offset(wire.nextOffset), discarded: wire.discarded, expired: wire.expired,
            inline: try entries(
                wire.unfinished, below: wire.nextOffset,
                maxCount: 2 * SharePartition.maxInlineEntries))
    }

    private static func page(_ wire: WireQueuePageValue) throws(Failure) -> [BacklogEntry] {
        let entries = try entries(wire.unfinished, below: .max, maxCount: Int(Backlog.pageSize))
        guard let first = entries.first, let last = entries.last,
            Backlog.page(of: first.offset) == Backlog.page(of: last.offset)
        else { throw .malformed }
        return entries
    }

    private static func entries(_ runs: [WireUnfinishedRange], below end: Int64, maxCount: Int)
        throws(Failure) -> [BacklogEntry]
    {
        var entries: [BacklogEntry] = []
        for run in runs {
            guard run.offset > entries.last?.offset.rawValue ?? -1, run.count > 0,
                run.offset <= end - Int64(run.count), entries.count + Int(run.count) <= maxCount
            else { throw .malformed }
            var entry = BacklogEntry(
                offset: Offset(run.offset), dueAt: max(0, run.dueAt), keyHash: run.keyHash,
                deliveryCount: run.deliveries)
            if !run.worker.isEmpty {
                entry.state = .acquired(
                    by: run.worker, since: run.acquiredAt, until: .distantFuture)
            }
            if run.hasDeadLetterReason {
                entry.state = .dead(reason: run.deadLetterReason, isBeingWritten: false)
            }
            for _ in 0..<run.count {
                entries.append(entry)
                entry.offset += 1
            }
        }
        return entries
    }
}

extension ShareGroupSettings {
    fileprivate var wire: WireQueueSettingsValue {
        .with {
            if let startsAtEnd { $0.startsAtEnd = startsAtEnd }
            $0.lockMs = Int32(clamping: lockDuration.milliseconds)
            $0.maxDeliveries = maxDeliveries
            $0.deadLetterTopic = deadLetterTopic
            $0.orderByKey = isOrderedByKey
            $0.backoffMs = Int32(clamping: backoff.milliseconds)
        }
    }

    fileprivate init(_ wire: WireQueueSettingsValue) throws(Failure) {
        self.init()
        startsAtEnd = wire.hasStartsAtEnd ? wire.startsAtEnd : nil
        lockDuration = .milliseconds(wire.lockMs)
        maxDeliveries = wire.maxDeliveries
        deadLetterTopic = wire.deadLetterTopic
        isOrderedByKey = wire.orderByKey
        backoff = .milliseconds(wire.backoffMs)
        try validate()
    }
}

extension WireUnfinishedRange {
    /// A run of one record.
    init(_ entry: BacklogEntry) {
        self.init()
        (offset, count, deliveries) = (entry.offset.rawValue, 1, entry.deliveryCount)
        (dueAt, keyHash) = (entry.dueAt, entry.keyHash)
        switch entry.state {
        case .available: break
        case .acquired(let holder, let since, _): (worker, acquiredAt) = (holder, since)
        case .dead(let reason, _): deadLetterReason = reason
        }
    }
}

extension Failure {
    fileprivate static var malformed: Failure {
        Failure(.corruptMessage, "a share group record is malformed")
    }
}
