import Metadata
package import Essentials

/// Plans moves that balance the load of the brokers while copying as little data as possible.
///
/// Nothing moves until a broker deviates from the mean by more than a threshold. The plan is then built greedily, most
/// loaded broker first. Each step narrows the gap between two brokers: it moves a replica, or changes a preferred
/// leader, which copies nothing. Each topic's replicas and leaders are also balanced by count, so a new broker gets its
/// share of idle topics too.
///
/// C15: balancing converges. A step counts only if its source stays above its destination by a margin. The sum of
/// squared loads therefore falls with every step, and small fluctuations do not undo earlier moves.
package struct Balancer: Sendable {
    package typealias Move = ReassignmentPlanner.Move

    /// A dimension of load.
    package enum Measure: Int, CaseIterable, Sendable {
        /// Bytes on disk.
        case size
        /// Bytes written, by clients or by replication.
        case written
        /// Bytes that clients write to and read from the partitions that a broker leads.
        case served
        case requests
        case replicas
        /// Partitions whose preferred leader is the broker.
        case leaders

        /// The smallest mean that deviations are measured against; below it an imbalance is harmless.
        ///
        /// The floor of `served` only filters noise, because moving a leader copies nothing.
        fileprivate var floor: Double {
            switch self {
            case .size: Double(1 << 30)
            case .written: Double(4 << 20)
            case .served: Double(4 << 10)
            case .requests: 4_000
            case .replicas, .leaders: 10
            }
        }

        fileprivate var weight: Double {
            switch self {
            case .size, .written, .served: 2
            case .requests, .replicas, .leaders: 1
            }
        }

        /// How far the source must stay above the destination; larger for measures that fluctuate.
        fileprivate var margin: Double {
            switch self {
            case .written, .served, .requests: 0.2
            case .size: 0.1
            case .replicas, .leaders: 0.05
            }
        }
    }

    /// The imbalance that triggered a plan.
    package enum Reason: Equatable, Sendable {
        /// The disks of this broker are nearly full.
        case fullDisk(NodeID)
        /// A broker deviates from the mean: 0.5 is 50 % above it.
        case uneven(NodeID, Measure, by: Double)
        /// The `replicas` or the `leaders` of a topic are spread unevenly by count.
        case unevenTopic(String, Measure)
    }

    package struct Plan: Equatable, Sendable {
        package var moves: [Move] = []
        /// `nil` if the load is balanced.
        package var reason: Reason?
    }

    /// Limits on one round of moves.
    package struct Limits: Sendable {
        /// The deviation from the mean, as a fraction, that triggers moves; 0 balances as far as possible.
        package var threshold = 0.2
        package var maxMoves = 500
        /// The most bytes to copy; a single larger partition may still move.
        package var maxBytes: Int64 = 8 << 30

        package init() {}

        package static var none: Limits {
            var limits = Limits()
            limits.threshold = 0
            limits.maxMoves = .max
            limits.maxBytes = .max
            return limits
        }
    }

    /// One number for each measure.
    fileprivate typealias LoadVector = SIMD8<Double>

    /// The replicas of one topic, and its preferred leaders.
    fileprivate typealias TopicCounts = SIMD2<Double>

    fileprivate struct Broker {
        var id: NodeID
        var rack: Int
        var isParticipant: Bool
        var load = LoadVector.zero
        /// The bytes that may still be copied to the broker.
        var freeSpace: Double
        /// The size of the largest partition that may be copied to it.
        var maxPartitionBytes: Double
        /// The bytes that should move off its disks.
        var excessBytes: Double
        /// Indices of the partitions that it hosts.
        var partitions: [Int] = []
        var byTopic: [TopicCounts] = []
    }

    fileprivate struct Partition {
        var topic: Int
        /// Indices of brokers, the preferred leader first.
        var replicas: [Int]
        var mayMove: Bool
        var size: Double
        /// The load that each replica puts on its broker.
        var replicaLoad: LoadVector
        /// The additional load on the preferred leader.
        var leaderLoad: LoadVector
    }

    fileprivate struct Step {
        var partition: Int
        var source: Int
        var destination: Int
        var isCopy: Bool
        var gain: Double
    }

    /// No copy may take a disk's usage above this fraction.
    fileprivate static let maxDiskUsage = 0.85
    /// A broker whose disk usage exceeds this sheds replicas until it is down to `maxDiskUsage`.
    fileprivate static let sheddingDiskUsage = 0.9

    /// Leader counts weigh little, so that measured traffic takes precedence.
    private static let topicWeights = TopicCounts(1, 0.25)
    /// While brokers serve less than `lightLoad` bytes a second, traffic is no reason to copy a partition that is larger
    /// than what it serves in `paybackTime` seconds.
    private static let lightLoad = Double(8 << 20)
    private static let paybackTime = 3_600.0

    private let original: [ReassignmentPlanner.Partition]
    private var brokers: [Broker]
    private var partitions: [Partition] = []
    private var participants: [Int]
    /// Normalizes a load to a fraction of the mean.
    private var scale = LoadVector.zero
    private var mean = LoadVector.zero
    private var topicMeans: [TopicCounts] = []
    private let weights = Self.loadVector(\.weight)
    private let margins = Self.loadVector(\.margin)

    /// - Parameter partitions: all partitions of the cluster, since immovable ones also contribute load.
    package init(
        brokers: [ReassignmentPlanner.Broker], partitions: [ReassignmentPlanner.Partition]
    ) {
        var racks: [String: Int] = [:]
        var brokerIndices: [NodeID: Int] = [:]
        self.brokers = brokers.sorted { $0.id < $1.id }.enumerated().map { index, broker in
            brokerIndices[broker.id] = index
            // A broker without a rack counts as a rack of its own.
            let rack = broker.rack.map { racks[$0, default: -1 - racks.count] } ?? index
            if let name = broker.rack { racks[name] = rack }
            return Broker(broker, rack: rack)
        }
        original = partitions.sorted { ($0.topic, $0.number) < ($1.topic, $1.number) }
        participants = self.brokers.indices.filter { [brokers = self.brokers] in
            brokers[$0].isParticipant
        }
        let noCounts = Array(repeating: TopicCounts.zero, count: Set(original.map(\.topic)).count)
        for broker in self.brokers.indices { self.brokers[broker].byTopic = noCounts }
        var topic = 0
        for (index, partition) in original.enumerated() {
            if index > 0, partition.topic != original[index - 1].topic { topic += 1 }
            let replicas = partition.replicas.compactMap { brokerIndices[$0] }
            self.partitions.append(
                Partition(
                    partition, topic: topic, replicas: replicas,
                    // A partition with a replica on an unknown broker stays where it is.
                    mayMove: partition.mayMove && replicas.count == partition.replicas.count))
            for (position, broker) in replicas.enumerated() {
                self.brokers[broker].partitions.append(index)
                add(index, to: broker, isFirst: position == 0)
            }
        }
        participants = participants.filter { !isFullOfImmovableData($0) }
        for broker in participants { mean += self.brokers[broker].load }
        mean /= Double(max(1, participants.count))
        topicMeans = noCounts.indices.map { [brokers = self.brokers, participants] topic in
            participants.reduce(TopicCounts.zero) { $0 + brokers[$1].byTopic[topic] }
                / Double(max(1, participants.count))
        }
        let floors = Self.loadVector(\.floor)
        for measure in Measure.allCases {
            let index = measure.rawValue
            scale[index] = 1 / max(mean[index], floors[index])
        }
    }

    /// Whether a broker's disks are nearly full although it has no movable partition.
    private func isFullOfImmovableData(_ broker: Int) -> Bool {
        brokers[broker].excessBytes > 0
            && !brokers[broker].partitions.contains { partitions[$0].mayMove }
    }

    private static func loadVector(_ value: (Measure) -> Double) -> LoadVector {
        var vector = LoadVector.zero
        for measure in Measure.allCases { vector[measure.rawValue] = value(measure) }
        return vector
    }

    private mutating func add(_ partition: Int, to broker: Int, isFirst: Bool) {
        brokers[broker].load += partitions[partition].replicaLoad
        brokers[broker].byTopic[partitions[partition].topic].x += 1
        if isFirst { addLeader(of: partition, to: broker, sign: 1) }
    }

    private mutating func addLeader(of partition: Int, to broker: Int, sign: Double) {
        brokers[broker].load += partitions[partition].leaderLoad * sign
        brokers[broker].byTopic[partitions[partition].topic].y += sign
    }

    // MARK: Planning

    /// Returns the moves that balance the current load, up to `limits`.
    package func plan(_ limits: Limits = Limits()) -> Plan {
        guard participants.count > 1 else { return Plan() }
        var plan = Plan(reason: reason(over: limits.threshold))
        guard plan.reason != nil || limits.threshold <= 0 else { return plan }
        var next = self
        var changed: Set<Int> = []
        var copied = 0.0
        while let step = next.bestStep() {
            let size = step.isCopy ? partitions[step.partition].size : 0
            let isNew = !changed.contains(step.partition)
            if isNew, changed.count >= limits.maxMoves { break }
            if !changed.isEmpty, copied + size > Double(limits.maxBytes) { break }
            next.apply(step)
            changed.insert(step.partition)
            copied += size
        }
        plan.moves = changed.sorted().compactMap { index in
            let before = original[index]
            let after = next.partitions[index].replicas.map { brokers[$0].id }
            guard after != before.replicas else { return nil }
            return Move(
                topic: before.topic, partition: before.number, from: before.replicas, to: after,
                bytes: before.load.size)
        }
        return plan
    }

    /// Returns the worst imbalance that exceeds `threshold`.
    private func reason(over threshold: Double) -> Reason? {
        if let full = participants.first(where: { brokers[$0].excessBytes > 0 }) {
            return .fullDisk(brokers[full].id)
        }
        var worst: Reason?
        // A deviation exactly at the threshold does not count.
        var largest = threshold + 1e-9
        for index in participants {
            let difference = (brokers[index].load - mean) * scale
            for measure in Measure.allCases where abs(difference[measure.rawValue]) > largest {
                largest = abs(difference[measure.rawValue])
                let share = brokers[index].load[measure.rawValue] / mean[measure.rawValue] - 1
                worst = .uneven(brokers[index].id, measure, by: share)
            }
        }
        // Counts do not fluctuate as traffic does, so they are held closer to the mean.
        return worst ?? unevenTopic(over: threshold / 2)
    }

    /// Returns the first movable topic whose count on some broker is off the mean by at least one.
    private func unevenTopic(over threshold: Double) -> Reason? {
        var checked: Int?
        for (index, partition) in partitions.enumerated()
        where partition.mayMove && partition.topic != checked {
            checked = partition.topic
            for (lane, measure) in [Measure.replicas, .leaders].enumerated() {
                let mean = topicMeans[partition.topic][lane]
                let isUneven = participants.contains { broker in
                    let difference = abs(brokers[broker].byTopic[partition.topic][lane] - mean)
                    return difference > 1 - 1e-9 && difference > mean * threshold + 1e-9
                }
                if isUneven { return .unevenTopic(original[index].topic, measure) }
            }
        }
        return nil
    }

    /// Returns the first worthwhile step, trying the most loaded source and the least loaded destination first.
    private func bestStep() -> Step? {
        let ranked = participants.map { index in
            (index: index, burden: (brokers[index].load * scale * weights).sum())
        }.sorted { left, right in
            let excessBytes = (brokers[left.index].excessBytes, brokers[right.index].excessBytes)
            if excessBytes.0 != excessBytes.1 { return excessBytes.0 > excessBytes.1 }
            return (right.burden, left.index) < (left.burden, right.index)
        }
        for source in ranked {
            for destination in ranked.reversed() where destination.index != source.index {
                if let step = bestStep(from: source.index, to: destination.index) { return step }
            }
        }
        return nil
    }

    private func bestStep(from source: Int, to destination: Int) -> Step? {
        let gap = (brokers[source].load - brokers[destination].load) * scale - margins
        let excessBytes = brokers[source].excessBytes
        var best: (step: Step, rank: Double)?
        for index in brokers[source].partitions where partitions[index].mayMove {
            let isFirst = partitions[index].replicas.first == source
            let isCopy = !partitions[index].replicas.contains(destination)
            let carried: LoadVector
            if isCopy {
                guard mayCopy(index, from: source, to: destination) else { continue }
                carried =
                    partitions[index].replicaLoad + (isFirst ? partitions[index].leaderLoad : .zero)
            } else {
                guard isFirst else { continue }
                carried = partitions[index].leaderLoad
            }
            let share = carried * scale
            var gains = share * (gap - share) * weights
            let served = Measure.served.rawValue
            if isCopy, mean[served] < Self.lightLoad,
                partitions[index].size > carried[served] * Self.paybackTime
            {
                gains[served] = min(0, gains[served])
            }
            let topic = partitions[index].topic
            let counts = TopicCounts(isCopy ? 1 : 0, isFirst ? 1 : 0)
            let topicGap: TopicCounts =
                brokers[source].byTopic[topic] - brokers[destination].byTopic[topic] - 1
            let topicScale = Self.topicWeights / pointwiseMax(topicMeans[topic], .one)
            var gain = gains.sum() + (counts * topicGap * topicScale).sum()
            if isCopy, excessBytes > 0 {
                // Relieving a full disk outweighs every other gain.
                gain +=
                    100 * min(partitions[index].size, excessBytes) * scale[Measure.size.rawValue]
            }
            guard gain > 1e-9 else { continue }
            var rank = gain
            if !isCopy, InternalTopics.contains(original[index].topic) {
                // Moving a coordinator disrupts all of its groups, so other leaders move first.
                rank /= 2
            }
            if let best, best.rank >= rank { continue }
            best = (
                Step(
                    partition: index, source: source, destination: destination, isCopy: isCopy,
                    gain: gain), rank
            )
        }
        return best?.step
    }

    /// C15: no copy goes to a full disk, or to a rack that has more replicas of the partition than the source's.
    private func mayCopy(_ partition: Int, from source: Int, to destination: Int) -> Bool {
        let size = partitions[partition].size
        guard size <= brokers[destination].maxPartitionBytes, size <= brokers[destination].freeSpace
        else {
            return false
        }
        var rackPeers = (source: 0, destination: 0)
        for other in partitions[partition].replicas where other != source {
            if brokers[other].rack == brokers[source].rack { rackPeers.source += 1 }
            if brokers[other].rack == brokers[destination].rack { rackPeers.destination += 1 }
        }
        return rackPeers.destination <= rackPeers.source
    }

    private mutating func apply(_ step: Step) {
        let (index, source, destination) = (step.partition, step.source, step.destination)
        guard let position = partitions[index].replicas.firstIndex(of: source) else { return }
        if step.isCopy {
            partitions[index].replicas[position] = destination
            brokers[source].partitions.removeAll { $0 == index }
            brokers[destination].partitions.append(index)
            brokers[source].load -= partitions[index].replicaLoad
            brokers[source].byTopic[partitions[index].topic].x -= 1
            brokers[source].excessBytes = max(
                0, brokers[source].excessBytes - partitions[index].size)
            brokers[destination].freeSpace -= partitions[index].size
            add(index, to: destination, isFirst: position == 0)
        } else {
            guard let other = partitions[index].replicas.firstIndex(of: destination) else { return }
            partitions[index].replicas.swapAt(position, other)
            addLeader(of: index, to: destination, sign: 1)
        }
        if position == 0 { addLeader(of: index, to: source, sign: -1) }
    }
}

