import DequeModule
import Essentials
import NIOCore

/// Schedules records for the handlers of `Consumer.forEach`, and tracks the processed position of each partition.
///
/// Records in the same queue are processed in order. Different queues are processed concurrently.
struct HandlerSchedule {
    enum Lane: Hashable, Sendable {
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
        var lane: Lane
        var number: Int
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
        var finished: Offset?
    }

    private let order: HandlingOrder
    private var partitions: [Int: Partition] = [:]
    /// The revoked partitions, whose last handlers may still be running.
    private var gone: Set<Int> = []
    private var lanes: [Lane: Deque<Item>] = [:]
    private var running: Set<Lane> = []
    /// The queues that have records and no running handler.
    private var ready: Deque<Lane> = []

    private static let maxItems = 100

    init(order: HandlingOrder) {
        self.order = order
    }

    /// Adds fetched records and returns the partition's progress, which advances if the batch is empty.
    ///
    /// - Throws: `CORRUPT_MESSAGE`.
    mutating func add(
        _ batch: ConsumedRecords, of number: Int
    ) throws(MillraceError) -> Progress {
        guard !gone.contains(number) else { return Progress() }
        let records = try batch.all()
        var partition = partitions.removeValue(forKey: number) ?? Partition()
        partition.batches.append(batch)
        for record in records {
            let index = partition.firstIndex + partition.steps.count
            let position = ReadPosition(
                offset: Offset(record.offset + 1), epoch: LeaderEpoch(record.leaderEpoch))
            partition.steps.append((position, false, false))
            add(Item(record: record, index: index), to: lane(of: record, index, number))
        }
        partition.steps.append((batch.end, true, true))
        partitions[number] = partition
        return advance(number)
    }

    private func lane(of record: ConsumedRecord, _ index: Int, _ number: Int) -> Lane {
        switch order {
        case .partition: .partition(number)
        case .key: record.key.map { .key(number, $0) } ?? .record(number, index)
        }
    }

    private mutating func add(_ item: Item, to lane: Lane) {
        if lanes[lane] == nil, !running.contains(lane) { ready.append(lane) }
        lanes[lane, default: []].append(item)
    }

    /// Returns records that can be processed now.
    mutating func next() -> Work? {
        while let lane = ready.popFirst() {
            guard var waiting = lanes.removeValue(forKey: lane) else { continue }
            let items = Array(waiting.prefix(Self.maxItems))
            waiting.removeFirst(items.count)
            if !waiting.isEmpty { lanes[lane] = waiting }
            running.insert(lane)
            return Work(lane: lane, number: lane.number, items: items)
        }
        return nil
    }

    /// Marks the first `count` records of `work` as processed and requeues the rest.
    mutating func finish(_ work: Work, count: Int) -> Progress {
        running.remove(work.lane)
        guard let firstIndex = partitions[work.number]?.firstIndex else { return Progress() }
        for item in work.items.prefix(count) {
            partitions[work.number]?.steps[item.index - firstIndex].isDone = true
        }
        let progress = advance(work.number)
        guard !gone.contains(work.number) else {
            forgetIfIdle(work.number)
            return progress
        }
        let rest = work.items.dropFirst(count)
        if !rest.isEmpty { lanes[work.lane, default: []].prepend(contentsOf: rest) }
        if lanes[work.lane] != nil { ready.append(work.lane) }
        return progress
    }

    private mutating func advance(_ number: Int) -> Progress {
        var progress = Progress()
        while let step = partitions[number]?.steps.first, step.isDone {
            partitions[number]?.steps.removeFirst()
            partitions[number]?.firstIndex += 1
            partitions[number]?.finished = step.position.offset
            progress.position = step.position
            if step.isEnd {
                progress.bytes += partitions[number]?.batches.popFirst()?.byteCount ?? 0
            }
        }
        return progress
    }

    /// Stops scheduling a partition, while the results of its running handlers still count.
    mutating func drop(_ number: Int) {
        gone.insert(number)
        for lane in lanes.keys where lane.number == number { lanes[lane] = nil }
        forgetIfIdle(number)
    }

    private mutating func forgetIfIdle(_ number: Int) {
        if !running.contains(where: { $0.number == number }) { partitions[number] = nil }
    }

    /// The unprocessed records of each partition, in order.
    var unfinished: [(number: Int, batches: [ConsumedRecords])] {
        partitions.sorted { $0.key < $1.key }.map { number, partition in
            (number, partition.batches.map { $0.from(partition.finished ?? 0) })
        }
    }
}

extension HandlerSchedule.Lane {
    var number: Int {
        switch self {
        case .partition(let number), .key(let number, _), .record(let number, _): number
        }
    }
}
