import Millrace
import NIOCore

/// Copies each record's key to the topic `effects` exactly once, or reads that topic at the end of a run.
struct Transforming {
    private struct DeliberateAbort: Error {}

    let name: String
    let topic: String
    let client: MillraceClient

    init(_ arguments: Arguments) throws {
        name = try arguments.text("name")
        topic = try arguments.text("topic")
        client = try arguments.client()
    }

    func run() async throws {
        var configuration = ConsumerConfiguration()
        (configuration.autoCommitInterval, configuration.sessionTimeout) = (nil, .seconds(5))
        while true {
            let consumer = try Consumer(
                client: client, group: "transform", topics: [topic], configuration: configuration)
            do {
                try await transform(consumer)
            } catch {
                emit("interrupted \(error)")
            }
            await consumer.close()
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    private func transform(_ consumer: Consumer) async throws {
        // As after a crash, the previous producer leaves its transaction open.
        let producer = try TransactionalProducer(
            client: client, transactionalID: name, timeout: .seconds(10))
        while true {
            do {
                for try await records in consumer {
                    let prepared = try await producer.prepare { transaction in
                        for record in try records.all() {
                            try await transaction.submit(
                                ProducerRecord(topic: "effects", key: record.key, value: nil))
                        }
                        try await transaction.commit([records.commitOffset], of: consumer)
                        if Int.random(in: 0..<10) == 0 { throw DeliberateAbort() }
                    }
                    guard let prepared, Int.random(in: 0..<50) > 0 else {
                        throw CancellationError()
                    }
                    try await producer.commit(prepared)
                }
            } catch is DeliberateAbort {
                emit("aborted")
            }
        }
    }

    func readEffects() async throws {
        var configuration = ConsumerConfiguration()
        configuration.isolation = .readCommitted
        let partitions = (0..<2).map {
            ConsumerAssignment(topic: "effects", partition: $0, start: .earliest)
        }
        for try await records in try Consumer(
            client: client, partitions: partitions, configuration: configuration)
        {
            for record in try records.all() {
                emit("effect \(record.key.map { String(buffer: $0) } ?? "-")")
            }
        }
    }
}
