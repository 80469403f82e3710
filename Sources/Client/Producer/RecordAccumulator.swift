import DequeModule
import Essentials
import NIOCore
import Records

/// Collects records into batches, with one queue per partition.
///
/// This is a pure value without threads or clocks. While a partition has nothing in flight, a record is sent
/// immediately. Otherwise only full batches are sent and the rest accumulates, so that batches grow under load. The
/// sender sets how many may follow (`SendCapacity`). A partition is in `ready` exactly when its first batch can be
/// sent.
struct RecordAccumulator {
    typealias Completion = @Sendable (Result<RecordMetadata, MillraceError>) -> Void

    /// Identifies a partition's queue by topic index and partition number.
    struct QueueID: Hashable, Sendable {
        var topic: Int
        var partition: Int32
    }

    struct Limits {
        var batchBytes: Int
        var linger: TimeAmount
        var maxRequestBytes: Int
        /// The maximum number of batches per request.
        var maxRequestBatches = Int.max
        var bufferBytes: Int
        var partitioning = Partitioning.keyHash
    }

    /// The built-in partitioner for records that do not specify a partition; see `Partitioner`.
    enum Partitioning: Sendable {
        case keyHash
        case sticky
        case roundRobin
    }

    /// What a partition may send now.
    enum SendCapacity: Equatable, Sendable {
        /// Nothing is in flight, so any batch that is not lingering may be sent.
        case anyBatch
        /// Up to this many full batches may be sent.
        case fullBatches(Int)
        case blocked
    }

    struct Batch {
        private var builder = RecordBatchBuilder()
        /// The encoded batch, once it is closed.
        private(set) var encoded = ByteBuffer()
        let createdAt: NIODeadline
        /// Determines which flushes wait for this batch; see `beginFlush`.
        let generation: Int
        /// The size that is charged against `bufferBytes`.
        private(set) var bytes = 0
        private(set) var recordCount = 0
        /// The per-record callbacks, with each record's position in the batch.
        private(set) var completions: [(position: Int, completion: Completion)] = []

        init(createdAt: NIODeadline, generation: Int) {
            self.createdAt = createdAt
            self.generation = generation
        }

        fileprivate mutating func add(
            key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer?,
            headers: [Records.RecordHeader], timestamp: Int64, bytes: Int,
            completion: Completion?
        ) {
            builder.appendBytes(key: key, value: value, headers: headers, timestamp: timestamp)
            if let completion { completions.append((recordCount, completion)) }
            recordCount += 1
            self.bytes += bytes
        }

        fileprivate mutating func encode() {
            encoded = builder.finish(baseOffset: 0, leaderEpoch: .none)
        }
    }

    private struct Queue {
        /// Full batches that are waiting to be sent.
        var closed: Deque<Batch> = []
        /// The batch that accepts records, which follows `closed`.
        var open: Batch?
        /// The size of the open batch or 0, cached because every append reads it.
        var openBytes = 0
        var capacity = SendCapacity.anyBatch
        var isReady = false
        /// Whether the leader is unknown or unresponsive, so that the sticky partitioner avoids the partition.
        var isSlow = false
        /// The size of all queued and in-flight batches.
        var bytes = 0
    }

    private struct Topic {
        let name: String
        var queues: [Queue]
        /// The partition for records without a key, until its batch is closed.
        var sticky: Int32?
        var nextSticky: Int
    }

    enum AppendResult: Equatable {
        /// `wake` is set if the sender has new work.
        case accepted(wake: Bool)
        case bufferFull
        case unknownTopic
        case unknownPartition(count: Int)
    }

    private let limits: Limits
    private var topics: [Topic] = []
    private var topicIndices: [String: Int] = [:]
    /// A cache of the last topic lookup.
    private var lastTopic: (name: String, number: Int)?
    private var ready: Deque<QueueID> = []
    /// The lingering batches, in deadline order.
    private var lingering: Deque<(until: NIODeadline, queueID: QueueID)> = []
    private(set) var usedBytes = 0
    /// The size of the largest record rejected for lack of space since `shouldWakeSpaceWaiters` last returned true.
    private var refusedBytes = 0
    private var generation = 0
    /// The number of unfinished batches per generation.
    private var incompleteBatchCounts: [Int: Int] = [:]
    private var flushesInProgress = 0

