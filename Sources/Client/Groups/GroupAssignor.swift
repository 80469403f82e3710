/// A strategy for assigning a group's partitions to its members.
public struct GroupAssignor: Sendable {
    /// A group member, as input to a custom assignor.
    public struct Member: Sendable, Hashable {
        public var id: String
        public var instanceID: String?
        public var rack: String?
        /// The topics that the member subscribes to.
        public var topics: Set<String>
        /// The member's previous assignment.
        public var partitions: [TopicPartition]
    }

    /// Assigns each partition to one member that subscribes to its topic, and returns the partitions by member id.
    public typealias Body =
        @Sendable (_ members: [Member], _ partitions: [TopicPartition]) -> [String:
        [TopicPartition]]

    let name: String
    /// `nil` for server-side assignors.
    let body: Body?

    /// Assigns partitions as evenly as possible, with the fewest moves.
    public static let uniform = GroupAssignor(name: "uniform", body: nil)
    /// Assigns ranges per topic, so that equal partition numbers of different topics go to the same member.
    public static let range = GroupAssignor(name: "range", body: nil)
    /// Assigns partitions round-robin.
    public static let roundRobin = GroupAssignor(name: "round-robin", body: nil)

    /// Returns a client-side assignor, which one member runs at each rebalance.
    ///
    /// All members should configure it. If it exceeds the rebalance timeout or returns an invalid assignment, the
    /// coordinator uses `uniform`.
    public static func custom(_ name: String, _ body: @escaping Body) -> GroupAssignor {
        GroupAssignor(name: name, body: body)
    }
}
