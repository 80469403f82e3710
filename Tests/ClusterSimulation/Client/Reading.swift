import Millrace
import NIOCore

/// Consumes all partitions from the beginning, either forever or up to their end.
struct Reading {
    let topic: String
    let partitions: Int
    let stopsAtEnd: Bool
    let rack: String?
    let client: MillraceClient

    init(_ arguments: Arguments) throws {
        topic = try arguments.text("topic")
        partitions = try arguments.number("partitions")
        stopsAtEnd = arguments.has("end")
        rack = arguments.has("rack") ? try arguments.text("rack") : nil
        client = try arguments.client()
    }

    func run() async throws {
        var configuration = ConsumerConfiguration()
        configuration.stopsAtEnd = stopsAtEnd
        configuration.rack = rack
        while true {
            emit("begin")
            let consumer = try Consumer(
                client: client,
                partitions: (0..<partitions).map {
                    ConsumerAssignment(topic: topic, partition: Int32($0), start: .earliest)
                }, configuration: configuration)
            do {
                for try await records in consumer {
                    if let gap = records.gap {
                        emit("gap \(records.partition) \(gap.start) \(gap.end)")
                    }
                    emit(try records.all())
                }
                if stopsAtEnd {
                    emit("done")
                    return
                }
            } catch {
                emit("stopped \(error)")
                if stopsAtEnd { try await Task.sleep(for: .seconds(1)) }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }
}