    init(limits: Limits) {
        self.limits = limits
    }

    // MARK: Topics

    func contains(_ topic: String) -> Bool { topicIndices[topic] != nil }

    func partitionCount(of topic: String) -> Int? {
        topicIndices[topic].map { topics[$0].queues.count }
    }

    func name(of queueID: QueueID) -> String { topics[queueID.topic].name }

    /// Adds a topic, or the new partitions of a known topic.
    mutating func setPartitionCount(_ count: Int, of topic: String) {
        guard let number = topicIndices[topic] else {
            topicIndices[topic] = topics.count
            let start = Int.random(in: 0..<max(count, 1))
            topics.append(
                Topic(
                    name: topic, queues: Array(repeating: Queue(), count: count), nextSticky: start)
            )
            return
        }
        let missing = count - topics[number].queues.count
        guard missing > 0 else { return }
        topics[number].queues.append(contentsOf: repeatElement(Queue(), count: missing))
    }

    // MARK: Appending

    /// Adds one record to its partition's open batch.
    mutating func append(
        topic: String, partition: Int32?, key: UnsafeRawBufferPointer?,
        value: UnsafeRawBufferPointer?, headers: [Records.RecordHeader], timestamp: Int64,
        completion: Completion?, now: () -> NIODeadline
    ) -> AppendResult {
        guard let number = number(of: topic) else { return .unknownTopic }
        let bytes = Self.bytes(key: key, value: value, headers: headers)
        // An empty buffer accepts a record of any size.
        guard usedBytes + bytes <= limits.bufferBytes || usedBytes == 0 else {
            refusedBytes = max(refusedBytes, bytes)
            return .bufferFull
        }
        let count = topics[number].queues.count
        var wake = false
        let chosen: Int32
        if let partition {
            guard partition >= 0, Int(partition) < count else {
                return .unknownPartition(count: count)
            }
            chosen = partition
        } else if let key, limits.partitioning == .keyHash {
            chosen = KeyPartitioner.partition(forKey: key, of: count)
        } else if limits.partitioning == .roundRobin {
            chosen = Int32(topics[number].nextSticky % count)
            topics[number].nextSticky = Int(chosen) + 1
        } else {
            if let sticky = topics[number].sticky {
                wake = closeIfFull(
                    QueueID(topic: number, partition: sticky), adding: bytes, now: now)
            }
            chosen = stickyPartition(of: number)
        }
        usedBytes += bytes
        let queueID = QueueID(topic: number, partition: chosen)
        if closeIfFull(queueID, adding: bytes, now: now) { wake = true }
        let hasOpened = topics[number].queues[Int(chosen)].openBytes == 0
        let needsTimer = hasOpened && open(queueID, now: now())
        topics[number].queues[Int(chosen)].open?.add(
            key: key, value: value, headers: headers, timestamp: timestamp, bytes: bytes,
            completion: completion)
        topics[number].queues[Int(chosen)].bytes += bytes
        topics[number].queues[Int(chosen)].openBytes += bytes
        let isFull = topics[number].queues[Int(chosen)].openBytes >= limits.batchBytes
        if isFull { close(queueID) }
        // A batch can become ready only when it is opened or closed.
        if hasOpened || isFull, markReady(queueID, now: now()) { wake = true }
        return .accepted(wake: wake || needsTimer)
    }

    /// Closes the open batch if the record does not fit, and returns whether the partition became ready.
    private mutating func closeIfFull(_ queueID: QueueID, adding bytes: Int, now: () -> NIODeadline)
        -> Bool
    {
        let open = topics[queueID.topic].queues[Int(queueID.partition)].openBytes
        guard open > 0, open + bytes > limits.batchBytes else { return false }
        close(queueID)
        return markReady(queueID, now: now())
    }

