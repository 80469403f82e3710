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
                let verdicts = try await worker.acquire(maxRecords: 20).map {
                    ($0, Int.random(in: 0..<10) == 0 ? AcknowledgeType.release() : .accept)
                }
                guard !verdicts.isEmpty else { continue }
                func tell(_ word: String, but refused: [Int: MillraceError] = [:]) {
                    for (index, (job, verdict)) in verdicts.enumerated()
                    where verdict == .accept && refused[index] == nil {
                        say("\(word) \(job.record.key.map { String(buffer: $0) } ?? "-")")
                    }
                }
                tell("worked")
                tell("accepted", but: try await worker.acknowledge(verdicts))
            } catch {
                say("interrupted \(error)")
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
