import Essentials

/// An `AssignmentProblem` in canonical order, with members, topics and partitions replaced by indexes.
struct AssignmentTable {
    /// Static members come first, sorted by instance id, so a restart does not change their position.
    let members: [AssignmentProblem.Member]
    /// Sorted by name, which makes assignments predictable.
    let topics: [GroupTopic]
    /// For each topic, the members that subscribe to it, in ascending order.
    let subscribers: [[Int]]
    /// The index of each topic's first partition, followed by the total partition count.
    private let firstPartitions: [Int]
    private let topicNumbers: [TopicID: Int]
    let racks: @Sendable (TopicPartition) -> Set<String>

    init(_ problem: AssignmentProblem) {
        func sortKey(_ member: AssignmentProblem.Member) -> (Int, String, String) {
            (member.instance == nil ? 1 : 0, member.instance ?? "", member.id)
        }
        members = problem.members.sorted { sortKey($0) < sortKey($1) }
        topics = problem.topics.sorted { ($0.name, $0.id) < ($1.name, $1.id) }
        var numbers: [TopicID: Int] = [:]
        var first = [0]
        for (number, topic) in topics.enumerated() {
            numbers[topic.id] = number
            first.append(first[number] + max(0, topic.partitionCount))
        }
        var subscribers = [[Int]](repeating: [], count: topics.count)
        for (member, value) in members.enumerated() {
            for topic in value.topics {
                if let number = numbers[topic] { subscribers[number].append(member) }
            }
        }
        self.subscribers = subscribers
        firstPartitions = first
        topicNumbers = numbers
        racks = problem.racks
    }

    var partitionCount: Int { firstPartitions[topics.count] }

    func partitions(of topic: Int) -> Range<Int> {
        firstPartitions[topic]..<firstPartitions[topic + 1]
    }

    func partition(_ number: Int, of topic: Int) -> TopicPartition {
        TopicPartition(
            topic: topics[topic].id, partition: Int32(number - firstPartitions[topic]))
    }

    /// Returns each partition's owner in the previous assignment.
    ///
    /// Ignores deleted partitions and topics that the owner has unsubscribed from. Of several owners, the first wins.
    func currentOwners() -> [Int?] {
        var owners = [Int?](repeating: nil, count: partitionCount)
        for (member, value) in members.enumerated() {
            for current in value.current where value.topics.contains(current.topic) {
                guard let topic = topicNumbers[current.topic] else { continue }
                let number = firstPartitions[topic] + Int(current.partition)
                guard partitions(of: topic).contains(number), owners[number] == nil else {
                    continue
                }
                owners[number] = member
            }
        }
        return owners
    }

    /// Converts owner indexes to a sorted list of partitions per member id.
    func assignments(_ owners: [Int?]) -> [String: [TopicPartition]] {
        var assignments = [[TopicPartition]](repeating: [], count: members.count)
        for topic in topics.indices.sorted(by: { topics[$0].id < topics[$1].id }) {
            for number in partitions(of: topic) {
                if let owner = owners[number] {
                    assignments[owner].append(partition(number, of: topic))
                }
            }
        }
        return Dictionary(
            zip(members.map(\.id), assignments),
            uniquingKeysWith: { first, second in first + second })
    }
}
