import Metadata
import Millrace

/// A partition that is offline or has out-of-sync replicas.
struct UnderReplicatedPartition {
    let topic: String
    let description: PartitionDescription
    /// The effective `min.insync.replicas`.
    let minInSyncReplicas: Int

    var name: String { "\(topic)-\(description.partition)" }
    var isOffline: Bool { description.leader == nil }
    /// Whether the partition rejects `acks=all` writes.
    var isUnderMinISR: Bool { description.isr.count < minInSyncReplicas }
}

extension Admin {
    /// Returns the offline and under-replicated partitions of these topics.
    func underReplicatedPartitions(
        of topics: [TopicDescription]
    ) async throws(MillraceError) -> [UnderReplicatedPartition] {
        var found: [UnderReplicatedPartition] = []
        for topic in topics {
            let affected = topic.partitions.filter {
                $0.leader == nil || !$0.laggingReplicas.isEmpty
            }
            guard !affected.isEmpty else { continue }
            let name = "min.insync.replicas"
            let configs: [ConfigEntry]
            do throws(MillraceError) {
                configs = try await describeConfigs(of: .topic(topic.name), names: [name])
            } catch {
                // The topic has been deleted since it was listed.
                guard error.code == .unknownTopicOrPartition else { throw error }
                continue
            }
            // The described default is that of partition 0, but the real one depends on each partition's replica count.
            let configured = configs.first { $0.source != .default }.flatMap { Int($0.value) }
            found += affected.map { partition in
                let replicas = partition.replicas.count - partition.addingReplicas.count
                let minimum = configured ?? MetadataImage.minInSyncReplicas(forReplicas: replicas)
                return UnderReplicatedPartition(
                    topic: topic.name, description: partition,
                    minInSyncReplicas: min(minimum, replicas))
            }
        }
        return found
    }
}
