package import Essentials

/// The input of an assignor: a group's members and subscribed topics.
package struct AssignmentProblem: Sendable {
    package struct Member: Equatable, Sendable {
        package var id: String
        /// The instance id, which keeps the member's position stable across restarts.
        package var instance: String?
        package var rack: String?
        package var topics: Set<TopicID>
        /// The previous assignment, which may include deleted partitions or overlap with other members'.
        package var current: [TopicPartition]

        package init(
            id: String, instance: String? = nil, rack: String? = nil, topics: Set<TopicID>,
            current: [TopicPartition] = []
        ) {
            self.id = id
            self.instance = instance
            self.rack = rack
            self.topics = topics
            self.current = current
        }
    }

    package var members: [Member]
    /// The topics with at least one subscriber.
    package var topics: [GroupTopic]
    /// Returns the racks with a replica of a partition; called only if members have racks.
    package var racks: @Sendable (TopicPartition) -> Set<String>

    package init(
        members: [Member], topics: [GroupTopic],
        racks: @escaping @Sendable (TopicPartition) -> Set<String> = { _ in [] }
    ) {
        self.members = members
        self.topics = topics
        self.racks = racks
    }
}

/// A server-side assignor.
///
/// G2: each partition goes to exactly one subscriber of its topic, independent of the order of members and topics.
package enum Assignor: String, Sendable, CaseIterable {
    /// Optimizes for balance, then stickiness, then rack locality.
    case uniform
    /// Assigns a contiguous range of each topic, which co-locates equally numbered partitions of different topics.
    case range
    /// Assigns partitions in rotation across all topics.
    case roundRobin = "round-robin"

    /// Returns the partitions of each member, with an entry for every member.
    package func assign(_ problem: AssignmentProblem) -> [String: [TopicPartition]] {
        let table = AssignmentTable(problem)
        let owners =
            switch self {
            case .uniform: UniformAssignment.owners(table)
            case .range: Self.assignRanges(table)
            case .roundRobin: Self.assignRoundRobin(table)
            }
        return table.assignments(owners)
    }

    private static func assignRanges(_ table: AssignmentTable) -> [Int?] {
        var owners = [Int?](repeating: nil, count: table.partitionCount)
        for (topic, members) in table.subscribers.enumerated() where !members.isEmpty {
            let partitions = table.partitions(of: topic)
            let (share, larger) = partitions.count.quotientAndRemainder(dividingBy: members.count)
            var start = partitions.lowerBound
            for (index, member) in members.enumerated() {
                let end = start + share + (index < larger ? 1 : 0)
                for partition in start..<end { owners[partition] = member }
                start = end
            }
        }
        return owners
    }

    private static func assignRoundRobin(_ table: AssignmentTable) -> [Int?] {
        var owners = [Int?](repeating: nil, count: table.partitionCount)
        var turn = 0
        for (topic, members) in table.subscribers.enumerated() where !members.isEmpty {
            // Skip to the next member that subscribes to this topic.
            var index = members.firstIndex { $0 >= turn } ?? members.count
            for partition in table.partitions(of: topic) {
                if index == members.count { index = 0 }
                owners[partition] = members[index]
                turn = members[index] + 1
                index += 1
            }
        }
        return owners
    }
}
