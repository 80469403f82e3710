import CommandSupport
import Millrace
import NIOCore

extension MillraceClient: BenchClient {
    func createTopic(_ name: String, partitions: Int32, replicationFactor: Int32?) async throws {
        _ = try await Admin(client: self).createTopic(
            NewTopic(name: name, partitions: partitions, replicationFactor: replicationFactor))
    }

    func describeTopic(_ name: String, isNew: Bool) async throws -> TopicDescription {
        let admin = Admin(client: self)
        return isNew ? try await admin.waitForLeaders(name) : try await admin.describeTopic(name)
    }

    func deleteTopic(_ name: String) async throws {
        try await Admin(client: self).deleteTopic(name)
    }

    func makeProducer(
        for topic: TopicDescription, _ configuration: ProducerConfiguration
    ) async throws -> any BenchProducer {
        let producer = try Producer(client: self, configuration: configuration)
        try await producer.waitUntilReady(for: topic.name)
        return NativeProducer(client: self, producer: producer, topic: topic.name)
    }

    func read(
        _ topic: TopicDescription, _ configuration: ConsumerConfiguration, limit: Int
    ) async throws -> BenchReadTotals {
        var configuration = configuration
        configuration.stopsAtEnd = true
        configuration.autoOffsetReset = .earliest
        let consumer = try Consumer(
            client: self,
            partitions: topic.partitions.map {
                ConsumerAssignment(topic: topic.name, partition: $0.partition)
            }, configuration: configuration)
        var read = BenchReadTotals()
        for try await records in consumer {
            try records.forEach { record in
                read.records += 1
                read.bytes += record.value?.readableBytes ?? 0
            }
            if read.records >= limit { break }
        }
        await consumer.close()
        return read
    }
}

extension TopicDescription: BenchTopic {
    var partitionCount: Int { partitions.count }
    var replicaCount: Int { partitions.first?.replicas.count ?? 0 }
}

private struct NativeProducer: BenchProducer {
    let client: MillraceClient
    let producer: Producer
    let topic: String

    func enqueue(
        _ value: UnsafeRawBufferPointer, partition: Int32?, completion: Completion?
    ) throws -> Bool {
        guard let completion else {
            return try producer.enqueue(topic: topic, partition: partition, value: value)
        }
        return try producer.enqueue(topic: topic, partition: partition, value: value) { result in
            if case .success = result { completion(true) } else { completion(false) }
        }
    }

    func waitUntilReady() async throws { try await producer.waitUntilReady(for: topic) }
    func flush() async { await producer.flush() }
    func close() async { await producer.close() }

    func makeTail() async throws -> any BenchTail {
        let sent = try await producer.send(
            ProducerRecord(topic: topic, partition: 0, value: "first"))
        let consumer = try Consumer(
            client: client,
            partitions: [
                ConsumerAssignment(topic: topic, partition: 0, start: .offset(sent.offset + 1))
            ])
        return NativeTail(consumer: consumer, iterator: consumer.makeAsyncIterator())
    }
}

private struct NativeTail: BenchTail {
    let consumer: Consumer
    var iterator: Consumer.AsyncIterator

    mutating func next() async throws -> Bool { try await iterator.next() != nil }
    func close() async { await consumer.close() }
}
