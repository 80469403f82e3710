import Millrace
import NIOCore

/// A consumer group member that commits the offsets it has read.
struct Member {
    let group: String
    let topic: String
    let sessionTimeout: Int
    let client: MillraceClient

    init(_ arguments: Arguments) throws {
        group = try arguments.text("group")
        topic = try arguments.text("topic")
        sessionTimeout = try arguments.number("session")
        client = try arguments.client()
    }

    func run() async throws {
        var configuration = ConsumerConfiguration()
        configuration.autoCommitInterval = nil
        configuration.sessionTimeout = .seconds(sessionTimeout)
        configuration.rebalanceTimeout = .seconds(3 * sessionTimeout)
        configuration.onRebalance = { _, change in
            let (label, partitions) =
                switch change {
                case .assigned(let partitions): ("assigned", partitions)
                case .revoked(let partitions): ("revoked", partitions)
                case .lost(let partitions): ("lost", partitions)
                }
            emit(([label] + partitions.map { "\($0.partition)" }).joined(separator: " "))
        }
        while true {
            emit("joining")
            let consumer = try Consumer(
                client: client, group: group, topics: [topic], configuration: configuration)
            do {
                while true {
                    let records = try await consumer.poll(maxRecords: 50, timeout: .seconds(1))
                    guard !records.isEmpty else { continue }
                    emit(records)
                    await commit(records, consumer)
                }
            } catch {
                emit("stopped \(error)")
            }
            await consumer.close()
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    private func commit(_ records: [ConsumedRecord], _ consumer: Consumer) async {
        var ends: [Int32: GroupOffset] = [:]
        for record in records { ends[record.partition] = record.commitOffset }
        let offsets = ends.values.sorted { $0.partition < $1.partition }
        let text = offsets.map { "\($0.partition):\($0.offset)" }.joined(separator: " ")
        emit("commit \(text)")
        do {
            try await consumer.commit(offsets)
            emit("committed \(text)")
        } catch {
            emit("uncommitted \(error.code)")
        }
    }
}
