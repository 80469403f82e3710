internal import Essentials
internal import NIOCore

/// Which replica a partition is read from, from one fetch to the next: the leader, until a selector prefers another.
struct ReplicaRoute: Sendable {
    enum Step: Hashable, Sendable {
        /// - asks: the leader is told the reader's rack, and may name another replica in place of records.
        case leader(asks: Bool)
        case replica(NodeID)
    }

    /// A replica that refused, or was left for another one.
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
    /// What the metadata said when a replica was last chosen.
    private var known: ClusterMetadata.Partition?

    private static let choiceInterval = TimeAmount.seconds(1)
    private static let questionInterval = Backoff.jittered(
        initial: .seconds(300), limit: .seconds(300))
    private static let rest = Backoff.jittered(initial: .seconds(1), limit: .seconds(60))
    /// After this time a replica's earlier refusals count no longer.
    private static let memory = TimeAmount.seconds(120)

    init(_ configuration: ConsumerConfiguration) {
        rack = configuration.rack
        selector = configuration.replicaSelector ?? (rack == nil ? .leader : .preferred)
    }

    /// Where the next fetch goes.
    ///
    /// - Parameter latency: how quickly a broker answers; asked only if the selector wants to know.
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

    // MARK: What came of it

    /// The leader was told the rack, and has named a replica; `nil` if it serves the reader itself.
    mutating func suggested(_ replica: NodeID?, now: NIODeadline) {
        suggestion = replica
        nextQuestion = now + .init(Self.questionInterval.pause(after: 1))
        nextChoice = now
    }

    /// A replica did not serve the reader, who goes back to the leader for now.
    mutating func refused(by replica: NodeID, now: NIODeadline) {
        letRest(replica, now: now)
        guard current == replica else { return }
        current = nil
        nextChoice = now + Self.choiceInterval
    }

    /// Whether the replica that is read from is still in sync.
    func isInSync(_ partition: ClusterMetadata.Partition?) -> Bool {
        current.map { partition?.isr.contains($0) ?? false } ?? true
    }
}
