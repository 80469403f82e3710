import Essentials

/// Kafka's embedded `consumer` protocol, in which classic members exchange subscriptions and assignments.
///
/// The coordinator uses it to assign partitions to classic members and to describe groups.
enum ConsumerProtocol {
    static let type = "consumer"

    /// Partitions of one topic, identified by name.
    struct Partitions: Equatable {
        var topic: String
        var numbers: [Int32]
    }

    /// A member's subscription, in any version.
    struct Subscription: Equatable {
        var topics: [String] = []
        /// The partitions owned at join time; empty with eager rebalancing.
        var owned: [Partitions] = []
        var rack: String?

        /// - Throws: `CORRUPT_MESSAGE`.
        init(_ bytes: [UInt8]) throws(Failure) {
            var reader = KafkaFieldReader(bytes)
            let version = try reader.readInt16()
            for _ in 0..<(try reader.readTopicCount(minSize: 2)) {
                topics.append(try reader.readTopicName())
            }
            _ = try reader.readBytes()
            guard version >= 1, !reader.isAtEnd else { return }
            owned = try reader.readPartitions()
            guard version >= 3, !reader.isAtEnd else { return }
            _ = try reader.readInt32()
            rack = try reader.readOptionalString()
        }
    }

    /// - Throws: `CORRUPT_MESSAGE`.
    static func assignment(_ bytes: [UInt8]) throws(Failure) -> [Partitions] {
        // An empty assignment may be encoded as zero bytes.
        guard !bytes.isEmpty else { return [] }
        var reader = KafkaFieldReader(bytes)
        _ = try reader.readInt16()
        return try reader.readPartitions()
    }

    /// Encodes a subscription without owned partitions.
    static func encoded(topics: [String]) -> [UInt8] {
        var writer = KafkaFieldWriter()
        writer.write(Int16(0))
        writer.writeCount(topics.count)
        for topic in topics { writer.write(topic) }
        // No user data.
        writer.write(Int32(-1))
        return writer.bytes
    }

    static func encoded(assignment: [Partitions]) -> [UInt8] {
        var writer = KafkaFieldWriter()
        writer.write(Int16(0))
        writer.writeCount(assignment.count)
        for partitions in assignment {
            writer.write(partitions.topic)
            writer.writeCount(partitions.numbers.count)
            for number in partitions.numbers { writer.write(number) }
        }
        // No user data.
        writer.write(Int32(-1))
        return writer.bytes
    }
}

extension KafkaFieldReader {
    /// X3: list lengths are limited here, because requests carry these lists as opaque bytes.
    fileprivate mutating func readTopicCount(minSize: Int) throws(Failure) -> Int {
        let count = try readCount(minSize: minSize)
        guard count <= RequestCost.maxElements else {
            throw Failure(.corruptMessage, "\(RequestCost.Refusal.tooManyElements)")
        }
        return count
    }

    fileprivate mutating func readTopicName() throws(Failure) -> String {
        let name = try readString()
        guard name.isCheapToCompare else {
            throw Failure(.corruptMessage, "\(RequestCost.Refusal.tooManyCombiningMarks)")
        }
        return name
    }

    fileprivate mutating func readPartitions() throws(Failure) -> [ConsumerProtocol.Partitions] {
        var all: [ConsumerProtocol.Partitions] = []
        for _ in 0..<(try readTopicCount(minSize: 6)) {
            var partitions = ConsumerProtocol.Partitions(topic: try readTopicName(), numbers: [])
            for _ in 0..<(try readCount(minSize: 4)) {
                partitions.numbers.append(try readInt32())
            }
            all.append(partitions)
        }
        return all
    }
}

extension Set<TopicPartition> {
    /// Resolves topic names, dropping unknown topics.
    init(_ named: [ConsumerProtocol.Partitions], _ topics: any GroupTopics) {
        self.init()
        for partitions in named {
            guard let topic = topics.topic(named: partitions.topic) else { continue }
            for number in partitions.numbers where number >= 0 {
                insert(TopicPartition(topic: topic.id, partition: number))
            }
        }
    }

    /// Returns the partitions by topic name, for clients without topic ids.
    func named(_ topics: any GroupTopics) -> [ConsumerProtocol.Partitions] {
        var named: [ConsumerProtocol.Partitions] = []
        for partition in sorted() {
            guard let name = topics.topic(partition.topic)?.name else { continue }
            if named.last?.topic != name {
                named.append(ConsumerProtocol.Partitions(topic: name, numbers: []))
            }
            named[named.count - 1].numbers.append(partition.partition)
        }
        return named
    }
}

extension GroupMember {
    /// The subscription of a classic member, if it is a consumer.
    var classicSubscription: ConsumerProtocol.Subscription? {
        protocols.first.flatMap { try? ConsumerProtocol.Subscription($0.metadata) }
    }
}

extension ClassicJoin {
    /// The sorted topics that a consumer subscribes to or owns, all of which the coordinator may assign to it.
    package var namedTopics: [String] {
        guard protocolType == ConsumerProtocol.type else { return [] }
        var names: Set<String> = []
        for offer in protocols {
            guard let subscription = try? ConsumerProtocol.Subscription(offer.metadata) else {
                continue
            }
            names.formUnion(subscription.topics)
            names.formUnion(subscription.owned.map(\.topic))
        }
        return names.sorted()
    }
}

extension ClassicSync {
    /// The sorted topics in the leader's assignments.
    ///
    /// The protocol type is optional in the request, so anything that decodes as a consumer assignment counts.
    package var namedTopics: [String] {
        var names: Set<String> = []
        for bytes in assignments.values {
            guard let assignment = try? ConsumerProtocol.assignment(bytes) else { continue }
            for partitions in assignment where !partitions.numbers.isEmpty {
                names.insert(partitions.topic)
            }
        }
        return names.sorted()
    }
}
