import Essentials
import Metadata

/// Assigns the replicas of a topic's partitions to brokers, one partition at a time.
///
/// The preferred leader is the broker with the fewest leaders of this topic, then of all topics, then the fewest
/// replicas. A follower prefers, in this order: an unused rack, few replicas of this topic, few partitions as this
/// leader's first follower (to spread a failed broker's leaderships), few at this position, and few replicas overall.
/// Ties go round-robin from a random start.
struct ReplicaPlacement {
    struct Candidate {
        var id: NodeID
        var rack: String?
        /// The partitions of all topics whose preferred leader it is.
        var preferred: Int
        /// Replicas of all topics.
        var replicas: Int
    }

    private struct Load {
        var preferred = 0
        var replicas = 0
        /// By leader index: how often the broker is that leader's first follower.
        var firstFollowerCounts: [Int]
        /// Counts by position among the followers.
        var atPosition: [Int] = []
    }

    private var candidates: [Candidate]
    /// What each candidate has been assigned of this topic.
    private var loads: [Load]
    private let rotation: Int
    /// A candidate without a rack counts as a rack of its own.
    private let racks: [Int]

    /// `brokers` are in a fixed order and not empty.
    init(brokers: [Candidate], rotation: Int) {
        candidates = brokers
        loads = Array(
            repeating: Load(firstFollowerCounts: Array(repeating: 0, count: brokers.count)),
            count: brokers.count)
        self.rotation = rotation
        var known: [String: Int] = [:]
        racks = brokers.indices.map { index in
            guard let rack = brokers[index].rack else { return index }
            let number = known[rack] ?? index
            known[rack] = number
            return number
        }
    }

    /// Continues the placement of existing partitions, which the counts in `brokers` must include.
    init(brokers: [Candidate], continuing partitions: some Sequence<PartitionState>) {
        var brokerIndices: [NodeID: Int] = [:]
        for (index, broker) in brokers.enumerated() { brokerIndices[broker.id] = index }
        var last: Int?
        var known: [[Int]] = []
        for partition in partitions {
            last = partition.preferredLeader.flatMap { brokerIndices[$0] } ?? last
            known.append(partition.replicas.map { brokerIndices[$0] ?? -1 })
        }
        self.init(brokers: brokers, rotation: last.map { ($0 + 1) % brokers.count } ?? 0)
        for replicas in known { countPartition(replicas) }
    }

    /// Returns the next partition's replicas, preferred leader first; at most one per broker.
    mutating func next(replicas count: Int) -> [NodeID] {
        let leader = best(of: candidates.indices) { index in
            Cost(
                fields: (
                    loads[index].preferred, candidates[index].preferred,
                    candidates[index].replicas, 0, 0
                ))
        }
        var chosen = [leader]
        while chosen.count < min(count, candidates.count) {
            let followerPosition = chosen.count - 1
            let next = best(of: candidates.indices.filter { !chosen.contains($0) }) { index in
                let load = loads[index]
                return Cost(
                    fields: (
                        chosen.count { racks[$0] == racks[index] }, load.replicas,
                        load.firstFollowerCounts[leader],
                        followerPosition < load.atPosition.count
                            ? load.atPosition[followerPosition] : 0,
                        candidates[index].replicas
                    ))
            }
            chosen.append(next)
        }
        countPartition(chosen)
        candidates[leader].preferred += 1
        for index in chosen { candidates[index].replicas += 1 }
        return chosen.map { candidates[$0].id }
    }

    /// Counts a partition of this topic.
    ///
    /// - Parameter replicas: candidate indices, preferred leader first; -1 for a broker that is not a candidate.
    private mutating func countPartition(_ replicas: [Int]) {
        guard let leader = replicas.first else { return }
        if leader >= 0 { loads[leader].preferred += 1 }
        for (position, index) in replicas.enumerated() where index >= 0 {
            loads[index].replicas += 1
            guard position > 0 else { continue }
            let followerPosition = position - 1
            if followerPosition == 0, leader >= 0 { loads[index].firstFollowerCounts[leader] += 1 }
            while loads[index].atPosition.count <= followerPosition {
                loads[index].atPosition.append(0)
            }
            loads[index].atPosition[followerPosition] += 1
        }
    }

    /// Returns the index with the lowest cost, breaking ties by the rotation.
    private func best(
        of indices: some Sequence<Int>, by cost: (Int) -> Cost
    ) -> Int {
        var winner: (index: Int, cost: Cost, turn: Int)?
        for index in indices {
            let cost = cost(index)
            let turn = (index - rotation + candidates.count) % candidates.count
            if let known = winner, (known.cost, known.turn) < (cost, turn) { continue }
            winner = (index, cost, turn)
        }
        return winner?.index ?? 0
    }

    /// Compared field by field, the most important one first.
    private struct Cost: Comparable {
        var fields: (Int, Int, Int, Int, Int)

        static func == (left: Cost, right: Cost) -> Bool { left.fields == right.fields }
        static func < (left: Cost, right: Cost) -> Bool { left.fields < right.fields }
    }
}
