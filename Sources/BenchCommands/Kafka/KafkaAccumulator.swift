import Essentials
import Millrace
import NIOCore
import Records

/// Collects records in batches and the batches in requests, by the rules of Java's producer.
struct KafkaAccumulator: Sendable {
    struct Batch: Sendable {
        var partition: Int32
        var builder: RecordBatchBuilder
        var lingersUntil: NIODeadline
        var isFull = false
        var completions: [BenchProducer.Completion] = []
        /// The finished batch and its uncompressed size, once it has been sent.
        var sent: (records: ByteBuffer, bytes: Int)?
        var attempts = 0

        var byteCount: Int { sent?.bytes ?? builder.byteCount }
    }

    private struct Partition {
        /// The index of the partition's leader.
        var leader = 0
        var batches: [Batch] = []
        var nextSequence: Int32 = 0
    }

    private struct Leader {
        var partitions: [Int32]
        /// Where the next request starts in `partitions`, so that the size limit starves none of them.
        var drainIndex = 0
        var inFlight = 0
    }

    /// Kafka's `max.in.flight.requests.per.connection`.
    private static let maxInFlight = 5
    /// An upper bound of the bytes that a record without key and headers adds to its value.
    private static let recordOverhead = 21

    /// The identity of an idempotent producer.
    var producer: (id: Int64, epoch: Int16)?
    /// The uncompressed size of the batches that are queued or in flight.
    private(set) var bufferedBytes = 0

    private let batchBytes: Int
    private let requestBytes: Int
    private let bufferBytes: Int
    private let linger: TimeAmount
    private var partitions: [Partition]
    private var leaders: [Leader] = []
    /// The batches to retry, in the order of their requests; nothing is sent until `reroute`.
    private var failed: [Batch] = []
    private var sticky = 0
    /// The bytes appended since `sticky` changed.
    private var stickyBytes = 0

    var hasFreeSpace: Bool { bufferedBytes < bufferBytes }

    /// Whether batches have failed, and the last request has completed.
    var needsRerouting: Bool { !failed.isEmpty && leaders.allSatisfy { $0.inFlight == 0 } }

    init(topic: KafkaTopic, configuration: ProducerConfiguration) {
        batchBytes = min(configuration.batchBytes, 1 << 30)
        requestBytes = min(configuration.maxRequestBytes, 1 << 30)
        bufferBytes = configuration.bufferBytes
        linger = TimeAmount(configuration.linger)
        partitions = Array(repeating: Partition(), count: topic.partitionCount)
        reroute(to: topic)
    }

    /// Adopts the topic's current leaders, and queues the failed batches first; no request may be in flight.
    mutating func reroute(to topic: KafkaTopic) {
        let count = partitions.count
        leaders = topic.leaders.map { Leader(partitions: $0.partitions.filter { $0 < count }) }
        for (index, leader) in leaders.enumerated() {
            for partition in leader.partitions { partitions[Int(partition)].leader = index }
        }
        while let batch = failed.popLast() {
            partitions[Int(batch.partition)].batches.insert(batch, at: 0)
        }
    }

    /// Adds a record, and returns whether a request may have become ready.
    mutating func append(
        _ value: UnsafeRawBufferPointer, partition: Int32?, completion: BenchProducer.Completion?
    ) -> Bool {
        let size = value.count + Self.recordOverhead
        var mayBeReady = false
        var index = partition.map(Int.init) ?? sticky
        var fits = makeSpace(for: size, in: index, &mayBeReady)
        // As in KIP-794, the partition changes after a batch's worth of bytes, but not within a batch.
        if partition == nil, !fits, stickyBytes + size + RecordBatchHeader.size > batchBytes {
            sticky = (sticky + 1) % partitions.count
            stickyBytes = 0
            index = sticky
            fits = makeSpace(for: size, in: index, &mayBeReady)
        }
        if !fits {
            openBatch(in: index)
            mayBeReady = mayBeReady || canSend(to: partitions[index].leader)
        }
        let last = partitions[index].batches.count - 1
        let added = partitions[index].batches[last].append(value, completion, batchBytes)
        if added.isFull, canSend(to: partitions[index].leader) { mayBeReady = true }
        partitions[index].nextSequence = (partitions[index].nextSequence &+ 1) & .max
        bufferedBytes += added.bytes
        stickyBytes += added.bytes
        return mayBeReady
    }

