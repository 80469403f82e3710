internal import Coordination
package import Essentials
internal import Records

/// What a share group has done with one partition.
///
/// Below `next` everything is done but the `backlog`. A record is *available* → *held* by a worker → done, when it is
/// accepted; or *available* again, when it is released or its lock runs out; or *dead*, when it is rejected or has been
/// delivered too often → done, once it is in the dead-letter topic.
package struct QueuePartition: Sendable {
    /// Nothing from here on has been looked at.
    package internal(set) var next: Offset
    /// How many records were rejected or delivered too often.
    package internal(set) var givenUp: Int64 = 0
    /// How many offsets were deleted from the topic before they were done.
    package internal(set) var missed: Int64 = 0
    var backlog = Backlog()
    var layout = Layout()
    /// Something has changed that has to be written down.
    var hasChanged = false
    var lastDelivery = MonotonicTime.zero
    var deadLetterFailure: RepeatedFailure?

    /// The most records that workers hold at a time.
    package static let maxHeld = 10_000
    /// With this many unfinished records, a partition is read further only if `QueueLimits.mayGrow`.
    package static let guaranteedBacklog = 9_000
    /// The most entries that reads add to a partition without pages.
    ///
    /// Redelivery may double them, and releases before metadata level 7 load no more than that.
    static let maxInlineEntries = 10_000
    /// With this many unfinished records, a partition is not read further while its group's owner is over its quota.
    private static let backlogOverQuota = 100
    /// The most dead letters that are being written at a time.
    private static let maxDeadLetters = 1_000
    /// A delayed record is cached if it is due within this many milliseconds.
    private static let cacheHorizon: Int64 = 10_000

    // MARK: What is read

    /// Takes all records that `read` has found up to `end`, exclusive.
    mutating func take(
        _ records: [Record], of read: QueueRead, to end: Offset, _ limits: QueueLimits,
        at time: Moment
    ) {
        backlog.evict(beyond: 4 * read.maxBytes)
        var rest = records[...]
        for entry in backlog.entries(from: read.offset, to: end) {
            rest = rest.drop { $0.offset < entry.offset }
            if let record = rest.first, record.offset == entry.offset {
                take(record, for: entry, isNew: false, at: time)
            } else {
                // Compaction has removed it.
                forget(entry)
            }
        }
        if read.offset <= next, next < end {
            let new = rest.drop { $0.offset < next }
            let room = limits.usesPages ? .max : max(0, Self.maxInlineEntries - backlog.count)
            for record in new.prefix(room) {
                take(record, for: QueueEntry(offset: record.offset), isNew: true, at: time)
            }
            next = new.dropFirst(room).first?.offset ?? end
        }
        // What was read can be read again, so a little of it waits for the next write. More would make that write large.
        if limits.usesPages, backlog.changedPages.count > 2 { hasChanged = true }
    }

    private mutating func take(_ record: Record, for old: QueueEntry, isNew: Bool, at time: Moment)
    {
        var entry = old
        if entry.keyHash == QueueEntry.unknownKey { entry.keyHash = record.keyHash }
        if entry.deliveries == 0, entry.dueAt == 0, case let due = record.notBefore,
            due > time.wallClock
        {
            entry.dueAt = due
        }
        let isStored =
            isNew || entry.dueAt != old.dueAt
            || backlog.isOrderedByKey && entry.keyHash != old.keyHash
        if entry.worker == nil, entry.cachedBytes == 0,
            entry.dueAt <= time.wallClock + Self.cacheHorizon
        {
            backlog.set(entry, caching: record, isStored: isStored)
        } else if isNew || entry != old {
            backlog.set(entry, isStored: isStored)
        }
    }

    /// A read at `offset` has found that the partition has only the offsets from `start` up to `end`.
    mutating func fit(into start: Offset, _ end: Offset, readAt offset: Offset) {
        for entry in backlog.entries(to: start) where forget(entry) { missed &+= 1 }
        if start > next {
            missed &+= start - next
            (next, hasChanged) = (start, true)
        }
        // Only a read beyond the end proves a loss: records above `end` may have been written and read since.
        if offset > end {
            // An unclean election has cost records, whose offsets others will have.
            for entry in backlog.entries(from: end) { backlog.remove(entry.offset) }
            (next, hasChanged) = (min(next, end), true)
        }
    }

    /// Forgets a record that is not in the topic any more, unless a worker has it.
    @discardableResult
    private mutating func forget(_ entry: QueueEntry) -> Bool {
        guard entry.worker == nil else {
            var entry = entry
            if entry.keyHash == QueueEntry.unknownKey { entry.keyHash = QueueEntry.noKey }
            backlog.set(entry, isStored: false)
            return false
        }
        backlog.remove(entry.offset)
        hasChanged = true
        return true
    }

    /// Whether a limit keeps the group from reading new records.
    func isFull(_ limits: QueueLimits) -> Bool {
        backlog.count >= Self.guaranteedBacklog && !limits.mayGrow
            || backlog.count >= Self.backlogOverQuota && limits.isOverQuota
    }

    /// About the memory for the cache, and for the part of the backlog that `QueueLimits.hasRoom` does not limit.
    var recordBytes: Int { backlog.cachedBytes + 100 * min(backlog.count, Self.guaranteedBacklog) }

    /// Where to read unfinished records again and where to read new ones, so that about `maxBytes` are ready.
    func wantedReads(_ limits: QueueLimits, maxBytes: Int) -> (again: Offset?, ahead: Offset?) {
        let wantsMore = backlog.readyBytes < maxBytes
        let missing = backlog.firstMissing.flatMap {
            wantsMore || $0 < backlog.firstReady ?? .max ? $0 : nil
        }
        // A topic with few keys never has many records ready. It is searched further only for workers that get
        // nothing, or else a group that catches up would fill the broker's memory for no gain.
        let isSaturated = backlog.behindKeyCount >= Self.guaranteedBacklog && backlog.readyCount > 0
        return (missing, wantsMore && !isSaturated && !isFull(limits) ? next : nil)
    }

    // MARK: Workers

    /// The record that `hand` would give out.
    var nextRecord: Record? {
        backlog.heldCount < Self.maxHeld ? backlog.firstReady.flatMap(backlog.record) : nil
    }

    /// Locks `nextRecord`, which is at this offset, for a worker.
    ///
    /// - Returns: the delivery count.
    mutating func hand(
        _ offset: Offset, to worker: String, _ settings: QueueSettings, at time: Moment
    ) -> Int32 {
        guard var entry = backlog[offset] else { return 0 }
        entry.state = .held(
            by: worker, since: time.wallClock, until: time.now + settings.lockDuration)
        entry.cachedBytes = 0
        if entry.deliveries < .max { entry.deliveries += 1 }
        backlog.set(entry)
        (lastDelivery, hasChanged) = (time.now, true)
        return entry.deliveries
    }

    /// Carries out a verdict on all of these records, or on none.
    ///
    /// - Returns: false if the worker does not hold each of them.
    mutating func apply(
        _ verdict: Verdict, to offsets: Range<Offset>, by worker: String,
        _ settings: QueueSettings, at time: Moment
    ) -> Bool {
        var held: [(entry: QueueEntry, since: Int64)] = []
        for offset in offsets.lowerBound.rawValue..<offsets.upperBound.rawValue {
            guard let entry = backlog[Offset(offset)],
                case .held(worker, let since, let until) = entry.state, until > time.now
            else { return false }
            held.append((entry, since))
        }
        for (entry, since) in held {
            switch verdict {
            case .renew:
                var entry = entry
                entry.state = .held(
                    by: worker, since: since, until: time.now + settings.lockDuration)
                backlog.set(entry, isStored: false)
            case .accept:
                backlog.remove(entry.offset)
                hasChanged = true
            case .release(let delay, let reason):
                release(entry, after: delay, reason, settings, at: time)
            case .reject(let reason):
                giveUp(entry, "rejected", reason)
            }
        }
        return true
    }

    /// Takes back all records of a worker that leaves.
    mutating func releaseAll(of worker: String, _ settings: QueueSettings, at time: Moment) {
        for entry in backlog.held where entry.worker == worker {
            release(entry, after: nil, "its worker left", settings, at: time)
        }
    }

    /// Takes back the records whose locks have run out, and ends delays.
    mutating func advance(to time: Moment, _ settings: QueueSettings) {
        while let lock = backlog.firstLock, lock.end <= time.now, let entry = backlog[lock.offset] {
            release(entry, after: nil, "its lock ran out", settings, at: time)
        }
        // A million records may be due in the same millisecond; the next steps take the rest.
        backlog.endDelays(wallClock: time.wallClock, limit: 2 * Acquisition.limits.records)
    }

    private mutating func release(
        _ entry: QueueEntry, after delay: Duration?, _ reason: String, _ settings: QueueSettings,
        at time: Moment
    ) {
        guard entry.deliveries < settings.maxDeliveries else {
            return giveUp(entry, "not done after \(entry.deliveries) deliveries", reason)
        }
        let pause = delay ?? settings.backoff(after: entry.deliveries)
        var entry = entry
        entry.state = .available
        entry.dueAt = pause > .zero ? time.wallClock + pause.milliseconds : 0
        backlog.set(entry)
        hasChanged = true
    }

    private mutating func giveUp(_ entry: QueueEntry, _ why: String, _ reason: String) {
        let short = String(String.UnicodeScalarView(reason.unicodeScalars.prefix(200)))
        var entry = entry
        entry.state = .dead(reason: short.isEmpty ? why : "\(why): \(short)", isBeingWritten: false)
        backlog.set(entry)
        givenUp &+= 1
        hasChanged = true
    }

    /// Has a record that is done delivered again.
    ///
    /// - Returns: false if that can't be yet: there is no room, or it is still on its way to the dead-letter topic.
    mutating func redeliver(_ offset: Offset, _ limits: QueueLimits) -> Bool {
        // A record that has not been read yet is going to be delivered anyway.
        guard offset < next else { return true }
        if let entry = backlog[offset] { return entry.isAvailable || entry.worker != nil }
        // More than are read ahead, so that there is room for these behind a long backlog.
        guard limits.mayGrow || backlog.count < 2 * Self.maxInlineEntries, !limits.isOverQuota
        else { return false }
        backlog.set(QueueEntry(offset: offset))
        hasChanged = true
        return true
    }

    // MARK: Dead letters

    /// Passes the cached dead records to `write`, or drops all dead records if the group has no dead-letter topic.
    ///
    /// - Returns: the offset of a dead record that has to be read first.
    mutating func beginDeadLetters(
        _ settings: QueueSettings, write: (Record, _ deliveries: Int32, _ reason: String) -> Void
    ) -> Offset? {
        while var entry = backlog.firstDead, case .dead(let reason, _) = entry.state {
            guard !settings.deadLetterTopic.isEmpty else {
                backlog.remove(entry.offset)
                hasChanged = true
                continue
            }
            guard backlog.deadLettersInFlight < Self.maxDeadLetters else { return nil }
            guard let record = backlog.record(at: entry.offset) else { return entry.offset }
            entry.state = .dead(reason: reason, isBeingWritten: true)
            backlog.set(entry, isStored: false)
            write(record, entry.deliveries, reason)
        }
        if backlog.deadCount == 0 { deadLetterFailure = nil }
        return nil
    }

    mutating func endDeadLetter(at offset: Offset, isWritten: Bool) {
        // The group may have been deleted, and created again.
        guard var entry = backlog[offset], case .dead(let reason, true) = entry.state else {
            return
        }
        if isWritten {
            backlog.remove(offset)
            (deadLetterFailure, hasChanged) = (nil, true)
        } else {
            entry.state = .dead(reason: reason, isBeingWritten: false)
            backlog.set(entry, isStored: false)
        }
    }
}
