import Coordination
import Essentials
import Groups
import Testing

/// What Kafka's coordinator accepts, and what its tools expect in the log.
@Suite struct KafkaCompatibilityTests {
    private static var upgraded: GroupSettings {
        var settings = GroupSettings()
        settings.storesKafkaRecords = true
        return settings
    }

    @Test(arguments: [-1, -2, Int64.min]) func aNegativeOffsetIsReadBackOnlyByKafkaClients(
        offset: Int64
    ) throws {
        var groups = TestGroups(partitions: 1)
        try groups.commit(partition: 0, offset: 7)
        #expect(fails(with: .invalidRequest) { try groups.commitAsKafka(offset) })
        groups.step(.settingsChanged(Self.upgraded))
        try groups.commitAsKafka(offset)
        try groups.takeOver()
        let stored = groups.coordinator.offsets(of: groups.group, includingNegative: true)
        #expect(stored.map(\.offset) == [Offset(offset)])
        #expect(groups.committed == [:])
    }

    @Test(arguments: [0, 256, 32_767]) func aGroupIDMayHaveAnyLength(bytes: Int) throws {
        var groups = TestGroups(partitions: 1)
        let name = String(repeating: "g", count: bytes)
        try groups.commitAsKafka(7, group: name)
        try groups.takeOver()
        #expect(groups.coordinator.offsets(of: name).count == 1)
        try groups.call { .deleteGroup(name, $0) }
    }

    @Test func aVeryLongGroupIDLimitsTheNumberOfOffsets() throws {
        var groups = TestGroups(partitions: 200)
        let name = String(repeating: "g", count: 32_767)
        try groups.commitAsKafka(7, in: 0..<129, group: name)
        #expect(
            fails(with: .invalidCommitOffsetSize) {
                try groups.commitAsKafka(7, in: 129..<130, group: name)
            })
        try groups.commitAsKafka(8, in: 0..<129, group: name)
    }

    @Test func aMemberCommitsAnyPartitionButNotWithTheEpochBeforeARevocation() throws {
        var groups = TestGroups(partitions: 2)
        var request = groups.heartbeat("one", 0)
        request.topics = ["a"]
        try groups.call { .heartbeat(request, $0) }
        groups.join("two")
        let before = try groups.confirm("one", 1, owned: [0, 1])
        let kept = try #require(groups.coordinator.describe(groups.group)?.members.first).assigned
        let after = try groups.confirm("one", before, owned: kept.map(\.partition))
        #expect(
            fails(with: .staleMemberEpoch) {
                try groups.commitAsKafka(4, in: 0..<2, by: ("one", before))
            })
        try groups.commitAsKafka(5, in: 0..<2, by: ("one", after))
        #expect(groups.committed == [0: 5, 1: 5])
    }

    @Test func aDelayedHeartbeatDoesNotLetAnAbsentMemberCommitALostPartition() throws {
        var groups = TestGroups(partitions: 2)
        var request = groups.heartbeat("one", 0)
        (request.topics, request.instance) = (["a"], "static")
        try groups.call { .heartbeat(request, $0) }
        let epoch = try groups.confirm("one", 1, owned: [0, 1])
        let leave = groups.heartbeat("one", -2)
        try groups.call { .heartbeat(leave, $0) }
        groups.join("two")
        try groups.confirm("one", epoch, owned: [0, 1])
        #expect(
            fails(with: .staleMemberEpoch) {
                try groups.commitAsKafka(4, in: 0..<2, by: ("one", epoch))
            })
    }

    @Test func aTransactionCommitsWhileTheLeaderAssigns() throws {
        var groups = TestGroups(partitions: 1)
        let generation = try groups.joinAlone("one").generation
        let request = OffsetCommitRequest(
            group: groups.group, member: groups.classicID("one", generation).member,
            epoch: generation,
            entries: [.init(partition: groups.partition(0), offset: 1)])
        #expect(fails(with: .rebalanceInProgress) { try groups.call { .commit(request, $0) } })
        let response = try groups.call {
            .commitInTransaction(request, producerID: 1, number: 1, $0)
        }
        #expect(response == .committed([nil]))
    }

    @Test(arguments: [
        ("127.0.0.1:5", "/127.0.0.1"), ("[::ffff:10.0.0.7]:5", "/10.0.0.7"),
        ("[::1]:5", "/0:0:0:0:0:0:0:1"), ("[fd00::a:1]:5", "/fd00:0:0:0:0:0:a:1"), ("", ""),
    ])
    func hostsAreWrittenAsInJava(address: String, host: String) {
        #expect(ClientIdentity(host: address).kafkaHost == host)
    }

    @Test func snapshotsFollowAGroupFromTheUpgradeToItsDeletion() throws {
        var groups = TestGroups(partitions: 1)
        let stream = groups.join("one")
        #expect(try groups.snapshots() == [])
        groups.step(.settingsChanged(Self.upgraded))
        groups.wait(.seconds(1))
        groups.step(.streamEnded(stream, isGone: true))
        let name = groups.group
        try groups.call { .deleteGroup(name, $0) }
        #expect(try groups.snapshots() == [["one"], [], nil])
    }

    @Test func aSnapshotOmitsTheMembersBeyondItsSizeLimit() throws {
        var groups = TestGroups(partitions: 1, settings: Self.upgraded)
        let topics = (1_000..<1_400).map { String(repeating: "t", count: 240) + String($0) }
        for number in 0..<12 { groups.join("m\(number)") { $0.topics = .init(topics) } }
        groups.wait(.seconds(10))
        let listed = try groups.snapshots().compactMap { $0?.count }
        #expect(listed.last == 9)
    }

    @Test func theDeferredSnapshotOfALargeGroupIsWrittenOnceByTheNextCoordinator() throws {
        var groups = TestGroups(partitions: 600, settings: Self.upgraded)
        groups.join("one") { $0.instance = "static" }
        #expect(try groups.snapshots() == [])
        for _ in 0..<2 {
            try groups.takeOver()
            groups.wait(.seconds(1))
            #expect(try groups.snapshots() == [["one"]])
        }
    }
}

extension TestGroups {
    fileprivate mutating func commitAsKafka(
        _ offset: Int64, in partitions: Range<Int32> = 0..<1, group name: String? = nil,
        by member: (id: String, epoch: Int32) = ("", -1)
    ) throws {
        let request = OffsetCommitRequest(
            group: name ?? group, member: member.id, epoch: member.epoch,
            entries: partitions.map { .init(partition: partition($0), offset: Offset(offset)) },
            followsKafkaRules: true)
        guard case .committed(let rejections) = try call({ .commit(request, $0) }) else { return }
        for case let rejection? in rejections { throw rejection }
    }

    /// The member ids in each GroupMetadata record of the log; `nil` for a tombstone.
    fileprivate func snapshots() throws -> [[String]?] {
        try log.map { $0.encoded() }.filter { $0.key.starts(with: [0, 2]) }.map {
            record -> [String]? in
            guard let bytes = record.value else { return nil }
            var value = KafkaFieldReader(bytes)
            let version = try value.readInt16()
            _ = try (value.readString(), value.readInt32())
            _ = try (value.readOptionalString(), value.readOptionalString())
            if version >= 2 { _ = try value.readInt64() }
            var ids: [String] = []
            for _ in 0..<(try value.readInt32()) {
                ids.append(try value.readString())
                if version >= 3 { _ = try value.readOptionalString() }
                _ = try (
                    value.readString(), value.readString(), value.readInt32(), value.readInt32()
                )
                _ = try (value.readBytes(), value.readBytes())
            }
            #expect(value.isAtEnd)
            return ids
        }
    }
}
