import DequeModule
import Essentials
import NIOCore

/// Schedules records for the handlers of `Consumer.forEach`, and tracks the processed position of each partition.
///
/// Records in the same queue are processed in order. Different queues are processed concurrently.
struct HandlerSchedule {
    enum QueueID: Hashable, Sendable {
        case partition(Int)
        case key(Int, ByteBuffer)
        /// A record without a key has its own queue.
        case record(Int, Int)
    }

    struct Item: Sendable {
        var record: ConsumedRecord
        /// The record's index among all steps of its partition.
        var index: Int
    }

    /// Records of one queue, to be processed in order.
    struct Work: Sendable {
        var queueID: QueueID
        var fetcherID: Int
        var items: [Item]
    }

    /// The advance of a partition's contiguous processed prefix.
    struct Progress: Equatable {
        var position: ReadPosition?
        /// The size of the batches that can be released.
        var bytes = 0
    }

    private struct Partition {
        /// The position after each record and after each batch.
        var steps: Deque<(position: ReadPosition, isDone: Bool, isEnd: Bool)> = []
        /// The index of the first of `steps`.
        var firstIndex = 0
        var batches: Deque<ConsumedRecords> = []
        var processedOffset: Offset?
    }

    private let order: ProcessingOrder
    private var partitions: [Int: Partition] = [:]
    /// The revoked partitions, whose last handlers may still be running.
    private var revoked: Set<Int> = []
    private var queues: [QueueID: Deque<Item>] = [:]
    private var running: Set<QueueID> = []
    /// The queues that have records and no running handler.
    private var ready: Deque<QueueID> = []

    private static let maxItems = 100

    init(order: ProcessingOrder) {
        self.order = order
    }

    /// Adds fetched records and returns the partition's progress, which advances if the batch is empty.
    ///
    /// - Throws: `CORRUPT_MESSAGE`.
    mutating func add(
        _ batch: ConsumedRecords, of fetcherID: Int
    ) throws(MillraceError) -> Progress {
        guard !revoked.contains(fetcherID) else { return Progress() }
        let records = try batch.all()
        var partition = partitions.removeValue(forKey: fetcherID) ?? Partition()
        partition.batches.append(batch)
        for record in records {
            let index = partition.firstIndex + partition.steps.count
            let position = ReadPosition(
                offset: Offset(record.offset + 1), epoch: LeaderEpoch(record.leaderEpoch))
            partition.steps.append((position, false, false))
            add(Item(record: record, index: index), to: queueID(of: record, index, fetcherID))
        }
        partition.steps.append((batch.end, true, true))
        partitions[fetcherID] = partition
        return advance(fetcherID)
    }

    private func queueID(of record: ConsumedRecord, _ index: Int, _ fetcherID: Int) -> QueueID {
        switch order {
        case .partition: .partition(fetcherID)
        case .key: record.key.map { .key(fetcherID, $0) } ?? .record(fetcherID, index)
        }
    }

    private mutating func add(_ item: Item, to queueID: QueueID) {
        if queues[queueID] == nil, !running.contains(queueID) { ready.append(queueID) }
        queues[queueID, default: []].append(item)
    }

    /// Returns records that can be processed now.
    mutating func next() -> Work? {
        while let queueID = ready.popFirst() {
            guard var waiting = queues.removeValue(forKey: queueID) else { continue }
            let items = Array(waiting.prefix(Self.maxItems))
            waiting.removeFirst(items.count)
            if !waiting.isEmpty { queues[queueID] = waiting }
            running.insert(queueID)
            return Work(queueID: queueID, fetcherID: queueID.fetcherID, items: items)
        }
        return nil
    }

    /// Marks the first `count` records of `work` as processed and requeues the rest.
    mutating func finish(_ work: Work, count: Int) -> Progress {
        running.remove(work.queueID)
        guard let firstIndex = partitions[work.fetcherID]?.firstIndex else { return Progress() }
        for item in work.items.prefix(count) {
            partitions[work.fetcherID]?.steps[item.index - firstIndex].isDone = true
        }
        let progress = advance(work.fetcherID)
        guard !revoked.contains(work.fetcherID) else {
            removeIfIdle(work.fetcherID)
            return progress
        }
        let rest = work.items.dropFirst(count)
        if !rest.isEmpty { queues[work.queueID, default: []].prepend(contentsOf: rest) }
        if queues[work.queueID] != nil { ready.append(work.queueID) }
        return progress
    }

    private mutating func advance(_ fetcherID: Int) -> Progress {
        var progress = Progress()
        while let step = partitions[fetcherID]?.steps.first, step.isDone {
            partitions[fetcherID]?.steps.removeFirst()
            partitions[fetcherID]?.firstIndex += 1
            partitions[fetcherID]?.processedOffset = step.position.offset
            progress.position = step.position
            if step.isEnd {
                progress.bytes += partitions[fetcherID]?.batches.popFirst()?.byteCount ?? 0
            }
        }
        return progress
    }

    /// Stops scheduling a partition, while the results of its running handlers still count.
    mutating func drop(_ fetcherID: Int) {
        revoked.insert(fetcherID)
        for queueID in queues.keys where queueID.fetcherID == fetcherID { queues[queueID] = nil }
        removeIfIdle(fetcherID)
    }

    private mutating func removeIfIdle(_ fetcherID: Int) {
        if !running.contains(where: { $0.fetcherID == fetcherID }) { partitions[fetcherID] = nil }
    }

    /// The unprocessed records of each partition, in order.
    var unprocessedBatches: [(number: Int, batches: [ConsumedRecords])] {
        partitions.sorted { $0.key < $1.key }.map { fetcherID, partition in
            (fetcherID, partition.batches.map { $0.from(partition.processedOffset ?? 0) })
        }
    }
}

extension HandlerSchedule.QueueID {
    var fetcherID: Int {
        switch self {
        case .partition(let fetcherID), .key(let fetcherID, _), .record(let fetcherID, _): fetcherID
        }
    }
}
