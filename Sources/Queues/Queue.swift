internal import Coordination
package import Essentials
internal import Records

/// One share group: what it has done with each partition, and the workers that wait for records.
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

    /// What each step has to know of all partitions, also of those that it does not change.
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
    /// In all partitions.
    private(set) var unfinishedCount = 0
    private var recordBytes = 0
    package private(set) var partitions: [TopicPartition: QueuePartition] = [:]
    /// The longest waiting first.
    var waiting: [Waiting] = []
    /// The partitions of which something has to be written down.
    var changed: Set<TopicPartition> = []
    private var summaries: [TopicPartition: Summary] = [:]
    /// The partitions that have changed since `settle`.
    private var unsettled: Set<TopicPartition> = []
    /// The partitions of which records were read since `settle`.
    private var justRead: Set<TopicPartition> = []
    private var reading: Set<Reading> = []
    private var readFailures: [Reading: RepeatedFailure] = [:]
    /// When it is next checked whether retention has deleted the backlog of a full partition.
    private var probeAt = MonotonicTime.zero
    /// Where the workers want to begin who last asked for a partition that is new to the group.
    private var workersStartAtEnd = false
    /// So that no partition is always looked into first.
    private var turn = 0
    /// When the records in memory are dropped, unless a worker asks before.
    private var idleAt = MonotonicTime.distantFuture

    /// About the memory for a group, for one of its partitions, or for a pending read (X5).
    static let unitBytes = 2_048
    private static let idleTime = Duration.seconds(60)
    private static let probeInterval = Duration.seconds(10)
    /// A read that has not failed again for this long is no longer being tried.
    private static let failureLifetime = Duration.seconds(60)

    init(name: String) {
        self.name = name
    }

    var footprint: Int { (1 + partitions.count + reading.count) * Self.unitBytes + recordBytes }

    /// Those that hold records or wait for some.
    package var workers: [String] {
        let holding = partitions.values.flatMap { $0.backlog.held.compactMap(\.worker) }
        return Set(holding + waiting.map(\.request.worker)).sorted()
    }

    /// Why the group does not make progress, in the order of the partitions.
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

    /// How much of a partition is read at a time, so that all of them together keep some tens of megabytes at most.
    ///
    /// Reads shrink as the owner's quota fills, so that caches make way and the group still makes progress. The
    /// threshold is well above one principal's default part, so that one principal does not slow down the others.
    private func readBytes(_ limits: QueueLimits) -> Int {
        let usual = min(256 << 10, (8 << 20) / max(1, partitions.count))
        return max(1 << 10, limits.isOverQuota ? 0 : limits.fill >= 0.8 ? usual / 16 : usual)
    }

    // MARK: Changes

    /// Begins a partition that is new to the group at this offset.
    mutating func begin(_ id: TopicPartition, at next: Offset) {
        guard partitions[id] == nil else { return }
        add(QueuePartition(next: next, hasChanged: true), for: id)
    }

    mutating func add(_ partition: QueuePartition, for id: TopicPartition) {
        partitions[id] = partition
        change(id) { [settings] in $0.backlog.order(byKey: settings.isOrderedByKey) }
    }

    /// Forgets a partition.
    ///
    /// - Returns: the tombstones of its keys. The header's must be written first: a header without its pages would say
    ///   that their records are done.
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

    /// - Returns: `nil` if the group has nothing to do with the partition.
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
        // A dead record may wait for this read, whatever its outcome, also while no worker asks.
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
            // The read may have begun long before the quota filled.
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

    // MARK: The end of a step

    /// Takes back what is overdue, hands out what can be, and asks for what has to be read.
    ///
    /// - Returns: when it has to be called again, unless something happens before.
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
        // The search for a ready record goes on between the calls of workers that poll without waiting.
        if idleAt != .distantFuture {
            for id in justRead.sorted() where partitions[id] != nil { readOn(id, limits, &output) }
        }
        (unsettled, justRead) = ([], [])
        var next = waiting.reduce(idleAt) { min($0, $1.until) }
        for summary in summaries.values {
            next = min(next, summary.lockEnd)
            guard !waiting.isEmpty, summary.dueTime != .max else { continue }
            // The wall clock may step, so it is looked at again within a second.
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
        // Most workers want the same partitions, which are then looked into once when they have nothing.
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
