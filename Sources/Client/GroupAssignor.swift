/// How the partitions of a group are shared out among its members.
public struct GroupAssignor: Sendable {
    /// A member of the group, for an assignor.
    public struct Member: Sendable, Hashable {
        public var id: String
        public var instanceID: String?
        public var rack: String?
        /// The topics that the member subscribes to.
        public var topics: Set<String>
        /// What it has by the last assignment.
        public var partitions: [TopicPartition]
    }

    /// Shares out `partitions`: each to one member, by its id, that subscribes to its topic.
    public typealias Body =
        @Sendable (_ members: [Member], _ partitions: [TopicPartition]) -> [String:
        [TopicPartition]]

    let name: String
    /// `nil` for those that the coordinator carries out.
    let body: Body?

    /// As evenly as possible, and with as few moves.
    public static let uniform = GroupAssignor(name: "uniform", body: nil)
    /// By topic, in ranges, so that equal partition numbers of several topics go to the same member.
    public static let range = GroupAssignor(name: "range", body: nil)
    /// In turns.
    public static let roundRobin = GroupAssignor(name: "round-robin", body: nil)

    /// One of your own, carried out by a member whenever the group changes.
    ///
    /// All members are to name it. If it takes longer than the rebalance timeout, or its answer makes no sense,
    /// the partitions are shared out by `uniform`.
    public static func custom(_ name: String, _ body: @escaping Body) -> GroupAssignor {
        GroupAssignor(name: name, body: body)
    }
}
