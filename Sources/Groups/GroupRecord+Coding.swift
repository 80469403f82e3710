package import Coordination
package import Essentials
import FoundationEssentials
import StateProtos
import SwiftProtobuf

/// The key prefixes; those from 100 up avoid the range that Kafka uses.
private enum KeyKind {
    static let offset: Int16 = 1
    static let snapshot: Int16 = 2
    static let group: Int16 = 100
    static let member: Int16 = 101
    static let pending: Int16 = 103
}

/// The version of Kafka's OffsetCommitValue that is written.
private let offsetValueVersion: Int16 = 3

extension GroupRecord {
    package func encoded() -> StoredRecord {
        var key = KafkaFieldWriter()
        switch self {
        case .offset(let group, let committed):
            key.writeOffsetKey(group, committed.topicName, committed.partition.partition)
            var value = KafkaFieldWriter()
            value.write(offsetValueVersion)
            value.write(committed.offset.rawValue)
            value.write((committed.leaderEpoch ?? .none).rawValue)
            value.write(committed.metadata)
            value.write(committed.committedAt)
            return StoredRecord(
                key: key.bytes, value: value.bytes, topicID: committed.partition.topic)
        case .offsetRemoved(let group, let topicName, let partition):
            key.writeOffsetKey(group, topicName, partition)
            return StoredRecord(key: key.bytes, value: nil)
        case .pending(let group, let producerID, let offsets):
            key.write(KeyKind.pending)
            key.write(group)
            key.write(producerID)
            return StoredRecord(key: key.bytes, value: offsets?.wire.storedBytes)
        case .snapshot(let group, let value):
            key.write(KeyKind.snapshot)
            key.write(group)
            return StoredRecord(key: key.bytes, value: value)
        case .group(let group, let metadata):
            key.write(KeyKind.group)
            key.write(group)
            return StoredRecord(key: key.bytes, value: metadata.wire.storedBytes)
        case .groupRemoved(let group):
            key.write(KeyKind.group)
            key.write(group)
            return StoredRecord(key: key.bytes, value: nil)
        case .member(let group, let id, let member):
            key.writeMemberKey(group, id)
            return StoredRecord(key: key.bytes, value: member.wire.storedBytes)
        case .memberRemoved(let group, let id):
            key.writeMemberKey(group, id)
            return StoredRecord(key: key.bytes, value: nil)
        }
    }

    /// Decodes the result of `encoded`; returns `nil` for an unknown record kind.
    ///
    /// - Throws: `CORRUPT_MESSAGE` if the record is malformed.
    package init?(_ encoded: StoredRecord) throws(Failure) {
        var key = KafkaFieldReader(encoded.key)
        let record: GroupRecord
        switch try key.readInt16() {
        case KeyKind.offset:
            let group = try key.readString()
            let topicName = try key.readString()
            let partition = try key.readInt32()
            if let value = encoded.value {
                guard let topic = encoded.topicID else {
                    throw Failure(.corruptMessage, "a committed offset has no topic id")
                }
                record = .offset(
                    group: group,
                    try CommittedOffset(
                        value, topicName: topicName,
                        partition: TopicPartition(topic: topic, partition: partition)))
            } else {
                record = .offsetRemoved(group: group, topicName: topicName, partition: partition)
            }
        case KeyKind.pending:
            record = .pending(
                group: try key.readString(), producerID: try key.readInt64(),
                try encoded.value.map { value throws(Failure) in
                    try PendingOffsets(try WirePendingOffsetsValue(storedBytes: value))
                })
        case KeyKind.snapshot:
            record = .snapshot(group: try key.readString(), encoded.value)
        case KeyKind.group:
            let group = try key.readString()
            if let value = encoded.value {
                record = .group(group, try GroupMetadata(try WireGroupValue(storedBytes: value)))
            } else {
                record = .groupRemoved(group)
            }
        case KeyKind.member:
            let group = try key.readString()
            let id = try key.readString()
            if let value = encoded.value {
                record = .member(
                    group: group, id: id,
                    try GroupMember(try WireGroupMemberValue(storedBytes: value)))
            } else {
                record = .memberRemoved(group: group, id: id)
            }
        default:
            return nil
        }
        guard key.isAtEnd else {
            throw Failure(.corruptMessage, "a record's key has trailing bytes")
        }
        self = record
    }
}

