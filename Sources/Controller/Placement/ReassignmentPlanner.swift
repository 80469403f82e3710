package import Essentials

/// Plans the fewest replica moves that drain brokers or change a replication factor.
///
/// A new replica prefers, in this order: a rack that its partition does not use yet, the broker with the fewest
/// replicas of the topic, and the broker with the fewest replicas overall.
package struct ReassignmentPlanner: Sendable {
    package struct Broker: Equatable, Sendable {
        package var id: NodeID
        /// A broker without a rack counts as a rack of its own.
        package var rack: String?
        /// Whether the broker may be given new replicas.
        package var takesReplicas: Bool
        /// The file systems of its log directories; empty if unknown.
        package var disks: [DiskSpace]

        package init(
            id: NodeID, rack: String? = nil, takesReplicas: Bool = true, disks: [DiskSpace] = []
        ) {
            self.id = id
            self.rack = rack
            self.takesReplicas = takesReplicas
            self.disks = disks
        }
    }

    package struct Partition: Equatable, Sendable {
        package var topic: String
        package var number: Int32
        /// The preferred leader first.
        package var replicas: [NodeID]
        package var load: PartitionLoad
        /// Whether `Balancer` may change its replicas or its preferred leader.
        package var mayMove: Bool

        package init(
            topic: String, number: Int32, replicas: [NodeID], load: PartitionLoad = .zero,
            mayMove: Bool = true
        ) {
            self.topic = topic
            self.number = number
            self.replicas = replicas
            self.load = load
            self.mayMove = mayMove
        }

        fileprivate var name: String { "\(topic)-\(number)" }
    }

    /// A change of one partition's replicas.
    package struct Move: Equatable, Sendable {
        package var topic: String
        package var partition: Int32
        package var from: [NodeID]
        package var to: [NodeID]
        package var bytes: Int64

        package init(
            topic: String, partition: Int32, from: [NodeID], to: [NodeID], bytes: Int64
        ) {
            self.topic = topic
            self.partition = partition
            self.from = from
            self.to = to
            self.bytes = bytes
        }

        /// The brokers that must copy the log.
        package var added: [NodeID] { to.filter { !from.contains($0) } }
    }

    private struct Load {
        var replicas = 0
        var preferred = 0
        var byTopic: [String: Int] = [:]
    }

    private let brokers: [Broker]
    private let racks: [NodeID: String]
    private let original: [Partition]
    private var partitions: [Partition]
    private var loads: [NodeID: Load] = [:]

    /// - Parameter partitions: all partitions of the cluster, since each contributes to the brokers' load.
    package init(brokers: [Broker], partitions: [Partition]) {
        self.brokers = brokers.sorted { $0.id < $1.id }
        racks = Dictionary(
            brokers.map { ($0.id, $0.rack.map { "rack \($0)" } ?? "broker \($0.id)") },
            uniquingKeysWith: { first, _ in first })
        self.partitions = partitions.sorted { ($0.topic, $0.number) < ($1.topic, $1.number) }
        original = self.partitions
        for partition in self.partitions { count(partition, by: 1) }
    }

    private mutating func count(_ partition: Partition, by sign: Int) {
        for broker in partition.replicas {
            loads[broker, default: Load()].replicas += sign
            loads[broker]?.byTopic[partition.topic, default: 0] += sign
        }
        if let first = partition.replicas.first { loads[first]?.preferred += sign }
    }

    private mutating func change(_ index: Int, to replicas: [NodeID]) {
        count(partitions[index], by: -1)
        partitions[index].replicas = replicas
        count(partitions[index], by: 1)
    }

    private var moves: [Move] {
        zip(original, partitions).compactMap { before, after in
            guard before.replicas != after.replicas else { return nil }
            return Move(
                topic: before.topic, partition: before.number, from: before.replicas,
                to: after.replicas, bytes: before.load.size)
        }
    }

    private func rack(_ broker: NodeID) -> String { racks[broker] ?? "broker \(broker)" }

    /// Returns the best broker for a replica in addition to `others`, if any.
    private func best(
        beside others: [NodeID], of topic: String, isPreferred: Bool, without excluded: Set<NodeID>
    ) -> NodeID? {
        var winner: (id: NodeID, cost: [Int])?
        for broker in brokers
        where broker.takesReplicas && !others.contains(broker.id) && !excluded.contains(broker.id) {
            let load = loads[broker.id] ?? Load()
            let cost = [
                others.count { rack($0) == rack(broker.id) }, load.byTopic[topic] ?? 0,
                isPreferred ? load.preferred : 0, load.replicas,
            ]
            if let winner, !cost.lexicographicallyPrecedes(winner.cost) { continue }
            winner = (broker.id, cost)
        }
        return winner?.id
    }

    // MARK: Plans

    /// Returns the moves that take every replica off these brokers.
    ///
    /// - Throws: if too few brokers would be left for some partition.
    package func drain(_ drained: Set<NodeID>) throws(Failure) -> [Move] {
        var plan = self
        for index in partitions.indices {
            let partition = partitions[index]
            var replicas = partition.replicas
            for position in replicas.indices where drained.contains(replicas[position]) {
                let others = replicas.filter { !drained.contains($0) }
                let next = plan.best(
                    beside: others, of: partition.topic, isPreferred: position == 0,
                    without: drained)
                guard let next else {
                    throw Failure(
                        .invalidReplicationFactor,
                        "\(partition.name) has \(replicas.count) replicas, and too few other brokers are active and "
                            + "uncordoned; start another broker, or lower the replication factor first: "
                            + "millrace partition reassign \(partition.topic) --replication-factor "
                            + "\(max(1, replicas.count - 1))")
                }
                replicas[position] = next
            }
            if replicas != partition.replicas { plan.change(index, to: replicas) }
        }
        return plan.moves
    }

    /// Returns the moves that give each partition of these topics `factor` replicas.
    ///
    /// - Throws: if there are too few brokers.
    package func setReplicationFactor(
        _ factor: Int, of topics: Set<String>
    ) throws(Failure) -> [Move] {
        var plan = self
        for index in partitions.indices where topics.contains(partitions[index].topic) {
            let partition = partitions[index]
            var replicas = partition.replicas
            while replicas.count < factor {
                let next = plan.best(
                    beside: replicas, of: partition.topic, isPreferred: false, without: [])
                guard let next else {
                    throw Failure(
                        .invalidReplicationFactor,
                        "\(partition.name) can't have \(factor) replicas: too few brokers are active and "
                            + "uncordoned")
                }
                replicas.append(next)
            }
            while replicas.count > max(1, factor) {
                replicas.remove(at: plan.replicaToRemove(replicas))
            }
            if replicas != partition.replicas { plan.change(index, to: replicas) }
        }
        return plan.moves
    }

    /// Returns the index of the replica to remove.
    ///
    /// It prefers, in this order: a broker that takes no replicas, a rack with several, a follower, the fullest broker.
    private func replicaToRemove(_ replicas: [NodeID]) -> Int {
        let available = Set(brokers.filter(\.takesReplicas).map(\.id))
        func keepScore(_ position: Int) -> [Int] {
            let broker = replicas[position]
            return [
                available.contains(broker) ? 1 : 0,
                -replicas.count { rack($0) == rack(broker) }, position == 0 ? 1 : 0,
                -(loads[broker]?.replicas ?? 0), -position,
            ]
        }
        return replicas.indices.min { keepScore($0).lexicographicallyPrecedes(keepScore($1)) } ?? 0
    }
}
