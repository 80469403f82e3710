import DequeModule
import Essentials

/// A position in a partition: the next offset, and the leader epoch of the preceding record.
struct ReadPosition: Hashable, Sendable {
    var offset: Offset
    var epoch: LeaderEpoch?
}

/// Tracks the fetched, delivered and processed records of each partition.
///
/// Partitions are served round-robin. Each is keyed by its fetcher id, which changes on a seek or a reassignment, so
/// that the results of earlier work are ignored.
struct ConsumerProgress: Sendable {
    /// The API through which the application reads.
    enum Reader: Hashable, Sendable {
        /// A `for await` loop, with a unique id.
        case loop(Int)
        /// `Consumer.poll`.
        case poll
        /// `Consumer.forEach`, which reports its own progress.
        case handlers
    }

    struct DeliveredRecords: Sendable {
        var fetcherID: Int
        var records: ConsumedRecords
    }

    private struct Partition: Sendable {
        let name: TopicPartition
        var buffered: Deque<ConsumedRecords> = []
        /// The size of `buffered`, plus the records that handlers have taken but not finished.
        var bytes = 0
        /// The position of the next record to deliver; `nil` until the start is known.
        var delivered: ReadPosition?
        /// The lowest offset consumed since the partition was assigned; `nil` until the start is known.
        var start: Offset?
        /// The reader has processed all records before this position.
        var processed: ReadPosition?
        /// The position that the application has committed explicitly.
        var markedProcessed: ReadPosition?
        var highWatermark: Offset?
        /// The number of batches, or for handlers records, that are being processed.
        var inProgress = 0
        /// Whether delivery has stopped.
        var isRevoked = false
        var isQueued = false

        /// The later of `processed` and `markedProcessed`.
        var commitPosition: ReadPosition? {
            guard let markedProcessed, let processed, markedProcessed.offset > processed.offset
            else {
                return processed
            }
            return markedProcessed
        }
    }

    /// Whether records count as processed only at the reader's next request, as in a group.
    let marksProcessedOnNextRead: Bool
    private let prefetchBytes: Int
    private let bufferBytes: Int

    private var partitions: [Int: Partition] = [:]
    private var fetcherIDs: [TopicPartition: Int] = [:]
    /// The paused partitions, which may not have a fetcher yet.
    private var paused: Set<TopicPartition> = []
    private var readyQueue: Deque<Int> = []
    private var bytes = 0
    /// The records that were delivered to `currentReader` and may still be in progress.
    private var outstanding: [DeliveredRecords] = []
    private var currentReader: Reader?
    private var waitingForSpace: Set<Int> = []
    /// Whether the event loop needs to be notified.
    private var hasChanges = false

    init(_ configuration: ConsumerConfiguration, marksProcessedOnNextRead: Bool) {
        self.marksProcessedOnNextRead = marksProcessedOnNextRead
        prefetchBytes = configuration.prefetchBytes
        bufferBytes = configuration.bufferBytes
    }

    // MARK: Partitions

    /// Adds a partition, replacing its previous state.
    mutating func add(_ fetcherID: Int, _ name: TopicPartition) {
        var partition = Partition(name: name)
        if let old = fetcherIDs[name] {
            partition.start = partitions[old]?.start
            remove(old)
        }
        fetcherIDs[name] = fetcherID
        partitions[fetcherID] = partition
    }

    /// Sets the partition's start position.
    mutating func started(_ fetcherID: Int, at position: ReadPosition) {
        partitions[fetcherID]?.delivered = position
        partitions[fetcherID]?.processed = position
        updateStart(fetcherID, position.offset)
    }

    /// Rewinds to `offset` after the log was truncated below the consumer's position.
    mutating func rewind(_ fetcherID: Int, to offset: Offset) {
        partitions[fetcherID]?.markedProcessed = nil
        updateStart(fetcherID, offset)
    }

    private mutating func updateStart(_ fetcherID: Int, _ offset: Offset) {
        let start = min(partitions[fetcherID]?.start ?? offset, offset)
        partitions[fetcherID]?.start = start
    }

    /// Returns the lowest offset consumed since the partition was assigned.
    func start(of name: TopicPartition) -> Offset? {
        fetcherIDs[name].flatMap { partitions[$0]?.start }
    }

    /// Stops delivering a partition, while records in progress can still be finished.
    mutating func revoke(_ name: TopicPartition) {
        guard let fetcherID = fetcherIDs[name], let partition = partitions[fetcherID] else {
            return
        }
        let dropped = partition.buffered.reduce(0) { $0 + $1.byteCount }
        partitions[fetcherID]?.isRevoked = true
        partitions[fetcherID]?.buffered = []
        free(dropped, of: fetcherID)
    }

    /// Removes a partition and ignores the outcome of its records in progress.
    mutating func remove(_ name: TopicPartition) {
        if let fetcherID = fetcherIDs.removeValue(forKey: name) { remove(fetcherID) }
        paused.remove(name)
    }