extension KafkaFieldWriter {
    fileprivate mutating func writeOffsetKey(_ group: String, _ topic: String, _ partition: Int32) {
        write(KeyKind.offset)
        write(group)
        write(topic)
        write(partition)
    }

    fileprivate mutating func writeMemberKey(_ group: String, _ id: String) {
        write(KeyKind.member)
        write(group)
        write(id)
    }
}

extension CommittedOffset {
    fileprivate init(
        _ bytes: [UInt8], topicName: String, partition: TopicPartition
    ) throws(Failure) {
        var value = KafkaFieldReader(bytes)
        let version = try value.readInt16()
        guard version == offsetValueVersion else {
            throw Failure(.corruptMessage, "a committed offset has the unknown version \(version)")
        }
        let offset = Offset(try value.readInt64())
        let leaderEpoch = LeaderEpoch(try value.readInt32())
        let metadata = try value.readString()
        let committedAt = try value.readInt64()
        guard value.isAtEnd, leaderEpoch >= .none else {
            throw Failure(.corruptMessage, "a committed offset is malformed")
        }
        self.init(
            partition: partition, topicName: topicName, offset: offset,
            leaderEpoch: leaderEpoch == .none ? nil : leaderEpoch, metadata: metadata,
            committedAt: committedAt)
    }
}

extension PendingOffsets {
    fileprivate var wire: WirePendingOffsetsValue {
        var wire = WirePendingOffsetsValue()
        wire.transactionNumber = number
        wire.offsets = offsets.map { committed in
            .with {
                $0.topicID = Data(committed.partition.topic.bytes)
                $0.topic = committed.topicName
                $0.partition = committed.partition.partition
                $0.offset = committed.offset.rawValue
                $0.leaderEpoch = (committed.leaderEpoch ?? .none).rawValue
                $0.metadata = committed.metadata
                $0.sentAt = committed.committedAt
            }
        }
        return wire
    }

    fileprivate init(_ wire: WirePendingOffsetsValue) throws(Failure) {
        let offsets = try wire.offsets.map { stored throws(Failure) in
            // The strings must fit the offset record that the commit will write.
            guard let topic = TopicID(bytes: stored.topicID),
                max(stored.topic.utf8.count, stored.metadata.utf8.count) <= Int(Int16.max)
            else { throw Failure(.corruptMessage, "a transactional offset is malformed") }
            return CommittedOffset(
                partition: TopicPartition(topic: topic, partition: stored.partition),
                topicName: stored.topic, offset: Offset(stored.offset),
                leaderEpoch: stored.leaderEpoch < 0 ? nil : LeaderEpoch(stored.leaderEpoch),
                metadata: stored.metadata, committedAt: stored.sentAt)
        }
        self.init(number: wire.transactionNumber, offsets: offsets)
    }
}

extension GroupMetadata {
    fileprivate var wire: WireGroupValue {
        var wire = WireGroupValue()
        wire.epoch = epoch
        wire.assignmentEpoch = assignmentEpoch
        wire.emptySince = emptySince
        wire.knownTopics = knownTopics.sorted { $0.key < $1.key }.map { id, count in
            var topic = WireKnownTopic()
            topic.topicID = Data(id.bytes)
            topic.partitions = Int32(clamping: count)
            return topic
        }
        if let classic {
            wire.classic.protocolType = classic.protocolType
            wire.classic.protocol = classic.protocolName
            wire.classic.leaderID = classic.leader
        }
        return wire
    }

