import Essentials
import NIOCore

/// Chooses the replica for each fetch of a partition: the leader, unless the selector prefers a follower.
struct ReadReplicaRouter: Sendable {
    enum Target: Hashable, Sendable {
        /// With `sendsRack`, the leader may respond with a preferred read replica instead of records.
        case leader(sendsRack: Bool)
        case replica(NodeID)
    }

    /// The temporary exclusion of a replica that failed or was deselected.
    private struct Exclusion: Sendable {
        var count: Int
        var end: NIODeadline
    }

    private let selector: any ReplicaSelector
    private let rack: String?
    /// `nil` for the leader.
    private(set) var current: NodeID?
    private var preferredReplica: NodeID?
    private var nextRackQueryAt = NIODeadline.uptimeNanoseconds(0)
    private var nextSelectionAt = NIODeadline.uptimeNanoseconds(0)
    private var excluded: [NodeID: Exclusion] = [:]
    /// The partition's metadata at the last selection.
    private var lastMetadata: ClusterMetadata.Partition?

    private static let selectionInterval = TimeAmount.seconds(1)
    private static let rackQueryInterval = Backoff.jittered(
        initial: .seconds(300), limit: .seconds(300))
    private static let exclusionBackoff = Backoff.jittered(
        initial: .seconds(1), limit: .seconds(60))
    /// How long an earlier exclusion increases the backoff of the next one.
    private static let exclusionHistory = TimeAmount.seconds(120)

    init(_ configuration: ConsumerConfiguration) {
        rack = configuration.rack
        selector = configuration.replicaSelector ?? (rack == nil ? .leader : .preferred)
    }

    /// Returns the target of the next fetch.
    ///
    /// - Parameter latency: Returns a broker's round-trip time. Called only if the selector measures latency.
    mutating func next(
        for name: TopicPartition, _ partition: ClusterMetadata.Partition, now: NIODeadline,
        racks: [NodeID: String], latency: (NodeID) -> Duration?
    ) -> Target {
        guard !(selector is LeaderSelector), let leader = partition.leader else {
            return .leader(sendsRack: false)
        }
        if partition != lastMetadata {
            lastMetadata = partition
            nextRackQueryAt = now
            nextSelectionAt = now
        }
        if selector.usesPreferredReadReplica, rack != nil, now >= nextRackQueryAt {
            return .leader(sendsRack: true)
        }
        if now >= nextSelectionAt {
            nextSelectionAt = now + Self.selectionInterval
            let candidates = partition.isr.filter { $0 == leader || isEligible($0, now: now) }
            let choice = selector.replica(
                for: PartitionView(
                    topic: name.topic, partition: name.partition, rack: rack,
                    replicas: candidates.map { broker in
                        PartitionView.Replica(
                            broker: broker.rawValue, rack: racks[broker],
                            isLeader: broker == leader,
                            latency: selector.measuresLatency ? latency(broker) : nil)
                    }, current: (current ?? leader).rawValue,
                    preferredReadReplica: preferredReplica.flatMap {
                        candidates.contains($0) ? $0.rawValue : nil
                    }))
            let old = current
            current = choice.map { NodeID($0) }.flatMap {
                $0 != leader && candidates.contains($0) ? $0 : nil
            }
            if let old, old != current { exclude(old, now: now) }
        }
        return current.map { .replica($0) } ?? .leader(sendsRack: false)
    }

    private func isEligible(_ replica: NodeID, now: NIODeadline) -> Bool {
        excluded[replica].map { now >= $0.end } ?? true
    }

    private mutating func exclude(_ replica: NodeID, now: NIODeadline) {
        let last =
            excluded[replica].flatMap { $0.end + Self.exclusionHistory > now ? $0.count : nil } ?? 0
        excluded[replica] = Exclusion(
            count: last + 1, end: now + .init(Self.exclusionBackoff.delay(after: last + 1)))
    }

    // MARK: Results

    /// Stores the leader's preferred read replica, which is `nil` for the leader itself.
    mutating func setPreferredReplica(_ replica: NodeID?, now: NIODeadline) {
        preferredReplica = replica
        nextRackQueryAt = now + .init(Self.rackQueryInterval.delay(after: 1))
        nextSelectionAt = now
    }

    /// Excludes a replica that failed, and falls back to the leader.
    mutating func recordFailure(of replica: NodeID, now: NIODeadline) {
        exclude(replica, now: now)
        guard current == replica else { return }
        current = nil
        nextSelectionAt = now + Self.selectionInterval
    }

    /// Returns whether the selected replica is still in the ISR.
    func isInSync(_ partition: ClusterMetadata.Partition?) -> Bool {
        current.map { partition?.isr.contains($0) ?? false } ?? true
    }
}
