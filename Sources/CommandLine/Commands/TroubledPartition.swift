import Metadata
import Millrace

/// A partition with fewer in-sync replicas than it should have.
struct TroubledPartition {
    let topic: String
    let description: PartitionDescription
    /// How many in-sync replicas an acks=all write needs.
    let minInSyncReplicas: Int

    var name: String { "\(topic)-\(description.partition)" }
    var isOffline: Bool { description.leader == nil }
    /// Whether acks=all writes are refused.
    var isUnderMinISR: Bool { description.isr.count < minInSyncReplicas }
}

extension Admin {
    /// Those of these topics' partitions that lack something.
    func troubledPartitions(
        of topics: [TopicDescription]
    ) async throws(MillraceError) -> [TroubledPartition] {
        var found: [TroubledPartition] = []
        for topic in topics {
            let troubled = topic.partitions.filter {
                $0.leader == nil || !$0.laggingReplicas.isEmpty
            }
            guard !troubled.isEmpty else { continue }
            let name = "min.insync.replicas"
            let configs: [ConfigEntry]
            do throws(MillraceError) {
                configs = try await describeConfigs(of: .topic(topic.name), names: [name])
            } catch {
                // The topic has been deleted since it was listed.
                guard error.code == .unknownTopicOrPartition else { throw error }
                continue
            }
            // The default that is described is that of partition 0, but it depends on each partition's replicas.
            let configured = configs.first { $0.source != .default }.flatMap { Int($0.value) }
            found += troubled.map { partition in
                let replicas = partition.replicas.count - partition.addingReplicas.count
                let minimum = configured ?? MetadataImage.minInSyncReplicas(forReplicas: replicas)
                return TroubledPartition(
                    topic: topic.name, description: partition,
                    minInSyncReplicas: min(minimum, replicas))
            }
        }
        return found
    }
}
