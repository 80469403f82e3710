import Coordination
package import Essentials
import Records

/// A share group: its share-partitions and its parked acquire requests.
///
/// A share-partition is stored as a header record and *pages*, further records that hold its per-offset state.
package struct ShareGroup: Sendable {
    struct ParkedRequest: Sendable {
        var request: AcquireRequest
        var call: PendingRequestID
        var until: MonotonicTime
    }

    private struct ReadKey: Hashable, Sendable {
        var partition: TopicPartition
        var kind: ShareGroupRead.Kind
    }

    /// Cached facts about a partition, so that steps need not visit unchanged partitions.
    private struct Summary: Sendable {
        var nextLockExpiry: MonotonicTime
        /// When the first delayed record becomes available, in Unix milliseconds.
        var dueTime: Int64
        var hasAvailableRecords: Bool
        var unfinishedCount: Int
        var recordBytes: Int

        init(_ partition: SharePartition) {
            nextLockExpiry = partition.backlog.firstLock?.end ?? .distantFuture
            dueTime = partition.backlog.firstDueTime ?? .max
            hasAvailableRecords = partition.backlog.readyBytes > 0
            unfinishedCount = partition.backlog.count
            recordBytes = partition.recordBytes
        }
    }

    let name: String
    package internal(set) var settings = ShareGroupSettings()
    /// Summed over all partitions.
    private(set) var unfinishedCount = 0
    private var recordBytes = 0
    package private(set) var partitions: [TopicPartition: SharePartition] = [:]
    /// Oldest first.
    var parkedRequests: [ParkedRequest] = []
    /// The partitions with changes to persist.
    var changedPartitions: Set<TopicPartition> = []
    private var summaries: [TopicPartition: Summary] = [:]
    /// The partitions changed since the last `finishStep`.
    private var partitionsToAdvance: Set<TopicPartition> = []
    /// The partitions with reads completed since the last `finishStep`.
    private var partitionsWithCompletedReads: Set<TopicPartition> = []
    /// The offset of each read in flight.
    private var pendingReads: [ReadKey: Offset] = [:]
    private var readFailures: [ReadKey: RepeatedFailure] = [:]
    /// When to check next whether retention has deleted the backlog of a full partition.
    private var nextBoundsCheck = MonotonicTime.zero
    /// The start position requested by the last consumer that asked for a partition new to the group.
    private var consumersStartAtEnd = false
    /// Rotates the partition that is served first.
    private var rotation = 0
    /// When cached records are dropped, unless a consumer polls first.
    private var cacheEvictionTime = MonotonicTime.distantFuture

    /// The estimated memory of a group, a share-partition or a pending read (X5).
    static let bytesPerGroupOrPartition = 2_048
    private static let cacheIdleTimeout = Duration.seconds(60)
    private static let boundsCheckInterval = Duration.seconds(10)
    /// A read that has not failed again for this long is considered abandoned.
    private static let failureLifetime = Duration.seconds(60)

    init(name: String) {
        self.name = name
    }

    var footprint: Int {
        (1 + partitions.count + pendingReads.count) * Self.bytesPerGroupOrPartition + recordBytes
    }

    /// The consumers that hold or wait for records.
    package var consumers: [String] {
        let holding = partitions.values.flatMap { $0.backlog.acquired.compactMap(\.consumer) }
        return Set(holding + parkedRequests.map(\.request.consumer)).sorted()
    }

    /// - Throws: `NON_EMPTY_GROUP` if the group has consumers.
    func checkEmpty() throws(Failure) {
        guard consumers.isEmpty else {
            throw Failure(
                .nonEmptyGroup, "group '\(name)' has \(consumers.count) consumers; stop them first")
        }
    }

    /// Returns why the group is blocked, sorted by partition (SG5).
    func blockages(_ limits: ShareGroupLimits, at time: CoordinatorTime) -> [(
        TopicPartition, ShareGroupBlockage
    )] {
        var reasons: [TopicPartition: String] = [:]
        for (read, failure) in readFailures
        where failure.latest >= failure.since + ShareGroupBlockage.threshold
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
    private func maxReadBytes(_ limits: ShareGroupLimits) -> Int {
        let usual = min(256 << 10, (8 << 20) / max(1, partitions.count))
        return max(1 << 10, limits.isOverQuota ? 0 : limits.utilization >= 0.8 ? usual / 16 : usual)
    }

    // MARK: Changes

    /// Initializes a share-partition at this offset, unless it exists.
    mutating func initializePartition(_ id: TopicPartition, at next: Offset) {
        guard partitions[id] == nil else { return }
        add(SharePartition(next: next, hasChanged: true), for: id)
    }

    mutating func add(_ partition: SharePartition, for id: TopicPartition) {
        partitions[id] = partition
        updatePartition(id) { [settings] in $0.backlog.order(byKey: settings.isOrderedByKey) }
    }

    /// Removes a share-partition.
    ///
    /// - Returns: its tombstones. SG4: write the header's first, since a header without its pages would mark their
    ///   records as finished.
    mutating func remove(_ id: TopicPartition) -> (header: StoredRecord, pages: [StoredRecord]) {
        let key = ShareGroupRecord.Key(group: name, id: id)
        let slots = partitions.removeValue(forKey: id)?.layout.usedSlots ?? []
        let summary = summaries.removeValue(forKey: id)
        unfinishedCount -= summary?.unfinishedCount ?? 0
        recordBytes -= summary?.recordBytes ?? 0
        changedPartitions.remove(id)
        // A read that waits at the end of the log must not delay a successor that starts earlier.
        pendingReads[ReadKey(partition: id, kind: .ahead)] = nil
        return (key.header(nil), slots.map { key.page($0, nil) })
    }

    /// Replaces a share-partition with one that starts at `offset`.
    ///
    /// - Returns: the records to write before those of `takeRecords`. SG4: the first rewinds the stored partition to
    ///   its start offset, so that no record is skipped if the coordinator fails while the pages are being removed.
    mutating func restart(_ id: TopicPartition, at offset: Offset) -> [StoredRecord] {
        defer { initializePartition(id, at: offset) }
        guard let start = partitions[id]?.start else { return [] }
        var rewound = SharePartition(next: start)
        return rewound.takeRecords(ShareGroupRecord.Key(group: name, id: id), usesPages: false)
            + remove(id).pages
    }

    mutating func takeRecords(usesPages: Bool) -> [StoredRecord] {
        var records: [StoredRecord] = []
        for id in changedPartitions.sorted() {
            let key = ShareGroupRecord.Key(group: name, id: id)
            records += partitions[id]?.takeRecords(key, usesPages: usesPages) ?? []
        }
        changedPartitions = []
        return records
    }

    /// - Returns: `nil` if the group has no such share-partition.
    @discardableResult
    mutating func updatePartition<Result>(
        _ id: TopicPartition, _ body: (inout SharePartition) -> Result
    ) -> Result? {
        guard let index = partitions.index(forKey: id) else { return nil }
        let result = body(&partitions.values[index])
        if partitions.values[index].hasChanged { changedPartitions.insert(id) }
        partitions.values[index].hasChanged = false
        let summary = Summary(partitions.values[index])
        let old = summaries.updateValue(summary, forKey: id)
        unfinishedCount += summary.unfinishedCount - (old?.unfinishedCount ?? 0)
        recordBytes += summary.recordBytes - (old?.recordBytes ?? 0)
        partitionsToAdvance.insert(id)
        return result
    }

    mutating func updateAllPartitions(_ body: (inout SharePartition) -> Void) {
        for id in Array(partitions.keys) { updatePartition(id, body) }
    }

    mutating func completeRead(
        _ outcome: ShareGroupRead.Outcome, of read: ShareGroupRead, _ limits: ShareGroupLimits,
        at time: CoordinatorTime
    ) {
        let key = ReadKey(partition: read.partition, kind: read.kind)
        // Expected race: the partition was restarted, and a read at its new offset is in flight.
        if pendingReads[key] == read.offset { pendingReads[key] = nil }
        // A dead record may be waiting for this read, whatever its outcome, even while no consumer polls.
        if read.kind == .refetch { partitionsToAdvance.insert(read.partition) }
        let earlier = readFailures.removeValue(forKey: key)
        switch outcome {
        case .timedOut:
            break
        case .failed(let reason):
            let isRepeated = earlier.map { time.now < $0.latest + Self.failureLifetime } ?? false
            readFailures[key] = RepeatedFailure(
                reason, at: time.now, after: isRepeated ? earlier : nil)
        case .records(var records, var end):
            // The read may have started long before the quota filled.
            if limits.isOverQuota, records.count > 1, read.maxBytes > maxReadBytes(limits) {
                (records, end) = ([records[0]], records[1].offset)
            }
            updatePartition(read.partition) {
                $0.addFetched(records, of: read, to: end, limits, at: time)
            }
            partitionsWithCompletedReads.insert(read.partition)
        case .bounds(let start, let end) where partitions[read.partition] != nil:
            updatePartition(read.partition) { $0.clamp(into: start, end, readAt: read.offset) }
        case .bounds(let start, let end):
            guard read.kind == .bounds else { return }
            initializePartition(
                read.partition, at: settings.startsAtEnd ?? consumersStartAtEnd ? end : start)
        }
    }

    // MARK: Finishing a step

    /// Expires locks, serves parked requests and starts the reads that are needed.
    ///
    /// - Returns: the deadline for the next call.
    mutating func finishStep(
        at time: CoordinatorTime, _ limits: ShareGroupLimits, _ output: inout ShareGroupOutput
    )
        -> MonotonicTime
    {
        if parkedRequests.isEmpty, time.now >= cacheEvictionTime {
            cacheEvictionTime = .distantFuture
            updateAllPartitions { $0.backlog.evict(beyond: 0) }
            readFailures = readFailures.filter { time.now < $1.latest + Self.failureLifetime }
        }
        for (id, summary) in summaries
        where summary.nextLockExpiry <= time.now || summary.dueTime <= time.wallClock {
            partitionsToAdvance.insert(id)
        }
        for id in partitionsToAdvance.sorted() { advance(id, to: time, limits, &output) }
        if !parkedRequests.isEmpty { serveParkedRequests(at: time, limits, &output) }
        // Keep searching for a ready record between the requests of consumers that poll without waiting.
        if cacheEvictionTime != .distantFuture {
            for id in partitionsWithCompletedReads.sorted() where partitions[id] != nil {
                startReads(id, limits, &output)
            }
        }
        (partitionsToAdvance, partitionsWithCompletedReads) = ([], [])
        var next = parkedRequests.reduce(cacheEvictionTime) { min($0, $1.until) }
        for summary in summaries.values {
            next = min(next, summary.nextLockExpiry)
            guard !parkedRequests.isEmpty, summary.dueTime != .max else { continue }
            // The wall clock may jump, so recheck within a second.
            let wait = min(1_000, max(0, summary.dueTime - max(0, time.wallClock)))
            next = min(next, time.now + .milliseconds(wait))
        }
        return next
    }

    private mutating func advance(
        _ id: TopicPartition, to time: CoordinatorTime, _ limits: ShareGroupLimits,
        _ output: inout ShareGroupOutput
    ) {
        let (name, settings) = (name, settings)
        var missing: Offset?
        updatePartition(id) { partition in
            partition.advance(to: time, settings)
            missing = partition.startDeadLetters(settings) { record, deliveries, reason in
                output.deadLetters.append(
                    DeadLetter(
                        group: name, partition: id, record: record, deliveries: deliveries,
                        reason: reason, topic: settings.deadLetterTopic))
            }
        }
        if let missing { read(id, .refetch, at: missing, limits, &output) }
    }

    private mutating func serveParkedRequests(
        at time: CoordinatorTime, _ limits: ShareGroupLimits, _ output: inout ShareGroupOutput
    ) {
        cacheEvictionTime = time.now + Self.cacheIdleTimeout
        // Most consumers request the same partitions, so check an empty set of them only once.
        var requested: [[TopicPartition]] = []
        var empty: [TopicPartition]?
        var remaining: [ParkedRequest] = []
        for parked in parkedRequests {
            let partitions = parked.request.partitions
            if requested.last != partitions {
                requested.append(partitions)
                if partitions.contains(where: { self.partitions[$0] == nil }) {
                    consumersStartAtEnd = parked.request.startsAtEnd
                }
            }
            let deliveries = empty == partitions ? [] : acquire(for: parked.request, at: time)
            if deliveries.isEmpty { empty = partitions }
            if deliveries.isEmpty, parked.until > time.now {
                remaining.append(parked)
            } else {
                let acquired = AcquireResponse(
                    deliveries: deliveries, lockDuration: settings.lockDuration)
                output.responses.append((parked.call, .success(acquired)))
            }
        }
        parkedRequests = remaining
        for id in requested.joined() { startReads(id, limits, &output) }
        guard time.now >= nextBoundsCheck else { return }
        nextBoundsCheck = time.now + Self.boundsCheckInterval
        for id in requested.joined() where partitions[id]?.isFull(limits) == true {
            read(id, .bounds, at: 0, limits, &output)
        }
    }

    private mutating func startReads(
        _ id: TopicPartition, _ limits: ShareGroupLimits, _ output: inout ShareGroupOutput
    ) {
        guard
            let (refetch, ahead) = partitions[id]?.neededReads(
                limits, maxBytes: maxReadBytes(limits))
        else {
            if !limits.isOverQuota { read(id, .bounds, at: 0, limits, &output) }
            return
        }
        if let refetch { read(id, .refetch, at: refetch, limits, &output) }
        if let ahead { read(id, .ahead, at: ahead, limits, &output) }
    }

    private mutating func acquire(for request: AcquireRequest, at time: CoordinatorTime)
        -> [AcquireResponse.Delivery]
    {
        var deliveries: [AcquireResponse.Delivery] = []
        var bytes = 0
        let limit = min(max(1, request.maxRecords), AcquireRequest.limits.records)
        let settings = settings
        rotation = (rotation + 1) % max(1, request.partitions.count)
        for id in request.partitions.dropFirst(rotation) + request.partitions.prefix(rotation)
        where summaries[id]?.hasAvailableRecords == true {
            updatePartition(id) { partition in
                while deliveries.count < limit, let record = partition.nextRecord {
                    bytes += record.size
                    guard deliveries.isEmpty || bytes <= AcquireRequest.limits.bytes else { return }
                    let count = partition.acquire(
                        record.offset, to: request.consumer, settings, at: time)
                    deliveries.append(
                        AcquireResponse.Delivery(partition: id, record: record, count: count))
                }
            }
            guard deliveries.count < limit, bytes <= AcquireRequest.limits.bytes else { break }
        }
        return deliveries
    }

    private mutating func read(
        _ id: TopicPartition, _ kind: ShareGroupRead.Kind, at offset: Offset,
        _ limits: ShareGroupLimits,
        _ output: inout ShareGroupOutput
    ) {
        let key = ReadKey(partition: id, kind: kind)
        guard pendingReads[key] == nil else { return }
        pendingReads[key] = offset
        output.reads.append(
            ShareGroupRead(
                group: name, partition: id, kind: kind, offset: offset,
                maxBytes: maxReadBytes(limits))
        )
    }
}