    private mutating func remove(_ fetcherID: Int) {
        guard let partition = partitions[fetcherID] else { return }
        free(partition.bytes, of: fetcherID)
        waitingForSpace.remove(fetcherID)
        if partition.inProgress == 0 {
            partitions[fetcherID] = nil
        } else {
            // Keep the entry until processing ends, so that the partition counts as busy.
            partitions[fetcherID]?.isRevoked = true
            partitions[fetcherID]?.buffered = []
        }
    }

    /// The partitions with records that are being processed.
    var busyPartitions: Set<TopicPartition> {
        Set(partitions.values.lazy.filter { $0.inProgress > 0 }.map(\.name))
    }

    var isBusy: Bool { partitions.values.contains { $0.inProgress > 0 } }

    mutating func setPaused(_ isPaused: Bool, _ name: TopicPartition) {
        if isPaused {
            paused.insert(name)
        } else if paused.remove(name) != nil, let fetcherID = fetcherIDs[name] {
            if waitingForSpace.contains(fetcherID) { hasChanges = true }
            markReady(fetcherID)
        }
    }

    func position(of name: TopicPartition) -> Offset? {
        fetcherIDs[name].flatMap { partitions[$0]?.delivered?.offset }
    }

    func lag(of name: TopicPartition) -> Int64? {
        guard let fetcherID = fetcherIDs[name], let partition = partitions[fetcherID],
            let delivered = partition.delivered, let end = partition.highWatermark
        else { return nil }
        // Clamp both offsets, because they come from the caller or a broker.
        return max(0, max(end, 0) - max(delivered.offset, 0))
    }

    var assignedPartitions: [TopicPartition] { fetcherIDs.keys.sorted() }

    /// Returns the processed positions of `names`, or of all partitions.
    func processedOffsets(of names: [TopicPartition]? = nil) -> [GroupOffset] {
        offsets(of: names ?? assignedPartitions) { $0.commitPosition }
    }

    /// Returns the delivered positions of those partitions in `names` that have delivered records.
    func deliveredOffsets(of names: [TopicPartition]) -> [GroupOffset] {
        offsets(of: names) { partition in
            guard let start = partition.start, let delivered = partition.delivered,
                delivered.offset > start
            else { return nil }
            return delivered
        }
    }

    private func offsets(
        of names: [TopicPartition], at position: (Partition) -> ReadPosition?
    ) -> [GroupOffset] {
        names.compactMap { name in
            guard let partition = fetcherIDs[name].flatMap({ partitions[$0] }),
                let position = position(partition)
            else { return nil }
            return GroupOffset(
                topic: name.topic, partition: name.partition, offset: position.offset.rawValue,
                leaderEpoch: position.epoch?.rawValue)
        }
    }

    // MARK: Fetchers

    mutating func add(_ records: ConsumedRecords, of fetcherID: Int) {
        guard partitions[fetcherID]?.isRevoked == false else { return }
        partitions[fetcherID]?.buffered.append(records)
        partitions[fetcherID]?.bytes += records.byteCount
        bytes += records.byteCount
        markReady(fetcherID)
    }

    mutating func updateHighWatermark(_ offset: Offset, of fetcherID: Int) {
        partitions[fetcherID]?.highWatermark = offset
    }

    /// Returns whether a fetcher may fetch, and otherwise registers it for `takeWaitingFetchers`.
    mutating func hasSpace(_ fetcherID: Int) -> Bool {
        guard let partition = partitions[fetcherID] else { return false }
        let hasSpace =
            partition.bytes < prefetchBytes && (partition.bytes == 0 || bytes < bufferBytes)
            && !paused.contains(partition.name)
        if !hasSpace { waitingForSpace.insert(fetcherID) }
        return hasSpace
    }

    /// Removes and returns the fetchers that were waiting for buffer space.
    mutating func takeWaitingFetchers() -> [Int] {
        let fetcherIDs = waitingForSpace.sorted()
        waitingForSpace = []
        return fetcherIDs
    }

    private mutating func free(_ count: Int, of fetcherID: Int) {
        let count = min(count, partitions[fetcherID]?.bytes ?? 0)
        partitions[fetcherID]?.bytes -= count
        bytes -= count
        if count > 0, !waitingForSpace.isEmpty { hasChanges = true }
    }

    /// Returns and clears `hasChanges`.
    mutating func takeChanges() -> Bool {
        let hadChanges = hasChanges
        hasChanges = false
        return hadChanges
    }

    // MARK: Reader

    /// Marks the outstanding records as processed, because `reader` is requesting more.
    ///
    /// Records that an earlier loop left unfinished are requeued instead.
    mutating func beginRead(for reader: Reader) {
        if currentReader == reader || currentReader == .poll {
            finishOutstanding()
        } else {
            requeueOutstanding()
        }
        currentReader = reader
    }

    /// Requeues the outstanding records of a reader that has ended.
    mutating func abandon(_ reader: Reader) {
        if currentReader == reader { requeueOutstanding() }
    }

    mutating func finishOutstanding() {
        let taken = outstanding
        outstanding = []
        for taken in taken { finish(taken.fetcherID, at: taken.records.end, count: 1) }
    }

