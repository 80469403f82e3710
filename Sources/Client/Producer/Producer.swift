import Essentials
import NIOCore
import Records

/// Sends records in batches to their partition leaders.
///
/// The three ways to send a record can be mixed:
///
/// | Method | Waits for | Reports the result through |
/// | --- | --- | --- |
/// | `send` | the acknowledgement | its return value |
/// | `submit` | buffer space | a handle that can be awaited or discarded |
/// | `enqueue` | nothing | a callback, or `ProducerConfiguration.onDelivery` |
///
/// **Ordering**: the records of a partition are appended in the order in which they were sent. Up to five batches per
/// partition are in flight; a partial batch keeps accumulating records meanwhile.
///
/// **Retries**: retriable errors, such as a leader change, too few in-sync replicas or a lost connection, are retried
/// until `deliveryTimeout`. Idempotence prevents retries from writing duplicates. Without
/// `ProducerConfiguration.isIdempotent` and `Acks.all`, duplicates are possible, and only one request per partition is
/// in flight.
///
/// The producer is thread-safe. Call `close()` to flush and stop it. Releasing it acts like `closeImmediately()`.
public final class Producer: Sendable {
    private let client: MillraceClient
    private let queue: ProducerQueue
    private let sender: ProducerSender

    /// Creates a producer.
    ///
    /// - Throws: `INVALID_ARGUMENT` if the configuration is invalid, or `CLIENT_CLOSED`.
    public convenience init(
        client: MillraceClient, configuration: ProducerConfiguration = .init()
    ) throws(MillraceError) {
        try self.init(client: client, configuration: configuration, transaction: nil)
    }

    /// - Parameter transaction: The transaction that all records belong to.
    init(
        client: MillraceClient, configuration: ProducerConfiguration, transaction: TransactionToken?
    ) throws(MillraceError) {
        try configuration.validate()
        guard !client.core.isClosed else { throw .closed }
        self.client = client
        queue = ProducerQueue(configuration, eventLoop: client.core.eventLoop)
        sender = ProducerSender(
            core: client.core, queue: queue, configuration: configuration, transaction: transaction)
        core.eventLoop.execute { [sender] in sender.start() }
    }

    deinit {
        guard queue.stop() else { return }
        core.eventLoop.execute { [sender] in sender.stop() }
    }

    private var core: ClientCore { client.core }

    /// Sends a record and waits for its acknowledgement, first waiting for space if the buffer is full.
    ///
    /// Cancelling the task does not withdraw the record; check `isOutcomeUnknown`.
    /// - Throws: An error of `submit` or of `PendingRecord.metadata`, such as `MESSAGE_TOO_LARGE`,
    ///   `UNKNOWN_TOPIC_OR_PARTITION`, `REQUEST_TIMED_OUT`, `CLIENT_CLOSED` or `CANCELLED`.
    public func send(_ record: ProducerRecord) async throws(MillraceError) -> RecordMetadata {
        try await submit(record).metadata
    }

    /// Adds a record to its partition's batch, waiting only for metadata and buffer space.
    ///
    /// - Throws: `MESSAGE_TOO_LARGE`, `UNKNOWN_TOPIC_OR_PARTITION`, `TOPIC_AUTHORIZATION_FAILED`, `NETWORK_EXCEPTION`,
    ///   `CLIENT_CLOSED` or `CANCELLED`. The record is not sent in any of these cases.
    @discardableResult
    public func submit(_ record: ProducerRecord) async throws(MillraceError) -> PendingRecord {
        if Task.isCancelled { throw .cancelled }
        let pending = PendingRecord()
        var hasRefreshed = false
        while true {
            do throws(MillraceError) {
                if try enqueue(record, completion: { pending.complete(with: $0) }) {
                    return pending
                }
                try await waitUntilReady(for: record.topic)
            } catch {
                // The partition may have been created since the last metadata refresh.
                guard !hasRefreshed, error.code == .unknownTopicOrPartition,
                    queue.contains(record.topic)
                else { throw error }
                hasRefreshed = true
                try await core.refreshNow()
            }
        }
    }