    fileprivate init(_ wire: WireGroupValue) throws(Failure) {
        guard wire.epoch >= 0, wire.assignmentEpoch >= 0, wire.emptySince >= 0 else {
            throw Failure(.corruptMessage, "a group record is malformed")
        }
        self.init()
        epoch = wire.epoch
        assignmentEpoch = wire.assignmentEpoch
        emptySince = wire.emptySince
        for topic in wire.knownTopics {
            guard let id = TopicID(bytes: topic.topicID), topic.partitions >= 0 else {
                throw Failure(.corruptMessage, "a topic in a group record is malformed")
            }
            knownTopics[id] = Int(topic.partitions)
        }
        if wire.hasClassic {
            classic = Classic(
                protocolType: wire.classic.protocolType, protocolName: wire.classic.protocol,
                leader: wire.classic.leaderID)
        }
    }
}

extension GroupMember {
    fileprivate var wire: WireGroupMemberValue {
        var wire = WireGroupMemberValue()
        wire.instanceID = instance ?? ""
        wire.clientID = client.clientID
        wire.host = client.host
        wire.rack = rack ?? ""
        wire.sessionTimeoutMs = Int32(clamping: sessionTimeout.milliseconds)
        wire.rebalanceTimeoutMs = Int32(clamping: rebalanceTimeout.milliseconds)
        wire.topics = subscription.topics
        wire.topicPattern = subscription.pattern
        wire.assignor = assignor
        wire.clientAssignors = clientAssignors
        wire.memberEpoch = epoch
        wire.previousMemberEpoch = acknowledgedEpoch
        wire.assigned = stored(assigned)
        wire.revoking = stored(revoking)
        wire.target = stored(target)
        wire.isTemporarilyAbsent = isTemporarilyAbsent
        if isClassic {
            wire.classic.assignment = Data(classicAssignment)
            wire.classic.protocols = protocols.map { known in
                var wire = WireClassicProtocol()
                wire.name = known.name
                wire.metadata = Data(known.metadata)
                return wire
            }
        }
        return wire
    }

    fileprivate init(_ wire: WireGroupMemberValue) throws(Failure) {
        guard wire.memberEpoch >= 0, wire.sessionTimeoutMs >= 0, wire.rebalanceTimeoutMs >= 0 else {
            throw Failure(.corruptMessage, "a member record is malformed")
        }
        self.init(
            sessionTimeout: .milliseconds(wire.sessionTimeoutMs),
            rebalanceTimeout: .milliseconds(wire.rebalanceTimeoutMs))
        instance = wire.instanceID.isEmpty ? nil : wire.instanceID
        client = ClientIdentity(clientID: wire.clientID, host: wire.host)
        rack = wire.rack.isEmpty ? nil : wire.rack
        subscription = Subscription(topics: wire.topics, pattern: wire.topicPattern)
        assignor = wire.assignor
        clientAssignors = wire.clientAssignors
        epoch = wire.memberEpoch
        acknowledgedEpoch = min(wire.previousMemberEpoch, wire.memberEpoch)
        assigned = try partitions(wire.assigned)
        revoking = try partitions(wire.revoking)
        target = try partitions(wire.target)
        isTemporarilyAbsent = wire.isTemporarilyAbsent
        protocols = wire.classic.protocols.map {
            ClassicProtocol(name: $0.name, metadata: Array($0.metadata))
        }
        classicAssignment = Array(wire.classic.assignment)
    }
}

private func stored(_ partitions: Set<TopicPartition>) -> [WireStoredPartitions] {
    var stored: [WireStoredPartitions] = []
    var last: TopicID?
    for partition in partitions.sorted() {
        if partition.topic != last {
            last = partition.topic
            var topic = WireStoredPartitions()
            topic.topicID = Data(partition.topic.bytes)
            stored.append(topic)
        }
        stored[stored.count - 1].partitions.append(partition.partition)
    }
    return stored
}

private func partitions(_ stored: [WireStoredPartitions]) throws(Failure) -> Set<TopicPartition> {
    var partitions: Set<TopicPartition> = []
    for topic in stored {
        guard let id = TopicID(bytes: topic.topicID) else {
            throw Failure(.corruptMessage, "a member's partitions have no topic id")
        }
        for number in topic.partitions {
            partitions.insert(TopicPartition(topic: id, partition: number))
        }
    }
    return partitions
}
