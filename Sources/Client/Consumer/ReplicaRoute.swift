import Essentials
import NIOCore

/// Chooses the replica for each fetch of a partition: the leader, unless the selector prefers a follower.
struct ReplicaRoute: Sendable {
    enum Step: Hashable, Sendable {
        /// With `sendsRack`, the leader may respond with a preferred read replica instead of records.
        case leader(asks: Bool)
        case replica(NodeID)
    }

    /// The temporary exclusion of a replica that failed or was deselected.
    private struct Rest: Sendable {
        var count: Int
        var end: NIODeadline
    }

    private let selector: any ReplicaSelector
    private let rack: String?
    /// `nil` for the leader.
    private(set) var current: NodeID?
    private var suggestion: NodeID?
    private var nextQuestion = NIODeadline.uptimeNanoseconds(0)
    private var nextChoice = NIODeadline.uptimeNanoseconds(0)
    private var resting: [NodeID: Rest] = [:]
    /// The partition's metadata at the last selection.
    private var known: ClusterMetadata.Partition?

    private static let choiceInterval = TimeAmount.seconds(1)
    private static let questionInterval = Backoff.jittered(
        initial: .seconds(300), limit: .seconds(300))
    private static let rest = Backoff.jittered(initial: .seconds(1), limit: .seconds(60))
    /// How long an earlier exclusion increases the backoff of the next one.
    private static let memory = TimeAmount.seconds(120)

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
    ) -> Step {
        guard !(selector is LeaderSelector), let leader = partition.leader else {
            return .leader(asks: false)
        }
        if partition != known {
            known = partition
            nextQuestion = now
            nextChoice = now
        }
        if selector.asksLeaders, rack != nil, now >= nextQuestion { return .leader(asks: true) }
        if now >= nextChoice {
            nextChoice = now + Self.choiceInterval
            let candidates = partition.isr.filter { $0 == leader || isOffered($0, now: now) }
            let choice = selector.replica(
                for: ReadablePartition(
                    topic: name.topic, partition: name.partition, rack: rack,
                    replicas: candidates.map { broker in
                        ReadablePartition.Replica(
                            broker: broker.rawValue, rack: racks[broker],
                            isLeader: broker == leader,
                            latency: selector.measuresLatency ? latency(broker) : nil)
                    }, current: (current ?? leader).rawValue,
                    suggestion: suggestion.flatMap { candidates.contains($0) ? $0.rawValue : nil }))
            let old = current
            current = choice.map { NodeID($0) }.flatMap {
                $0 != leader && candidates.contains($0) ? $0 : nil
            }
            if let old, old != current { letRest(old, now: now) }
        }
        return current.map { .replica($0) } ?? .leader(asks: false)
    }

    private func isOffered(_ replica: NodeID, now: NIODeadline) -> Bool {
        resting[replica].map { now >= $0.end } ?? true
    }

    private mutating func letRest(_ replica: NodeID, now: NIODeadline) {
        let last = resting[replica].flatMap { $0.end + Self.memory > now ? $0.count : nil } ?? 0
        resting[replica] = Rest(
            count: last + 1, end: now + .init(Self.rest.pause(after: last + 1)))
    }

    // MARK: Results

    /// Stores the leader's preferred read replica, which is `nil` for the leader itself.
    mutating func suggested(_ replica: NodeID?, now: NIODeadline) {
        suggestion = replica
        nextQuestion = now + .init(Self.questionInterval.pause(after: 1))
        nextChoice = now
    }

    /// Excludes a replica that failed, and falls back to the leader.
    mutating func refused(by replica: NodeID, now: NIODeadline) {
        letRest(replica, now: now)
        guard current == replica else { return }
        current = nil
        nextChoice = now + Self.choiceInterval
    }

    /// Returns whether the selected replica is still in the ISR.
    func isInSync(_ partition: ClusterMetadata.Partition?) -> Bool {
        current.map { partition?.isr.contains($0) ?? false } ?? true
    }
}
