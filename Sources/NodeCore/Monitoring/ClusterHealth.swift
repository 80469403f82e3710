package import Essentials
import HashTreeCollections
package import Metadata

/// How many partitions of a cluster lack something.
package struct ClusterHealth: Sendable, Equatable {
    package var partitions = 0
    package var underReplicated = 0
    package var underMinISR = 0
    package var offline = 0
    /// Those that any of these is true of, by name.
    package var troubled: [HealthSummary.Trouble] = []

    /// Looks at every partition, which takes milliseconds where there are many: not for an event loop.
    package init(_ image: MetadataImage) {
        for topic in image.topics.values {
            for (number, state) in topic.partitions.enumerated() {
                partitions += 1
                let wanted = state.finalReplicas.count
                guard state.isr.count < wanted || state.leader == nil else { continue }
                // As for the leader, replicas that are being added do not raise the minimum.
                let minimum = image.minInSyncReplicas(
                    topic: topic.name, replicas: state.settledReplicas.count)
                if state.isr.count < wanted { underReplicated += 1 }
                if state.leader == nil { offline += 1 }
                if state.isr.count < minimum { underMinISR += 1 }
                troubled.append(
                    HealthSummary.Trouble(
                        topic: topic.name, partition: Int32(clamping: number),
                        isOffline: state.leader == nil, isUnderMinISR: state.isr.count < minimum))
            }
        }
        troubled.sort { ($0.topic, $0.partition) < ($1.topic, $1.partition) }
    }
}

extension MetadataImage {
    /// Whether all partitions keep the in-sync replicas that `acks=all` writes need when `broker` stops.
    ///
    /// - Parameter ready: the epochs of the brokers that count (C16); `nil` to count all.
    package func safetyOfStop(of broker: NodeID, ready: [NodeID: BrokerEpoch]? = nil) -> HealthVerdict {
        var needed: [String] = []
        var awaited: Set<NodeID> = []
        for id in partitions(on: broker).sorted() {
            guard let topic = topics[id.topic], let state = partition(id) else { continue }
            let minimum = minInSyncReplicas(topic: topic.name, replicas: state.replicas.count)
            // Where nobody is in sync, this replica may be the one that is waited for.
            let isNeeded =
                state.isr.contains(broker) ? state.isr.count <= minimum : state.isr.isEmpty
            if isNeeded { needed.append("\(topic.name)-\(id.partition)") }
            guard let ready, state.isr.contains(broker) else { continue }
            let unready = state.isr.filter { $0 != broker && ready[$0] != brokers[$0]?.epoch }
            if state.isr.count - unready.count <= minimum { awaited.formUnion(unready) }
        }
        guard !needed.isEmpty else {
            guard !awaited.isEmpty else { return .good }
            let ids = awaited.sorted().map { "\($0)" }.joined(separator: ", ")
            return .bad(
                reason:
                    "without broker \(broker), min.insync.replicas would depend on broker \(ids), "
                    + "which is not ready; wait for that, and see its /readyz for the reason")
        }
        let shown = needed.prefix(3).joined(separator: ", ")
        return .bad(
            reason: "\(counted(needed.count, "partition")) "
                + "(\(shown)\(needed.count > 3 ? ", ..." : "")) would have fewer in-sync replicas than "
                + "min.insync.replicas without broker \(broker); wait until others have caught up, or "
                + "give topics with a single replica more of them")
    }
}
