import CommandSupport
import Essentials
import Millrace

/// The progress of reassignments, as reported by the brokers.
struct ReassignmentProgress {
    struct Partition {
        var name: Millrace.TopicPartition
        var description: PartitionDescription
        /// The bytes copied so far, out of `totalBytes`.
        var copiedBytes: Int64
        var totalBytes: Int64

        /// The offline target replicas, which block the reassignment.
        var offlineTargets: [Int32] {
            description.targetReplicas.filter { description.offlineReplicas.contains($0) }
        }

        var removingReplicas: [Int32] {
            description.replicas.filter { !description.targetReplicas.contains($0) }
        }
    }

    /// The partitions being reassigned.
    private(set) var partitions: [Partition] = []
    /// The replicas of the selected partitions that are not being reassigned.
    private(set) var stableReplicas: [Millrace.TopicPartition: [Int32]] = [:]

    /// The bytes left to copy.
    var remainingBytes: Int64 { max(0, totalBytes - copiedBytes) }

    var copiedBytes: Int64 { partitions.reduce(0) { $0 + $1.copiedBytes } }
    var totalBytes: Int64 { partitions.reduce(0) { $0 + $1.totalBytes } }

    /// - Parameter isSelected: Selects the partitions to include.
    init(
        by admin: Admin, where isSelected: (Millrace.TopicPartition) -> Bool
    ) async throws(MillraceError) {
        var moving: [(name: Millrace.TopicPartition, description: PartitionDescription)] = []
        for topic in try await admin.listTopics() {
            for partition in topic.partitions {
                let name = Millrace.TopicPartition(
                    topic: topic.name, partition: partition.partition)
                guard isSelected(name) else { continue }
                if partition.targetReplicas.isEmpty {
                    stableReplicas[name] = partition.replicas
                } else {
                    moving.append((name, partition))
                }
            }
        }
        guard !moving.isEmpty else { return }
        var sizes: [Millrace.TopicPartition: [Int32: Int64]] = [:]
        let logs = try await admin.describeLogs(ofAll: Set(moving.map(\.name.topic)).sorted())
        for log in logs where log.move == nil {
            let name = Millrace.TopicPartition(topic: log.topic, partition: log.partition)
            sizes[name, default: [:]][log.broker] = log.size
        }
        partitions = moving.map { name, description in
            let logs = sizes[name] ?? [:]
            let fullSize = description.leader.flatMap { logs[$0] } ?? logs.values.max() ?? 0
            let adding = description.addingReplicas
            return Partition(
                name: name, description: description,
                copiedBytes: adding.reduce(0) { $0 + min(fullSize, logs[$1] ?? 0) },
                totalBytes: fullSize * Int64(adding.count))
        }
    }

    var table: [String] {
        var table = Table("PARTITION", "REPLICAS", "ISR", "ADDING", "REMOVING", "COPIED", "")
        for partition in partitions {
            let waits = partition.offlineTargets.map { "\($0)" }.joined(separator: ", ")
            table.add(
                "\(partition.name)", idList(partition.description.replicas),
                idList(partition.description.isr), idList(partition.description.addingReplicas),
                idList(partition.removingReplicas),
                "\(byteText(partition.copiedBytes)) of \(byteText(partition.totalBytes))",
                waits.isEmpty ? "" : "waiting for broker \(waits)")
        }
        return table.lines
    }

    var json: JSONValue {
        .array(
            partitions.map { partition in
                .object([
                    ("topic", .string(partition.name.topic)),
                    ("partition", JSONValue(partition.name.partition)),
                    ("replicas", JSONValue(partition.description.replicas)),
                    ("isr", JSONValue(partition.description.isr)),
                    ("target", JSONValue(partition.description.targetReplicas)),
                    ("adding", JSONValue(partition.description.addingReplicas)),
                    ("removing", JSONValue(partition.removingReplicas)),
                    ("copied", JSONValue(partition.copiedBytes)),
                    ("total", JSONValue(partition.totalBytes)),
                    ("waitingFor", JSONValue(partition.offlineTargets)),
                ])
            })
    }

}