    private mutating func requeueOutstanding() {
        let taken = outstanding
        outstanding = []
        for taken in taken.reversed() {
            finish(taken.fetcherID, at: nil, count: 1)
            if taken.records.startOffset < taken.records.nextOffset {
                requeue(taken.records, of: taken.fetcherID)
            }
        }
    }

    /// Marks records as processed up to an explicit commit, which may be inside a batch or a requeued one.
    mutating func finish(upTo offset: GroupOffset) {
        guard let fetcherID = fetcherIDs[offset.topicPartition],
            let commitPosition = partitions[fetcherID]?.commitPosition,
            commitPosition.offset.rawValue < offset.offset
        else { return }
        partitions[fetcherID]?.markedProcessed = ReadPosition(
            offset: Offset(offset.offset), epoch: offset.leaderEpoch.map { LeaderEpoch($0) })
        for index in outstanding.indices where outstanding[index].fetcherID == fetcherID {
            outstanding[index].records = outstanding[index].records.from(Offset(offset.offset))
        }
    }

    /// Takes the next records of the next ready partition.
    mutating func take(for reader: Reader) -> DeliveredRecords? {
        while let fetcherID = readyQueue.popFirst() {
            partitions[fetcherID]?.isQueued = false
            guard isReadable(fetcherID), let records = partitions[fetcherID]?.buffered.popFirst()
            else { continue }
            markReady(fetcherID)
            let taken = DeliveredRecords(fetcherID: fetcherID, records: records)
            guard reader != .handlers else { return taken }
            free(records.byteCount, of: fetcherID)
            partitions[fetcherID]?.delivered = records.end
            if marksProcessedOnNextRead {
                partitions[fetcherID]?.inProgress += 1
                outstanding.append(taken)
            } else {
                partitions[fetcherID]?.processed = records.end
            }
            return taken
        }
        return nil
    }

    /// Requeues records that were taken for a reader that has been cancelled.
    mutating func undo(_ taken: DeliveredRecords, for reader: Reader) {
        if reader != .handlers, marksProcessedOnNextRead {
            outstanding.removeLast()
            finish(taken.fetcherID, at: nil, count: 1)
        }
        requeue(taken.records, of: taken.fetcherID, isCounted: reader == .handlers)
    }

    /// Requeues the part of the last delivery from `offset` on.
    mutating func truncateLast(_ taken: DeliveredRecords, at offset: Offset) {
        if let last = outstanding.indices.last {
            outstanding[last].records = taken.records.upTo(offset)
        }
        requeue(taken.records.from(offset), of: taken.fetcherID)
    }

    /// Puts records back at the front of their partition's queue.
    ///
    /// - Parameter isCounted: Whether their size is still included in the partition's `bytes`.
    mutating func requeue(_ records: ConsumedRecords, of fetcherID: Int, isCounted: Bool = false) {
        guard partitions[fetcherID]?.isRevoked == false else {
            if isCounted { free(records.byteCount, of: fetcherID) }
            return
        }
        partitions[fetcherID]?.buffered.prepend(records)
        partitions[fetcherID]?.delivered = records.startPosition
        if !isCounted {
            partitions[fetcherID]?.bytes += records.byteCount
            bytes += records.byteCount
        }
        markReady(fetcherID)
    }

    func isDeliverable(_ fetcherID: Int) -> Bool { partitions[fetcherID]?.isRevoked == false }

    mutating func beginProcessing(_ fetcherID: Int) { partitions[fetcherID]?.inProgress += 1 }

    /// Ends the processing of `count` batches or records.
    ///
    /// - Parameters:
    ///   - position: The partition's new processed position, if it has changed.
    ///   - bytes: The size of the batches that handlers have released.
    mutating func finish(_ fetcherID: Int, at position: ReadPosition?, count: Int, bytes: Int = 0) {
        guard let partition = partitions[fetcherID] else { return }
        let inProgress = partition.inProgress - count
        partitions[fetcherID]?.inProgress = inProgress
        if let position {
            partitions[fetcherID]?.processed = position
            if currentReader == .handlers { partitions[fetcherID]?.delivered = position }
        }
        free(bytes, of: fetcherID)
        guard inProgress == 0, partition.isRevoked else { return }
        hasChanges = true
        if fetcherIDs[partition.name] != fetcherID { partitions[fetcherID] = nil }
    }

    // MARK: Ready queue

    private mutating func markReady(_ fetcherID: Int) {
        guard partitions[fetcherID]?.isQueued == false, isReadable(fetcherID) else { return }
        partitions[fetcherID]?.isQueued = true
        readyQueue.append(fetcherID)
    }

    /// Whether any records can be delivered.
    var hasRecords: Bool { readyQueue.contains { isReadable($0) } }

    private func isReadable(_ fetcherID: Int) -> Bool {
        guard let partition = partitions[fetcherID] else { return false }
        return !partition.isRevoked && !partition.buffered.isEmpty
            && !paused.contains(partition.name)
    }
}
