package import Essentials
import HashTreeCollections
package import Metadata

/// Counts a cluster's under-replicated, under-min-ISR and offline partitions.
package struct ClusterHealth: Sendable, Equatable {
    package var partitions = 0
    package var underReplicated = 0
    package var underMinISR = 0
    package var offline = 0
    /// The partitions in any of these states, sorted by name.
    package var unhealthyPartitions: [HealthSummary.UnhealthyPartition] = []
    /// The under-replicated partitions that have exactly min ISR.
    package var atMinISR = 0
    package var reassigning = 0
    package var withoutPreferredLeader = 0

    /// Scans all partitions, which can take milliseconds; do not call it on an event loop.
    package init(_ image: MetadataImage) {
        for topic in image.topics.values {
            for (number, state) in topic.partitions.enumerated() {
                partitions += 1
                if state.isBeingReassigned { reassigning += 1 }
                if state.leader != state.preferredLeader { withoutPreferredLeader += 1 }
                let replicationFactor = state.finalReplicas.count
                guard state.isr.count < replicationFactor || state.leader == nil else { continue }
                // As on the leader, replicas that are being added do not raise min ISR.
                let minimum = image.minInSyncReplicas(
                    topic: topic.name, replicas: state.originalReplicas.count)
                if state.isr.count < replicationFactor { underReplicated += 1 }
                if state.leader == nil { offline += 1 }
                if state.isr.count < minimum { underMinISR += 1 }
                if state.isr.count == minimum, state.leader != nil { atMinISR += 1 }
                unhealthyPartitions.append(
                    HealthSummary.UnhealthyPartition(
                        topic: topic.name, partition: Int32(clamping: number),
                        isOffline: state.leader == nil, isUnderMinISR: state.isr.count < minimum))
            }
        }
        unhealthyPartitions.sort { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
    }
}

extension MetadataImage {
    /// Returns whether `broker` can stop without taking a partition below min ISR.
    ///
    /// - Parameter ready: the epochs of the ready brokers; `nil` to count all brokers.
    package func safeToStopStatus(of broker: NodeID, ready: [NodeID: BrokerEpoch]? = nil)
        -> HealthStatus
    {
        var partitionsAtRisk: [String] = []
        var unreadyBrokers: Set<NodeID> = []
        for id in partitions(on: broker).sorted() {
            guard let topic = topics[id.topic], let state = partition(id) else { continue }
            let minimum = minInSyncReplicas(topic: topic.name, replicas: state.replicas.count)
            // With an empty ISR, the election may be waiting for this replica.
            let isNeeded =
                state.isr.contains(broker) ? state.isr.count <= minimum : state.isr.isEmpty
            if isNeeded { partitionsAtRisk.append("\(topic.name)-\(id.partition)") }
            guard let ready, state.isr.contains(broker) else { continue }
            // C16: only a broker that is ready in its current registration counts for another's stop.
            let unready = state.isr.filter { $0 != broker && ready[$0] != brokers[$0]?.epoch }
            if state.isr.count - unready.count <= minimum { unreadyBrokers.formUnion(unready) }
        }
        guard !partitionsAtRisk.isEmpty else {
            guard !unreadyBrokers.isEmpty else { return .healthy }
            let ids = unreadyBrokers.sorted().map { "\($0)" }.joined(separator: ", ")
            return .unhealthy(
                reason:
                    "without broker \(broker), min.insync.replicas would depend on broker \(ids), "
                    + "which is not ready; wait until it is, and see its /readyz for the reason")
        }
        let shown = partitionsAtRisk.prefix(3).joined(separator: ", ")
        return .unhealthy(
            reason: "\(counted(partitionsAtRisk.count, "partition")) "
                + "(\(shown)\(partitionsAtRisk.count > 3 ? ", ..." : "")) would have fewer in-sync replicas than "
                + "min.insync.replicas without broker \(broker); wait for other replicas to catch up, or "
                + "increase the replication factor of topics with a single replica")
    }
}
