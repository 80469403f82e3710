import Coordination
import Essentials
import Groups
import Testing

@Suite struct GroupRecordTests {
    private static let topic = TopicID(high: 1, low: 2)

    private static var member: GroupMember {
        var member = GroupMember(sessionTimeout: .seconds(10), rebalanceTimeout: .seconds(60))
        member.instance = "pod-1"
        member.rack = "west"
        member.client = ClientIdentity(clientID: "billing", host: "10.0.0.7:50312")
        member.subscription = Subscription(topics: ["a", "b"], pattern: "c.*")
        member.assignor = "mine"
        member.clientAssignors = ["mine"]
        member.epoch = 7
        member.acknowledgedEpoch = 6
        member.assigned = [
            TopicPartition(topic: topic, partition: 0), TopicPartition(topic: .zero, partition: 3),
        ]
        member.revoking = [TopicPartition(topic: topic, partition: 1)]
        member.target = [TopicPartition(topic: topic, partition: 2)]
        member.isTemporarilyAbsent = true
        member.protocols = [ClassicProtocol(name: "range", metadata: [1, 2, 3])]
        member.classicAssignment = [4, 5]
        return member
    }

    private static var head: GroupMetadata {
        var head = GroupMetadata()
        head.epoch = 9
        head.assignmentEpoch = 8
        head.emptySince = 1_700_000_000_000
        head.knownTopics = [topic: 3]
        head.classic = GroupMetadata.Classic(
            protocolType: "consumer", protocolName: "range", leader: "one")
        return head
    }

    static let records: [GroupRecord] = [
        .offset(
            group: "readers",
            CommittedOffset(
                partition: TopicPartition(topic: topic, partition: 3), topicName: "Grüße",
                offset: 42, leaderEpoch: 5, metadata: "text", committedAt: 1_700_000_000_000)),
        .offsetRemoved(group: "readers", topicName: "a", partition: 3),
        .group("readers", head), .group("readers", GroupMetadata()), .groupRemoved("readers"),
        .member(group: "readers", id: "one", member), .memberRemoved(group: "readers", id: "one"),
        .snapshot(group: "readers", [0, 2]), .snapshot(group: "readers", nil),
    ]

    @Test(arguments: records) func aRecordIsReadAsItWasWritten(record: GroupRecord) throws {
        #expect(try GroupRecord(record.encoded()) == record)
    }

    /// Kafka's key version 1 and value version 3, which its tools can read.
    @Test func offsetsHaveKafkasForm() throws {
        let record = GroupRecord.offset(
            group: "g",
            CommittedOffset(
                partition: TopicPartition(topic: Self.topic, partition: 2), topicName: "t",
                offset: 258, metadata: "m", committedAt: 1))
        let encoded = record.encoded()
        #expect(encoded.key == [0, 1, 0, 1, 0x67, 0, 1, 0x74, 0, 0, 0, 2])
        let value: [UInt8] = [0, 3, 0, 0, 0, 0, 0, 0, 1, 2, 255, 255, 255, 255]
        #expect(encoded.value == value + [0, 1, 0x6d, 0, 0, 0, 0, 0, 0, 0, 1])
        #expect(encoded.topicID == Self.topic)
    }

    @Test func unknownRecordTypesAreSkipped() throws {
        #expect(try GroupRecord(StoredRecord(key: [0, 3, 0, 0], value: [])) == nil)
    }

    @Test(arguments: records) func aTruncatedRecordIsCorrupt(record: GroupRecord) throws {
        let encoded = record.encoded()
        for length in 0..<encoded.key.count {
            var corrupted = encoded
            corrupted.key = Array(encoded.key.prefix(length))
            #expect(fails(with: .corruptMessage) { _ = try GroupRecord(corrupted) })
        }
    }
}
