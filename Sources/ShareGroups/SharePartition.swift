import Coordination
package import Essentials
import Records

/// A share-partition: the delivery state of one share group in one partition (KIP-932).
///
/// Every record below `next` is finished unless it is in `backlog`. An *available* record becomes *acquired* by a
/// consumer, and from there:
///
/// - finished, when it is accepted;
/// - *available* again, when it is released or its lock expires;
/// - *dead*, when it is rejected or reaches the delivery limit, and finished once it is in the dead-letter topic.
package struct SharePartition: Sendable {
    /// The first offset that has not been read.
    package internal(set) var next: Offset
    /// The number of records that were rejected or reached the delivery limit.
    package internal(set) var discarded: Int64 = 0
    /// The number of offsets deleted from the topic before they were finished.
    package internal(set) var expired: Int64 = 0
    var backlog = Backlog()
    var layout = Layout()
    /// Whether there are changes to persist.
    var hasChanged = false
    var lastDelivery = MonotonicTime.zero
    var deadLetterFailure: RepeatedFailure?

    /// The maximum number of acquired records.
    package static let maxAcquired = 10_000
    /// With this many unfinished records, reading continues only if `ShareGroupLimits.mayGrow`.
    package static let guaranteedBacklog = 9_000
    /// The maximum number of entries that reads add to a partition without pages.
    ///
    /// Redelivery may double it, which is the most that releases below metadata level 7 load.
    static let maxInlineEntries = 10_000
    /// With this many unfinished records, reading stops while the group's owner is over quota.
    private static let maxBacklogOverQuota = 100
    /// The maximum number of dead letters in flight.
    private static let maxDeadLetters = 1_000
    /// A delayed record is cached if it is due within this many milliseconds.
    private static let cacheHorizon: Int64 = 10_000

    // MARK: Reads

    /// Adds the records that `read` returned, which cover the offsets up to `end`, exclusive.
    mutating func addFetched(
        _ records: [Record], of read: ShareGroupRead, to end: Offset, _ limits: ShareGroupLimits,
        at time: CoordinatorTime
    ) {
        backlog.evict(beyond: 4 * read.maxBytes)
        var rest = records[...]
        for entry in backlog.entries(from: read.offset, to: end) {
            rest = rest.drop { $0.offset < entry.offset }
            if let record = rest.first, record.offset == entry.offset {
                addFetched(record, for: entry, isNew: false, at: time)
            } else {
                // Removed by compaction.
                dropDeleted(entry)
            }
        }
        if read.offset <= next, next < end {
            let new = rest.drop { $0.offset < next }
            let capacity = limits.usesPages ? .max : max(0, Self.maxInlineEntries - backlog.count)
            for record in new.prefix(capacity) {
                addFetched(record, for: BacklogEntry(offset: record.offset), isNew: true, at: time)
            }
            next = new.dropFirst(capacity).first?.offset ?? end
        }
        // Records can be reread, so a few pages may wait for the next write. More would make that write large.
        if limits.usesPages, backlog.changedPages.count > 2 { hasChanged = true }
    }

    private mutating func addFetched(
        _ record: Record, for old: BacklogEntry, isNew: Bool, at time: CoordinatorTime
    ) {
        var entry = old
        if entry.keyHash == BacklogEntry.unknownKey { entry.keyHash = record.keyHash }
        if entry.deliveryCount == 0, entry.dueAt == 0, case let due = record.notBefore,
            due > time.wallClock
        {
            entry.dueAt = due
        }
        let isStored =
            isNew || entry.dueAt != old.dueAt
            || backlog.isOrderedByKey && entry.keyHash != old.keyHash
        if entry.consumer == nil, entry.cachedBytes == 0,
            entry.dueAt <= time.wallClock + Self.cacheHorizon
        {
            backlog.set(entry, caching: record, isStored: isStored)
        } else if isNew || entry != old {
            backlog.set(entry, isStored: isStored)
        }
    }

    /// Adjusts to the log bounds `start..<end`, as reported by a read at `offset`.
    mutating func clamp(into start: Offset, _ end: Offset, readAt offset: Offset) {
        for entry in backlog.entries(to: start) where dropDeleted(entry) { expired &+= 1 }
        if start > next {
            expired &+= start - next
            (next, hasChanged) = (start, true)
        }
        // Only a read beyond the end proves a loss: records above `end` may have been written and read since.
        if offset > end {
            // An unclean election lost records, and their offsets will be reused.
            for entry in backlog.entries(from: end) { backlog.remove(entry.offset) }
            (next, hasChanged) = (min(next, end), true)
        }
    }

    /// Drops a record that is no longer in the log, unless it is acquired.
    @discardableResult
    private mutating func dropDeleted(_ entry: BacklogEntry) -> Bool {
        guard entry.consumer == nil else {
            var entry = entry
            if entry.keyHash == BacklogEntry.unknownKey { entry.keyHash = BacklogEntry.noKey }
            backlog.set(entry, isStored: false)
            return false
        }
        backlog.remove(entry.offset)
        hasChanged = true
        return true
    }

    /// Whether a limit keeps the group from reading new records.
    func isFull(_ limits: ShareGroupLimits) -> Bool {
        backlog.count >= Self.guaranteedBacklog && !limits.mayGrow
            || backlog.count >= Self.maxBacklogOverQuota && limits.isOverQuota
    }

    /// The estimated memory of the cache and of the guaranteed backlog.
    var recordBytes: Int { backlog.cachedBytes + 100 * min(backlog.count, Self.guaranteedBacklog) }

    /// Returns the offsets at which to refetch unfinished records and to read new ones, to keep `maxBytes` ready.
    func neededReads(_ limits: ShareGroupLimits, maxBytes: Int) -> (
        refetch: Offset?, ahead: Offset?
    ) {
        let wantsMore = backlog.readyBytes < maxBytes
        let missing = backlog.firstOffsetToRefetch.flatMap {
            wantsMore || $0 < backlog.firstReady ?? .max ? $0 : nil
        }
        // A topic with few keys never has many ready records. Read ahead only when none is ready (SG3), or a group that
        // is catching up would fill the broker's memory for no gain.
        let isSaturated =
            backlog.blockedByKeyCount >= Self.guaranteedBacklog && backlog.readyCount > 0
        return (missing, wantsMore && !isSaturated && !isFull(limits) ? next : nil)
    }

    // MARK: Consumers

    /// The next record to deliver.
    var nextRecord: Record? {
        backlog.acquiredCount < Self.maxAcquired ? backlog.firstReady.flatMap(backlog.record) : nil
    }

    /// Locks `nextRecord`, which is at this offset, for a consumer, and returns the delivery count.
    mutating func acquire(
        _ offset: Offset, to consumer: String, _ settings: ShareGroupSettings,
        at time: CoordinatorTime
    ) -> Int32 {
        guard var entry = backlog[offset] else { return 0 }
        entry.state = .acquired(
            by: consumer, since: time.wallClock, until: time.now + settings.lockDuration)
        entry.cachedBytes = 0
        if entry.deliveryCount < .max { entry.deliveryCount += 1 }
        backlog.set(entry)
        (lastDelivery, hasChanged) = (time.now, true)
        return entry.deliveryCount
    }

    /// Acknowledges all of these records or none.
    ///
    /// - Returns: false unless the consumer holds an unexpired lock on each (SG1).
    mutating func acknowledge(
        _ type: AcknowledgeType, to offsets: Range<Offset>, by consumer: String,
        _ settings: ShareGroupSettings, at time: CoordinatorTime
    ) -> Bool {
        var held: [(entry: BacklogEntry, since: Int64)] = []
        for offset in offsets.lowerBound.rawValue..<offsets.upperBound.rawValue {
            guard let entry = backlog[Offset(offset)],
                case .acquired(consumer, let since, let until) = entry.state, until > time.now
            else { return false }
            held.append((entry, since))
        }
        for (entry, since) in held {
            switch type {
            case .renew:
                var entry = entry
                entry.state = .acquired(
                    by: consumer, since: since, until: time.now + settings.lockDuration)
                backlog.set(entry, isStored: false)
            case .accept:
                backlog.remove(entry.offset)
                hasChanged = true
            case .release(let delay, let reason):
                release(entry, after: delay, reason, settings, at: time)
            case .reject(let reason):
                discard(entry, "rejected", reason)
            }
        }
        return true
    }

    /// Releases all records of a leaving consumer.
    mutating func releaseAll(
        of consumer: String, _ settings: ShareGroupSettings, at time: CoordinatorTime
    ) {
        for entry in backlog.acquired where entry.consumer == consumer {
            release(entry, after: nil, "its consumer left", settings, at: time)
        }
    }

    /// Releases records with expired locks, and ends delays that are due.
    mutating func advance(to time: CoordinatorTime, _ settings: ShareGroupSettings) {
        while let lock = backlog.firstLock, lock.end <= time.now, let entry = backlog[lock.offset] {
            release(entry, after: nil, "its lock expired", settings, at: time)
        }
        // A million records may be due in the same millisecond; later steps handle the rest.
        backlog.endDelays(wallClock: time.wallClock, limit: 2 * AcquireRequest.limits.records)
    }

    private mutating func release(
        _ entry: BacklogEntry, after delay: Duration?, _ reason: String,
        _ settings: ShareGroupSettings,
        at time: CoordinatorTime
    ) {
        guard entry.deliveryCount < settings.maxDeliveries else {
            return discard(entry, "not done after \(entry.deliveryCount) deliveries", reason)
        }
        let pause = delay ?? settings.backoff(after: entry.deliveryCount)
        var entry = entry
        entry.state = .available
        entry.dueAt = pause > .zero ? time.wallClock + pause.milliseconds : 0
        backlog.set(entry)
        hasChanged = true
    }

    private mutating func discard(_ entry: BacklogEntry, _ cause: String, _ reason: String) {
        let short = String(String.UnicodeScalarView(reason.unicodeScalars.prefix(200)))
        var entry = entry
        entry.state = .dead(
            reason: short.isEmpty ? cause : "\(cause): \(short)", isBeingWritten: false)
        backlog.set(entry)
        discarded &+= 1
        hasChanged = true
    }

    /// Makes a finished record available again.
    ///
    /// - Returns: false if the backlog is full or the record is still being dead-lettered.
    mutating func redeliver(_ offset: Offset, _ limits: ShareGroupLimits) -> Bool {
        // A record that has not been read yet is going to be delivered anyway.
        guard offset < next else { return true }
        if let entry = backlog[offset] { return entry.isAvailable || entry.consumer != nil }
        // Allow more than the read-ahead limit, so that redelivery works behind a long backlog.
        guard limits.mayGrow || backlog.count < 2 * Self.maxInlineEntries, !limits.isOverQuota
        else { return false }
        backlog.set(BacklogEntry(offset: offset))
        hasChanged = true
        return true
    }

    // MARK: Dead letters

    /// Passes the cached dead records to `write`, or drops all dead records if the group has no dead-letter topic.
    ///
    /// - Returns: the offset of a dead record that has to be read first.
    mutating func startDeadLetters(
        _ settings: ShareGroupSettings,
        write: (Record, _ deliveries: Int32, _ reason: String) -> Void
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
            write(record, entry.deliveryCount, reason)
        }
        if backlog.deadCount == 0 { deadLetterFailure = nil }
        return nil
    }

    mutating func completeDeadLetter(at offset: Offset, isWritten: Bool) {
        // Expected race: the group may have been deleted and recreated.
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
