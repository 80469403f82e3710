import Millrace
import NIOCore

/// Produces records with unique values, several at a time.
struct Producing {
    let name: String
    let topic: String
    let partitions: Int
    let count: Int
    /// The mean pause between records, in milliseconds.
    let pause: Int
    let size: Int
    let client: MillraceClient
    let producer: Producer

    init(_ arguments: Arguments) throws {
        name = try arguments.text("name")
        topic = try arguments.text("topic")
        partitions = try arguments.number("partitions")
        count = try arguments.number("count")
        pause = try arguments.number("pause")
        size = try arguments.number("size")
        client = try arguments.client()
        var configuration = ProducerConfiguration()
        configuration.deliveryTimeout = .seconds(try arguments.number("patience"))
        producer = try Producer(client: client, configuration: configuration)
    }

    func run() async throws {
        for number in 0..<count {
            let value = "\(name)-\(number)"
            let partition = Int32.random(in: 0..<Int32(partitions))
            // Padding follows the value.
            let weight = String(repeating: "x", count: Int.random(in: 0...size))
            let record = ProducerRecord(
                topic: topic, partition: partition, key: ByteBuffer(string: value),
                value: ByteBuffer(string: "\(value) \(weight)"))
            emit("send \(partition) \(value)")
            while true {
                do {
                    let isTaken = try producer.enqueue(record) { result in
                        switch result {
                        case .success(let written):
                            // The director checks that the record is durable at this instant.
                            emit("!sent \(written.partition) \(written.offset) \(value)")
                        case .failure(let error):
                            emit(
                                "\(error.isOutcomeUnknown ? "unknown" : "failed") \(partition)"
                                    + " \(value) \(error.code)")
                        }
                    }
                    if isTaken { break }
                    try await producer.waitUntilReady(for: topic)
                } catch {
                    // A new topic may not have reached every broker yet.
                    guard error.isRetriable || error.code == .unknownTopicOrPartition else {
                        throw error
                    }
                    try await Task.sleep(for: .milliseconds(100))
                }
            }
            if pause > 0 {
                try await Task.sleep(for: .milliseconds(Int.random(in: 0...(2 * pause))))
            }
        }
        await producer.close()
        emit("done")
    }
}
