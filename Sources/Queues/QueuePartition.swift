internal import Coordination
package import Essentials
internal import NIOCore
package import Records

/// What a share group has done with one partition.
///
/// Below `next` everything is done but the `entries`. A record is *available* → *held* by a worker → done, when it is
/// accepted; or *available* again, when it is released or its lock runs out; or *dead*, when it is rejected or has been
/// delivered too often → done, once it is in the dead-letter topic.
package struct QueuePartition: Sendable {
    enum State: Equatable, Sendable {
        case available
        /// `since`: in milliseconds since 1970.
        case held(by: String, since: Int64)
        case dead(reason: String)
        /// Only until `removeAccepted`.
        case accepted
    }

    /// A record that is not done.
    struct Entry: Sendable {
        var offset: Offset
        var state = State.available
        var deliveries: Int32 = 0
        /// After a release: not before this time, in milliseconds since 1970.
        var dueAt: Int64 = 0

        // The rest is not written down.

        /// `nil` until the record has been read by this coordinator.
        var traits: Traits?
        var record: Record?
        var lockEnd = MonotonicTime.distantFuture
        /// Its dead letter is being written.
        var isBeingBuried = false
    }

    /// What decides when a record may be handed out.
    struct Traits: Sendable {
        var keyHash: Int?
        /// What its header `deliver-after` says.
        var notBefore: Int64 = 0
    }

    /// Nothing from here on has been looked at.
    package internal(set) var next: Offset
    /// By offset.
    var entries: [Entry] = []
    /// How many records were rejected or delivered too often.
    package internal(set) var givenUp: Int64 = 0
    /// How many offsets were deleted from the topic before they were done.
    package internal(set) var missed: Int64 = 0
    /// Something has changed that has to be written down.
    var hasChanged = false

    /// The most records that are unfinished; those behind them wait.
    static let maxEntries = 10_000

    /// The place of the first entry at `offset` or after it.
    func place(of offset: Offset) -> Int {
        var range = entries.indices
        while !range.isEmpty {
            let middle = range.lowerBound + range.count / 2
            range =
                entries[middle].offset < offset
                ? middle + 1..<range.upperBound : range.lowerBound..<middle
        }
        return range.lowerBound
    }

    // MARK: What is read

    /// Takes all records that there are from `start` up to `end`, exclusive.
    ///
    /// - Parameter maxBytes: if more bytes of records are in memory, those are dropped first.
    mutating func take(
        _ records: [Record], from start: Offset, to end: Offset, keeping maxBytes: Int
    ) {
        if entries.reduce(0, { $0 + ($1.record?.size ?? 0) }) > maxBytes { dropRecords() }
        var rest = records[...]
        var gone: Set<Offset> = []
        for index in place(of: start)..<max(place(of: start), place(of: end)) {
            rest = rest.drop { $0.offset < entries[index].offset }
            if let record = rest.first, record.offset == entries[index].offset {
                entries[index].take(record)
            } else {
                // Compaction has removed it.
                gone.insert(entries[index].offset)
            }
        }
        if !gone.isEmpty { forget { gone.contains($0) } }
        guard start <= next, next < end else { return }
        let new = rest.drop { $0.offset < next }
        let fitting = new.prefix(max(0, Self.maxEntries - entries.count))
        for record in fitting {
            entries.append(Entry(offset: record.offset))
            entries[entries.count - 1].take(record)
        }
        next = new.dropFirst(fitting.count).first?.offset ?? end
    }

    /// A read at `offset` has found that the partition has only the offsets from `start` up to `end`.
    mutating func fit(into start: Offset, _ end: Offset, readAt offset: Offset) {
        missed &+= Int64(forget { $0 < start }) &+ max(0, start - next)
        next = max(next, start)
        // Only a read beyond the end proves a loss: records above `end` may have been written and read since.
        if offset > end {
            // An unclean election has cost records, whose offsets others will have.
            entries.removeAll { $0.offset >= end }
            next = end
        }
        hasChanged = true
    }

    /// Forgets records that are not in the topic any more, unless a worker has them.
    @discardableResult
    private mutating func forget(where isGone: (Offset) -> Bool) -> Int {
        let count = entries.count
        entries.removeAll { isGone($0.offset) && $0.worker == nil }
        for index in entries.indices where isGone(entries[index].offset) {
            entries[index].traits = entries[index].traits ?? Traits()
        }
        if entries.count < count { hasChanged = true }
        return count - entries.count
    }

    mutating func dropRecords() {
        for index in entries.indices { entries[index].record = nil }
    }

    // MARK: Workers

    /// Gives a worker the record at this place; `nil` if that is not in memory.
    mutating func hand(
        _ index: Int, to worker: String, _ settings: QueueSettings, at time: Moment
    ) -> (Record, deliveries: Int32)? {
        guard let record = entries[index].record.take() else { return nil }
        entries[index].state = .held(by: worker, since: time.wallClock)
        entries[index].lockEnd = time.now + settings.lockDuration
        if entries[index].deliveries < .max { entries[index].deliveries += 1 }
        return (record, entries[index].deliveries)
    }

    /// Carries out a verdict on all of these records, or on none.
    ///
    /// - Returns: false if the worker does not hold each of them.
    mutating func apply(
        _ verdict: Verdict, to offsets: Range<Offset>, by worker: String,
        _ settings: QueueSettings, at time: Moment
    ) -> Bool {
        let places = place(of: offsets.lowerBound)..<place(of: offsets.upperBound)
        guard Int64(places.count) == offsets.upperBound - offsets.lowerBound,
            entries[places].allSatisfy({ $0.worker == worker && $0.lockEnd > time.now })
        else { return false }
        switch verdict {
        case .renew:
            for index in places { entries[index].lockEnd = time.now + settings.lockDuration }
            return true
        case .accept:
            for index in places { entries[index].state = .accepted }
        case .release(let delay, let reason):
            for index in places { release(index, after: delay, reason, settings, at: time) }
        case .reject(let reason):
            for index in places { giveUp(index, "rejected", reason) }
        }
        hasChanged = true
        return true
    }

    /// Ends what a row of verdicts has begun, so that the entries are moved once for all of them.
    mutating func removeAccepted() {
        entries.removeAll { if case .accepted = $0.state { true } else { false } }
    }

    /// Takes back from workers the records for which `isOver` holds.
    mutating func release(
        because reason: String, _ settings: QueueSettings, at time: Moment,
        where isOver: (Entry) -> Bool
    ) {
        for index in entries.indices where entries[index].worker != nil && isOver(entries[index]) {
            release(index, after: nil, reason, settings, at: time)
        }
    }

    private mutating func release(
        _ index: Int, after delay: Duration?, _ reason: String, _ settings: QueueSettings,
        at time: Moment
    ) {
        hasChanged = true
        let deliveries = entries[index].deliveries
        guard deliveries < settings.maxDeliveries else {
            return giveUp(index, "not done after \(deliveries) deliveries", reason)
        }
        let pause = delay ?? settings.backoff(after: deliveries)
        entries[index].state = .available
        entries[index].dueAt = pause > .zero ? time.wallClock + pause.milliseconds : 0
    }

    private mutating func giveUp(_ index: Int, _ why: String, _ reason: String) {
        let short = String(String.UnicodeScalarView(reason.unicodeScalars.prefix(200)))
        entries[index].state = .dead(reason: short.isEmpty ? why : "\(why): \(short)")
        givenUp &+= 1
    }

    /// Has a record that is done delivered again.
    ///
    /// - Returns: false if that can't be yet: there is no room, or it is still on its way to the dead-letter topic.
    mutating func redeliver(_ offset: Offset) -> Bool {
        // A record that has not been read yet is going to be delivered anyway.
        guard offset < next else { return true }
        let index = place(of: offset)
        if index < entries.count, entries[index].offset == offset {
            if case .dead = entries[index].state { return false }
            return true
        }
        // More than are read ahead, so that there is room for these behind a long backlog.
        guard entries.count < 2 * Self.maxEntries else { return false }
        entries.insert(Entry(offset: offset), at: index)
        hasChanged = true
        return true
    }
}

extension QueuePartition.Entry {
    var worker: String? { if case .held(let worker, _) = state { worker } else { nil } }

    /// When it may be handed out, in milliseconds since 1970.
    var earliest: Int64 { max(dueAt, traits?.notBefore ?? 0) }

    fileprivate mutating func take(_ read: Record) {
        let time = read.headers.last { $0.name == "deliver-after" }?.value
        traits = QueuePartition.Traits(
            keyHash: read.key?.hashValue,
            notBefore: time.flatMap { $0.readableBytes < 20 ? Int64(String(buffer: $0)) : nil } ?? 0
        )
        if worker == nil { record = read }
    }
}

extension Record {
    /// Roughly the bytes of memory that the record takes.
    package var size: Int {
        headers.reduce(64 + (key?.readableBytes ?? 0) + (value?.readableBytes ?? 0)) {
            $0 + 32 + $1.name.utf8.count + ($1.value?.readableBytes ?? 0)
        }
    }
}
