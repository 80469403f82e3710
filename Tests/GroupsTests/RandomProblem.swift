import Essentials
import Groups

/// A small group with random subscriptions, racks and previous assignments, derived from a seed.
struct RandomProblem {
    /// Compared in order of priority: each component outweighs the next.
    struct Cost: Comparable {
        /// The sum of the squared partition counts, which is minimal when they are balanced.
        var imbalance = 0
        var moves = 0
        var foreignRacks = 0

        static func < (left: Self, right: Self) -> Bool {
            (left.imbalance, left.moves, left.foreignRacks)
                < (right.imbalance, right.moves, right.foreignRacks)
        }
    }

    let value: AssignmentProblem

    init(seed: UInt64, maxMembers: Int, maxPartitions: Int) {
        var generator = SeededGenerator(seed: seed)
        let racks = ["north", "south", "west"]
        let topicCount = Int.random(in: 1...3, using: &generator)
        var topics: [GroupTopic] = []
        for number in 1...topicCount {
            let count = Int.random(in: 0...(maxPartitions / topicCount), using: &generator)
            topics.append(AssignorTests.topic(number, count))
        }
        let isEqual = Bool.random(using: &generator)
        let hasRacks = Bool.random(using: &generator)
        var members: [AssignmentProblem.Member] = []
        for number in 1...Int.random(in: 1...maxMembers, using: &generator) {
            let subscribed = topics.filter { _ in isEqual || Bool.random(using: &generator) }
            var member = AssignorTests.member("member \(number)", of: subscribed)
            if hasRacks, Int.random(in: 0..<4, using: &generator) > 0 {
                member.rack = racks.randomElement(using: &generator)
            }
            members.append(member)
        }
        // Some partitions have a previous owner, which may have unsubscribed.
        for topic in topics {
            for number in 0..<topic.partitionCount + 1 where Bool.random(using: &generator) {
                let owner = Int.random(in: 0..<members.count, using: &generator)
                members[owner].current.append(
                    TopicPartition(topic: topic.id, partition: Int32(number)))
            }
        }
        let wanted = members.reduce(into: Set<TopicID>()) { $0.formUnion($1.topics) }
        value = AssignmentProblem(
            members: members, topics: topics.filter { wanted.contains($0.id) }
        ) { partition in
            let first = Int(partition.partition) + Int(partition.topic.low)
            return Set([racks[first % 3], racks[first * 2 % 3]])
        }
    }

    static func partitions(of problem: AssignmentProblem) -> [TopicPartition] {
        problem.topics.flatMap { topic in
            (0..<topic.partitionCount).map {
                TopicPartition(topic: topic.id, partition: Int32($0))
            }
        }.sorted()
    }

    func cost(of shares: [String: [TopicPartition]]) -> Cost {
        value.members.reduce(into: Cost()) { cost, member in
            let share = shares[member.id] ?? []
            cost.imbalance += share.count * share.count
            for partition in share { add(partition, of: member, to: &cost) }
        }
    }

    private func add(
        _ partition: TopicPartition, of member: AssignmentProblem.Member, to cost: inout Cost
    ) {
        if !member.current.contains(partition) { cost.moves += 1 }
        if let rack = member.rack, !value.racks(partition).contains(rack) { cost.foreignRacks += 1 }
    }

    /// The cost of the best assignment, found by exhaustive search.
    func leastCost() -> Cost {
        var best = Cost(imbalance: .max)
        var counts = [Int](repeating: 0, count: value.members.count)
        func go(on partitions: ArraySlice<TopicPartition>, _ cost: Cost) {
            guard let partition = partitions.first else {
                best = min(best, cost)
                return
            }
            for (place, member) in value.members.enumerated()
            where member.topics.contains(partition.topic) {
                var cost = cost
                cost.imbalance += 2 * counts[place] + 1
                add(partition, of: member, to: &cost)
                counts[place] += 1
                go(on: partitions.dropFirst(), cost)
                counts[place] -= 1
            }
        }
        go(on: Self.partitions(of: value)[...], Cost())
        return best
    }
}
