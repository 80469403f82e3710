import Millrace

/// The operations that the produce, consume and latency benchmarks need from a protocol.
protocol BenchClient: Sendable {
    associatedtype Topic: BenchTopic

    /// Creates a topic; without a replication factor, the cluster's default applies.
    func createTopic(_ name: String, partitions: Int32, replicationFactor: Int32?) async throws

    /// - Parameter isNew: Whether the topic was just created, so that it may not be ready yet.
    func describeTopic(_ name: String, isNew: Bool) async throws -> Topic

    func deleteTopic(_ name: String) async throws

    /// Returns a producer that is ready to send, which the caller must close.
    func makeProducer(for topic: Topic, _ configuration: ProducerConfiguration) async throws
        -> any BenchProducer

    /// Reads a topic from the beginning to its current end, or until at least `limit` records were read.
    func read(_ topic: Topic, _ configuration: ConsumerConfiguration, limit: Int) async throws
        -> BenchReadTotals
}

/// What a report says about a topic.
protocol BenchTopic: Sendable {
    var name: String { get }
    var partitionCount: Int { get }
    var replicaCount: Int { get }
}

/// A producer of keyless records for one topic.
protocol BenchProducer: Sendable {
    /// Receives whether a record was acknowledged; called on an event loop.
    typealias Completion = @Sendable (_ isAcknowledged: Bool) -> Void

    /// Queues a record, or returns `false` if the caller must call `waitUntilReady` first.
    func enqueue(_ value: UnsafeRawBufferPointer, partition: Int32?, completion: Completion?) throws
        -> Bool

    func waitUntilReady() async throws

    /// Waits until every queued record has a result.
    func flush() async throws

    /// Flushes the producer and releases it.
    func close() async throws

    /// Returns a consumer of the records that are sent to partition 0 from now on, which the caller must close.
    func makeTail() async throws -> any BenchTail
}

/// A consumer that waits at the end of a partition.
protocol BenchTail {
    /// Waits for more records, and returns `false` if the consumer has ended.
    mutating func next() async throws -> Bool

    func close() async
}

/// The number of records that a consumer read, and the size of their values.
struct BenchReadTotals: Sendable {
    var records = 0
    var bytes = 0
}
