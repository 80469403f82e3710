import Millrace
import NIOCore

/// A share consumer that accepts most records and releases some.
struct Working {
    let worker: ShareConsumer

    init(_ arguments: Arguments) throws {
        worker = ShareConsumer(
            client: try arguments.client(), group: "queue", topics: [try arguments.text("topic")])
    }

    func run() async throws {
        while true {
            do {
                let acknowledgements = try await worker.acquire(maxRecords: 20).map {
                    ($0, Int.random(in: 0..<10) == 0 ? AcknowledgeType.release() : .accept)
                }
                guard !acknowledgements.isEmpty else { continue }
                func report(_ label: String, but refused: [Int: MillraceError] = [:]) {
                    for (index, (job, acknowledgeType)) in acknowledgements.enumerated()
                    where acknowledgeType == .accept && refused[index] == nil {
                        emit("\(label) \(job.record.key.map { String(buffer: $0) } ?? "-")")
                    }
                }
                report("worked")
                report("accepted", but: try await worker.acknowledge(acknowledgements))
            } catch {
                emit("interrupted \(error)")
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
