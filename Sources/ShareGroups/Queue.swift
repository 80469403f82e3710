import Coordination
package import Essentials
import Records

/// A share group: its share-partitions and its parked acquire requests.
package struct Queue: Sendable {
    struct Waiting: Sendable {
        var request: Acquisition
        var call: CallNumber
        var until: MonotonicTime
    }

    private struct Reading: Hashable, Sendable {
        var partition: TopicPartition
        var kind: QueueRead.Kind
    }

    /// Cached facts about a partition, so that steps need not visit unchanged partitions.
    private struct Summary: Sendable {
        var lockEnd: MonotonicTime
        var dueTime: Int64
        var hasReady: Bool
        var unfinishedCount: Int
        var recordBytes: Int

        init(_ partition: QueuePartition) {
            lockEnd = partition.backlog.firstLock?.end ?? .distantFuture
            dueTime = partition.backlog.firstDueTime ?? .max
            hasReady = partition.backlog.readyBytes > 0
            unfinishedCount = partition.backlog.count
            recordBytes = partition.recordBytes
        }
    }

    let name: String
    package internal(set) var settings = QueueSettings()
    /// Summed over all partitions.
    private(set) var unfinishedCount = 0
    private var recordBytes = 0
    package private(set) var partitions: [TopicPartition: QueuePartition] = [:]
    /// Oldest first.
    var waiting: [Waiting] = []
    /// The partitions with changes to persist.
    var changed: Set<TopicPartition> = []
    private var summaries: [TopicPartition: Summary] = [:]
    /// The partitions changed since the last `finishStep`.
    private var unsettled: Set<TopicPartition> = []
    /// The partitions with reads completed since the last `finishStep`.
    private var justRead: Set<TopicPartition> = []
    private var reading: Set<Reading> = []
    private var readFailures: [Reading: RepeatedFailure] = [:]
    /// When to check next whether retention has deleted the backlog of a full partition.
    private var probeAt = MonotonicTime.zero
    /// The start position requested by the last consumer that asked for a partition new to the group.
    private var workersStartAtEnd = false
    /// Rotates the partition that is served first.
    private var turn = 0
    /// When cached records are dropped, unless a consumer polls first.
    private var idleAt = MonotonicTime.distantFuture

    /// The estimated memory of a group, a share-partition or a pending read (X5).
    static let unitBytes = 2_048
    private static let idleTime = Duration.seconds(60)
    private static let probeInterval = Duration.seconds(10)
    /// A read that has not failed again for this long is considered abandoned.
    private static let failureLifetime = Duration.seconds(60)

    init(name: String) {
        self.name = name
    }

    var footprint: Int { (1 + partitions.count + reading.count) * Self.unitBytes + recordBytes }

    /// The consumers that hold or wait for records.
    package var workers: [String] {
        let holding = partitions.values.flatMap { $0.backlog.held.compactMap(\.worker) }
        return Set(holding + waiting.map(\.request.worker)).sorted()
    }

    /// Returns why the group is blocked, sorted by partition (SG5).
    func blockages(_ limits: QueueLimits, at time: Moment) -> [(TopicPartition, QueueBlockage)] {
        var reasons: [TopicPartition: String] = [:]
        for (read, failure) in readFailures
        where failure.latest >= failure.since + QueueBlockage.threshold
            && time.now < failure.latest + Self.failureLifetime
        {
            reasons[read.partition] = min(reasons[read.partition] ?? failure.reason, failure.reason)
        }
        return Set(partitions.keys).union(reasons.keys).sorted().flatMap { id in
            var found = partitions[id]?.blockages(limits, at: time) ?? []
            if let reason = reasons[id] { found.append(.readFailure(reason)) }
            return found.map { (id, $0) }
        }
    }

    /// Returns the read size per partition, chosen so that all partitions cache a few tens of megabytes at most.
    ///
    /// Reads shrink as the owner's quota fills, so the group keeps making progress with smaller caches. The threshold
    /// is well above the default per-principal limit, so one principal cannot slow down others.
    private func readBytes(_ limits: QueueLimits) -> Int {
        let usual = min(256 << 10, (8 << 20) / max(1, partitions.count))
        return max(1 << 10, limits.isOverQuota ? 0 : limits.fill >= 0.8 ? usual / 16 : usual)
    }

    // MARK: Changes

    /// Initializes a share-partition at this offset, unless it exists.
    mutating func begin(_ id: TopicPartition, at next: Offset) {
        guard partitions[id] == nil else { return }
        add(QueuePartition(next: next, hasChanged: true), for: id)
    }

    mutating func add(_ partition: QueuePartition, for id: TopicPartition) {
        partitions[id] = partition
        change(id) { [settings] in $0.backlog.order(byKey: settings.isOrderedByKey) }
    }

    /// Removes a share-partition.
    ///
    /// - Returns: its tombstones. SG4: write the header's first, since a header without its pages would mark their
    ///   records as finished.
    mutating func remove(_ id: TopicPartition) -> (header: StoredRecord, pages: [StoredRecord]) {
        let key = QueueRecord.Key(group: name, id: id)
        let slots = partitions.removeValue(forKey: id)?.layout.usedSlots ?? []
        let summary = summaries.removeValue(forKey: id)
        unfinishedCount -= summary?.unfinishedCount ?? 0
        recordBytes -= summary?.recordBytes ?? 0
        changed.remove(id)
        return (key.header(nil), slots.map { key.page($0, nil) })
    }

    mutating func takeRecords(usesPages: Bool) -> [StoredRecord] {
        var records: [StoredRecord] = []
        for id in changed.sorted() {
            let key = QueueRecord.Key(group: name, id: id)
            records += partitions[id]?.takeRecords(key, usesPages: usesPages) ?? []
        }
        changed = []
        return records
    }

    /// - Returns: `nil` if the group has no such share-partition.
    @discardableResult
    mutating func change<Result>(
        _ id: TopicPartition, _ body: (inout QueuePartition) -> Result
    ) -> Result? {
        guard let index = partitions.index(forKey: id) else { return nil }
        let result = body(&partitions.values[index])
        if partitions.values[index].hasChanged { changed.insert(id) }
        partitions.values[index].hasChanged = false
        let summary = Summary(partitions.values[index])
        let old = summaries.updateValue(summary, forKey: id)
        unfinishedCount += summary.unfinishedCount - (old?.unfinishedCount ?? 0)
        recordBytes += summary.recordBytes - (old?.recordBytes ?? 0)
        unsettled.insert(id)
        return result
    }

    mutating func changeAll(_ body: (inout QueuePartition) -> Void) {
        for id in Array(partitions.keys) { change(id, body) }
    }

    mutating func take(
        _ outcome: QueueRead.Outcome, of read: QueueRead, _ limits: QueueLimits, at time: Moment
    ) {
        let key = Reading(partition: read.partition, kind: read.kind)
        reading.remove(key)
        // A dead record may be waiting for this read, whatever its outcome, even while no consumer polls.
        if read.kind == .again { unsettled.insert(read.partition) }
        let earlier = readFailures.removeValue(forKey: key)
        switch outcome {
        case .nothing:
            break
        case .failed(let reason):
            let isRepeated = earlier.map { time.now < $0.latest + Self.failureLifetime } ?? false
            readFailures[key] = RepeatedFailure(
                reason, at: time.now, after: isRepeated ? earlier : nil)
        case .records(var records, var end):
            // The read may have started long before the quota filled.
            if limits.isOverQuota, records.count > 1, read.maxBytes > readBytes(limits) {
                (records, end) = ([records[0]], records[1].offset)
            }
            change(read.partition) { $0.take(records, of: read, to: end, limits, at: time) }
            justRead.insert(read.partition)
        case .bounds(let start, let end) where partitions[read.partition] != nil:
            change(read.partition) { $0.fit(into: start, end, readAt: read.offset) }
        case .bounds(let start, let end):
            guard read.kind == .bounds else { return }
            begin(read.partition, at: settings.startsAtEnd ?? workersStartAtEnd ? end : start)
        }
    }

    // MARK: Finishing a step

    /// Expires locks, serves parked requests and starts the reads that are needed.
    ///
    /// - Returns: the deadline for the next call.
    mutating func settle(at time: Moment, _ limits: QueueLimits, _ output: inout QueueOutput)
        -> MonotonicTime
    {
        if waiting.isEmpty, time.now >= idleAt {
            idleAt = .distantFuture
            changeAll { $0.backlog.evict(beyond: 0) }
            readFailures = readFailures.filter { time.now < $1.latest + Self.failureLifetime }
        }
        for (id, summary) in summaries
        where summary.lockEnd <= time.now || summary.dueTime <= time.wallClock {
            unsettled.insert(id)
        }
        for id in unsettled.sorted() { advance(id, to: time, limits, &output) }
        if !waiting.isEmpty { serveWorkers(at: time, limits, &output) }
        // Keep searching for a ready record between the requests of consumers that poll without waiting.
        if idleAt != .distantFuture {
            for id in justRead.sorted() where partitions[id] != nil { readOn(id, limits, &output) }
        }
        (unsettled, justRead) = ([], [])
        var next = waiting.reduce(idleAt) { min($0, $1.until) }
        for summary in summaries.values {
            next = min(next, summary.lockEnd)
            guard !waiting.isEmpty, summary.dueTime != .max else { continue }
            // The wall clock may jump, so recheck within a second.
            let wait = min(1_000, max(0, summary.dueTime - max(0, time.wallClock)))
            next = min(next, time.now + .milliseconds(wait))
        }
        return next
    }

    private mutating func advance(
        _ id: TopicPartition, to time: Moment, _ limits: QueueLimits, _ output: inout QueueOutput
    ) {
        let (name, settings) = (name, settings)
        var missing: Offset?
        change(id) { partition in
            partition.advance(to: time, settings)
            missing = partition.beginDeadLetters(settings) { record, deliveries, reason in
                output.deadLetters.append(
                    DeadLetter(
                        group: name, partition: id, record: record, deliveries: deliveries,
                        reason: reason, topic: settings.deadLetterTopic))
            }
        }
        if let missing { read(id, .again, at: missing, limits, &output) }
    }

    private mutating func serveWorkers(
        at time: Moment, _ limits: QueueLimits, _ output: inout QueueOutput
    ) {
        idleAt = time.now + Self.idleTime
        // Most consumers request the same partitions, so check an empty set of them only once.
        var wanted: [[TopicPartition]] = []
        var empty: [TopicPartition]?
        var still: [Waiting] = []
        for worker in waiting {
            let partitions = worker.request.partitions
            if wanted.last != partitions {
                wanted.append(partitions)
                if partitions.contains(where: { self.partitions[$0] == nil }) {
                    workersStartAtEnd = worker.request.startsAtEnd
                }
            }
            let deliveries = empty == partitions ? [] : hand(to: worker.request, at: time)
            if deliveries.isEmpty { empty = partitions }
            if deliveries.isEmpty, worker.until > time.now {
                still.append(worker)
            } else {
                let acquired = Acquired(deliveries: deliveries, lockDuration: settings.lockDuration)
                output.answers.append((worker.call, .success(acquired)))
            }
        }
        waiting = still
        for id in wanted.joined() { readOn(id, limits, &output) }
        guard time.now >= probeAt else { return }
        probeAt = time.now + Self.probeInterval
        for id in wanted.joined() where partitions[id]?.isFull(limits) == true {
            read(id, .bounds, at: 0, limits, &output)
        }
    }

    private mutating func readOn(
        _ id: TopicPartition, _ limits: QueueLimits, _ output: inout QueueOutput
    ) {
        guard let (again, ahead) = partitions[id]?.wantedReads(limits, maxBytes: readBytes(limits))
        else {
            if !limits.isOverQuota { read(id, .bounds, at: 0, limits, &output) }
            return
        }
        if let again { read(id, .again, at: again, limits, &output) }
        if let ahead { read(id, .ahead, at: ahead, limits, &output) }
    }

    private mutating func hand(to request: Acquisition, at time: Moment) -> [Acquired.Delivery] {
        var deliveries: [Acquired.Delivery] = []
        var bytes = 0
        let limit = min(max(1, request.maxRecords), Acquisition.limits.records)
        let settings = settings
        turn = (turn + 1) % max(1, request.partitions.count)
        for id in request.partitions.dropFirst(turn) + request.partitions.prefix(turn)
        where summaries[id]?.hasReady == true {
            change(id) { partition in
                while deliveries.count < limit, let record = partition.nextRecord {
                    bytes += record.size
                    guard deliveries.isEmpty || bytes <= Acquisition.limits.bytes else { return }
                    let count = partition.hand(
                        record.offset, to: request.worker, settings, at: time)
                    deliveries.append(
                        Acquired.Delivery(partition: id, record: record, count: count))
                }
            }
            guard deliveries.count < limit, bytes <= Acquisition.limits.bytes else { break }
        }
        return deliveries
    }

    private mutating func read(
        _ id: TopicPartition, _ kind: QueueRead.Kind, at offset: Offset, _ limits: QueueLimits,
        _ output: inout QueueOutput
    ) {
        guard reading.insert(Reading(partition: id, kind: kind)).inserted else { return }
        output.reads.append(
            QueueRead(
                group: name, partition: id, kind: kind, offset: offset, maxBytes: readBytes(limits))
        )
    }
}