    /// Adds a record to its partition's batch without waiting.
    ///
    /// This is the fastest way to send, because it never suspends. If you do not need per-record results, omit
    /// `completion` and use `ProducerConfiguration.onDelivery`.
    /// - Parameter completion: Called once on the client's event loop with the record's result, unless this method
    ///   returns false or throws. Must not block.
    /// - Returns: False if the buffer is full or the topic's metadata is missing. Call `waitUntilReady` and try again.
    /// - Throws: `MESSAGE_TOO_LARGE`, `UNKNOWN_TOPIC_OR_PARTITION` for a partition that does not exist, or
    ///   `CLIENT_CLOSED`.
    public func enqueue(
        _ record: ProducerRecord,
        completion: (@Sendable (Result<RecordMetadata, MillraceError>) -> Void)? = nil
    ) throws(MillraceError) -> Bool {
        let headers = record.headers.map {
            Records.RecordHeader(name: $0.name, value: $0.value)
        }
        let appended = record.key.withBytes { key in
            record.value.withBytes { value in
                queue.append(
                    topic: record.topic, partition: record.partition, key: key, value: value,
                    headers: headers, timestamp: record.timestamp ?? SystemClock.unixMilliseconds,
                    completion: completion)
            }
        }
        return try accept(appended)
    }

    /// Like `enqueue(_:completion:)`, but copies the key and the value from the caller's memory.
    ///
    /// - Throws: `MESSAGE_TOO_LARGE`, `UNKNOWN_TOPIC_OR_PARTITION` for a partition that does not exist, or
    ///   `CLIENT_CLOSED`.
    public func enqueue(
        topic: String, partition: Int32? = nil, key: UnsafeRawBufferPointer? = nil,
        value: UnsafeRawBufferPointer?, headers: [RecordHeader] = [], timestamp: Int64? = nil,
        completion: (@Sendable (Result<RecordMetadata, MillraceError>) -> Void)? = nil
    ) throws(MillraceError) -> Bool {
        try accept(
            queue.append(
                topic: topic, partition: partition, key: key, value: value,
                headers: headers.map { Records.RecordHeader(name: $0.name, value: $0.value) },
                timestamp: timestamp ?? SystemClock.unixMilliseconds, completion: completion))
    }

    /// A snapshot of the producer's counters, latencies and buffer usage.
    public var metrics: ProducerMetrics {
        sender.meter.snapshot(bufferedBytes: queue.usedBytes)
    }

    /// Waits until the topic's metadata is available and the buffer has space.
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, `TOPIC_AUTHORIZATION_FAILED`, `NETWORK_EXCEPTION` if no broker is
    ///   reachable, `CLIENT_CLOSED` or `CANCELLED`.
    public func waitUntilReady(for topic: String) async throws(MillraceError) {
        if !queue.contains(topic) {
            let described = try await core.topic(topic)
            queue.setPartitionCount(described.partitions.count, of: topic, addingTopic: true)
        }
        await queue.waitForSpace()
        guard !queue.isStopped else { throw .closed }
        if Task.isCancelled { throw .cancelled }
    }

    /// Sends all buffered records immediately, and waits until each is acknowledged or has failed.
    ///
    /// This ignores task cancellation, and takes at most `deliveryTimeout`.
    public func flush() async {
        await queue.flush { core.eventLoop.execute { [sender] in sender.drain() } }
    }

    /// Flushes and then stops the producer.
    ///
    /// Later sends fail with `CLIENT_CLOSED`.
    public func close() async {
        await flush()
        await closeImmediately()
    }

    /// Stops without flushing, and fails all unacknowledged records with `CLIENT_CLOSED`.
    ///
    /// The outcome of records that were in flight is unknown.
    public func closeImmediately() async {
        _ = queue.stop()
        await core.run { [sender] in sender.stop() }
    }

    private func accept(_ appended: ProducerQueue.AppendResult) throws(MillraceError) -> Bool {
        switch appended {
        case .accepted(let wake):
            if wake { core.eventLoop.execute { [sender] in sender.drain() } }
            return true
        case .bufferFull, .unknownTopic:
            return false
        case .failed(let error):
            throw error
        }
    }
}

extension ByteBuffer? {
    fileprivate func withBytes<Result>(
        _ body: (UnsafeRawBufferPointer?) -> Result
    ) -> Result {
        switch self {
        case .some(let buffer): buffer.withUnsafeReadableBytes { body($0) }
        case .none: body(nil)
        }
    }
}