extension Balancer.Broker {
    fileprivate init(_ broker: ReassignmentPlanner.Broker, rack: Int) {
        id = broker.id
        self.rack = rack
        isParticipant = broker.takesReplicas
        guard !broker.disks.isEmpty else {
            (freeSpace, maxPartitionBytes, excessBytes) = (.infinity, .infinity, 0)
            return
        }
        let (total, free) = broker.disks.reduce((0.0, 0.0)) {
            ($0.0 + Double($1.total), $0.1 + Double($1.free))
        }
        let isOverfull = free < total * (1 - Balancer.sheddingDiskUsage)
        excessBytes = isOverfull ? total * (1 - Balancer.maxDiskUsage) - free : 0
        // The broker chooses the directory itself.
        freeSpace = broker.disks.reduce(0) { largest, disk in
            max(largest, Double(disk.free) - Double(disk.total) * (1 - Balancer.maxDiskUsage))
        }
        maxPartitionBytes = freeSpace
        if freeSpace == 0 {
            // Tiny partitions may still come, so that the broker takes a share of the traffic.
            (freeSpace, maxPartitionBytes) = isOverfull ? (-1, -1) : (free / 1_000, free / 10_000)
        }
    }
}

extension Balancer.Partition {
    fileprivate init(
        _ partition: ReassignmentPlanner.Partition, topic: Int, replicas: [Int], mayMove: Bool
    ) {
        self.topic = topic
        self.replicas = replicas
        self.mayMove = mayMove
        let load = partition.load
        size = Double(load.size)
        replicaLoad = .zero
        replicaLoad[Balancer.Measure.replicas.rawValue] = 1
        replicaLoad[Balancer.Measure.size.rawValue] = size
        replicaLoad[Balancer.Measure.written.rawValue] = Double(load.bytesIn)
        leaderLoad = .zero
        leaderLoad[Balancer.Measure.leaders.rawValue] = 1
        leaderLoad[Balancer.Measure.served.rawValue] = Double(load.bytesIn) + Double(load.bytesOut)
        leaderLoad[Balancer.Measure.requests.rawValue] = Double(load.requests)
    }
}