    private mutating func number(of topic: String) -> Int? {
        if let lastTopic, lastTopic.name == topic { return lastTopic.number }
        guard let number = topicIndices[topic] else { return nil }
        lastTopic = (topic, number)
        return number
    }

    /// Returns an upper bound of the record's encoded size, allowing 25 bytes for varints and lengths.
    private static func bytes(
        key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer?,
        headers: [Records.RecordHeader]
    ) -> Int {
        var bytes = 25 + (key?.count ?? 0) + (value?.count ?? 0)
        for header in headers {
            bytes += 10 + header.name.utf8.count + (header.value?.readableBytes ?? 0)
        }
        return bytes
    }

    /// Returns the same partition until its batch is closed, then the next one that is neither slow nor backlogged.
    private mutating func stickyPartition(of number: Int) -> Int32 {
        if let sticky = topics[number].sticky { return sticky }
        let count = topics[number].queues.count
        let start = topics[number].nextSticky % count
        var best = start
        for step in 0..<count {
            let index = (start + step) % count
            let bytes = topics[number].queues[index].bytes
            let isSlow = topics[number].queues[index].isSlow
            if !isSlow, bytes < limits.batchBytes {
                best = index
                break
            }
            let isBestSlow = topics[number].queues[best].isSlow
            let isBetter =
                isSlow == isBestSlow ? bytes < topics[number].queues[best].bytes : isBestSlow
            if isBetter { best = index }
        }
        topics[number].nextSticky = best + 1
        topics[number].sticky = Int32(best)
        return Int32(best)
    }

    /// Opens a batch and returns whether the sender must start a linger timer.
    private mutating func open(_ queueID: QueueID, now: NIODeadline) -> Bool {
        let batch = Batch(createdAt: now, generation: generation)
        topics[queueID.topic].queues[Int(queueID.partition)].open = batch
        incompleteBatchCounts[generation, default: 0] += 1
        guard limits.linger > .zero else { return false }
        lingering.append((now + limits.linger, queueID))
        return lingering.count == 1
    }

    /// Queues the open batch for sending and releases the sticky partition.
    private mutating func close(_ queueID: QueueID) {
        let index = Int(queueID.partition)
        // Encode in place while the batch is uniquely referenced, to avoid a copy.
        topics[queueID.topic].queues[index].open?.encode()
        guard let batch = topics[queueID.topic].queues[index].open.take() else { return }
        topics[queueID.topic].queues[index].closed.append(batch)
        topics[queueID.topic].queues[index].openBytes = 0
        if topics[queueID.topic].sticky == queueID.partition { topics[queueID.topic].sticky = nil }
    }

    /// Returns whether senders that are blocked on a full buffer should retry.
    ///
    /// A quarter of the buffer must be free, so that not every batch wakes them, and the rejected record must fit.
    mutating func shouldWakeSpaceWaiters() -> Bool {
        guard
            usedBytes == 0
                || usedBytes <= limits.bufferBytes / 4 * 3
                    && usedBytes + refusedBytes <= limits.bufferBytes
        else { return false }
        refusedBytes = 0
        return true
    }

    // MARK: Draining

    /// Adds the partition to `ready` if its first batch can be sent, and returns whether it was added.
    private mutating func markReady(_ queueID: QueueID, now: NIODeadline) -> Bool {
        let index = Int(queueID.partition)
        guard !topics[queueID.topic].queues[index].isReady else { return false }
        let hasFull = !topics[queueID.topic].queues[index].closed.isEmpty
        switch topics[queueID.topic].queues[index].capacity {
        case .anyBatch: guard hasFull || canSendOpenBatch(queueID, now: now) else { return false }
        case .fullBatches: guard hasFull else { return false }
        case .blocked: return false
        }
        topics[queueID.topic].queues[index].isReady = true
        ready.append(queueID)
        return true
    }