    /// Returns whether the partition's last batch has space for `size` bytes, and closes it if not.
    private mutating func makeSpace(for size: Int, in index: Int, _ mayBeReady: inout Bool) -> Bool
    {
        let last = partitions[index].batches.count - 1
        guard last >= 0, !partitions[index].batches[last].isFull else { return false }
        if partitions[index].batches[last].builder.byteCount + size <= batchBytes {
            return true
        }
        partitions[index].batches[last].isFull = true
        if canSend(to: partitions[index].leader) { mayBeReady = true }
        return false
    }

    private mutating func openBatch(in index: Int) {
        var builder = RecordBatchBuilder(capacity: min(batchBytes, 1 << 20))
        if let producer {
            builder.producerID = producer.id
            builder.producerEpoch = producer.epoch
            builder.baseSequence = partitions[index].nextSequence
        }
        bufferedBytes += builder.byteCount
        stickyBytes += builder.byteCount
        partitions[index].batches.append(
            Batch(partition: Int32(index), builder: builder, lingersUntil: .now() + linger))
    }

    private func canSend(to leader: Int) -> Bool {
        failed.isEmpty && leaders[leader].inFlight < Self.maxInFlight
    }

    /// Returns when the next request to a leader is due, or `nil` if there is none or too many are in flight.
    func dueTime(of leader: Int, isFlushing: Bool) -> NIODeadline? {
        guard canSend(to: leader) else { return nil }
        var due: NIODeadline?
        for partition in leaders[leader].partitions {
            guard let first = partitions[Int(partition)].batches.first else { continue }
            if first.isFull || isFlushing || !hasFreeSpace { return .distantPast }
            due = min(due ?? .distantFuture, first.lingersUntil)
        }
        return due
    }

    /// Removes the batches of one request: the oldest of each partition, full or not, up to the size limit.
    mutating func drain(_ leader: Int) -> [Batch] {
        var batches: [Batch] = []
        var bytes = 0
        let led = leaders[leader].partitions
        for _ in led {
            let index = Int(led[leaders[leader].drainIndex])
            if let size = partitions[index].batches.first?.byteCount {
                guard batches.isEmpty || bytes + size <= requestBytes else { break }
                batches.append(partitions[index].batches.removeFirst())
                bytes += size
            }
            leaders[leader].drainIndex = (leaders[leader].drainIndex + 1) % led.count
        }
        leaders[leader].inFlight += 1
        return batches
    }

    /// Releases what a request from `drain` held, except for the batches to retry.
    mutating func complete(_ leader: Int, ended: [Batch], retrying: [Batch]) {
        leaders[leader].inFlight -= 1
        for batch in ended { bufferedBytes -= batch.byteCount }
        failed += retrying
    }
}

extension KafkaAccumulator.Batch {
    /// Counts an attempt, and returns the batch's records, which are the same for each.
    mutating func attempt(compression: Records.Compression) -> ByteBuffer {
        attempts += 1
        isFull = true
        if let sent { return sent.records }
        let bytes = builder.byteCount
        let records = builder.finish(compression: compression)
        sent = (records, bytes)
        return records
    }

    fileprivate mutating func append(
        _ value: UnsafeRawBufferPointer, _ completion: BenchProducer.Completion?, _ limit: Int
    ) -> (bytes: Int, isFull: Bool) {
        let before = builder.byteCount
        builder.appendBytes(key: nil, value: value, timestamp: SystemClock.unixMilliseconds)
        if let completion { completions.append(completion) }
        isFull = builder.byteCount >= limit
        return (builder.byteCount - before, isFull)
    }
}