    /// Returns whether there is an open batch that is not lingering.
    private func canSendOpenBatch(_ queueID: QueueID, now: NIODeadline) -> Bool {
        guard let createdAt = topics[queueID.topic].queues[Int(queueID.partition)].open?.createdAt
        else {
            return false
        }
        return limits.linger == .zero || flushesInProgress > 0 || createdAt + limits.linger <= now
    }

    /// Removes the next ready partition and the batches for one request.
    ///
    /// The partition is blocked until the next `setCapacity`.
    mutating func takeReady(now: NIODeadline) -> (queueID: QueueID, batches: [Batch])? {
        while let queueID = ready.popFirst() {
            topics[queueID.topic].queues[Int(queueID.partition)].isReady = false
            let batches = take(from: queueID, now: now)
            guard !batches.isEmpty else { continue }
            topics[queueID.topic].queues[Int(queueID.partition)].capacity = .blocked
            return (queueID, batches)
        }
        return nil
    }

    private mutating func take(from queueID: QueueID, now: NIODeadline) -> [Batch] {
        let index = Int(queueID.partition)
        var maxCount = limits.maxRequestBatches
        var mayTakeOpen = false
        switch topics[queueID.topic].queues[index].capacity {
        case .anyBatch: mayTakeOpen = true
        case .fullBatches(let count): maxCount = count
        // A request has failed since the partition became ready.
        case .blocked: return []
        }
        var taken: [Batch] = []
        var bytes = 0
        while taken.count < maxCount {
            let hasClosed = !topics[queueID.topic].queues[index].closed.isEmpty
            if !hasClosed, mayTakeOpen, canSendOpenBatch(queueID, now: now) { close(queueID) }
            guard let first = topics[queueID.topic].queues[index].closed.first,
                taken.isEmpty || bytes + first.bytes <= limits.maxRequestBytes
            else { break }
            bytes += first.bytes
            taken.append(topics[queueID.topic].queues[index].closed.removeFirst())
        }
        return taken
    }

    /// Releases the memory of a batch that was acknowledged or has failed.
    mutating func release(bytes: Int, generation: Int, of queueID: QueueID) {
        usedBytes -= bytes
        topics[queueID.topic].queues[Int(queueID.partition)].bytes -= bytes
        let left = incompleteBatchCounts[generation, default: 1] - 1
        incompleteBatchCounts[generation] = left == 0 ? nil : left
    }

    /// Sets what the partition may send, and returns whether it became ready.
    mutating func setCapacity(
        _ capacity: SendCapacity, of queueID: QueueID, isSlow: Bool, now: NIODeadline
    ) -> Bool {
        topics[queueID.topic].queues[Int(queueID.partition)].capacity = capacity
        topics[queueID.topic].queues[Int(queueID.partition)].isSlow = isSlow
        if isSlow, topics[queueID.topic].sticky == queueID.partition {
            topics[queueID.topic].sticky = nil
        }
        return markReady(queueID, now: now)
    }

    /// Marks partitions ready whose linger time has expired, and returns the next linger deadline.
    mutating func endLingering(now: NIODeadline) -> NIODeadline? {
        while let first = lingering.first {
            if first.until > now { return first.until }
            lingering.removeFirst()
            _ = markReady(first.queueID, now: now)
        }
        return nil
    }

    // MARK: Flushing

    /// Suspends lingering and returns a token for `isFlushed`.
    mutating func beginFlush(now: NIODeadline) -> Int {
        let flush = generation
        generation += 1
        flushesInProgress += 1
        for topic in topics.indices {
            for partition in topics[topic].queues.indices {
                _ = markReady(QueueID(topic: topic, partition: Int32(partition)), now: now)
            }
        }
        return flush
    }

    /// Returns whether every record appended before `beginFlush` is acknowledged or has failed.
    func isFlushed(_ flush: Int) -> Bool {
        incompleteBatchCounts.keys.allSatisfy { $0 > flush }
    }

    mutating func endFlush() {
        flushesInProgress -= 1
    }
}
