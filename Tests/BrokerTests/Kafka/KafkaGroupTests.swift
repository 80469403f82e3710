import Coordination
import DataProtos
import Essentials
import Groups
import KafkaWire
import NIOCore
import Testing

/// Group membership and offsets with the Kafka protocol, against real coordinators.
@Suite(.timeLimit(.minutes(10))) struct KafkaGroupTests {
    private typealias Connection = KafkaTestClient.Connection

    /// A subscription to the topic `t`, as consumers write it.
    private static let subscription = ByteBuffer(
        bytes: [0, 0, 0, 0, 0, 1, 0, 1, 0x74, 0xFF, 0xFF, 0xFF, 0xFF])

    /// Two brokers and a topic `t` with four partitions; `body` gets a connection to the coordinator of the group `g`,
    /// and the port of the other broker.
    private func withCoordinator(
        _ body: (ReplicaCluster, TopicID, inout Connection, _ other: Int) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1, 2]) { cluster in
            let id = try cluster.createTopic("t", replicas: [1, 2], partitions: 4)
            try await cluster.startCoordinators()
            let coordinator = try cluster.coordinator(of: "g")
            let other = try cluster.port(coordinator == 1 ? 2 : 1)
            try await KafkaTestClient.with(port: try cluster.port(coordinator)) { client in
                try await body(cluster, id, &client, other)
            }
        }
    }

    private func joinRequest(
        _ group: String, member: String, instance: String? = nil
    ) -> Kafka.JoinGroup.Request {
        Kafka.JoinGroup.Request(
            groupID: group, sessionTimeoutMilliseconds: 600_000,
            rebalanceTimeoutMilliseconds: 600_000, memberID: member, groupInstanceID: instance,
            protocolType: "consumer",
            protocols: [.init(name: "range", metadata: Self.subscription)])
    }

    private func join(
        _ group: String, member: String = "", instance: String? = nil, version: Int16 = 9,
        _ client: inout Connection
    ) async throws -> Kafka.JoinGroup.Response {
        let request = joinRequest(group, member: member, instance: instance)
        let response = try await client.roundTrip(Kafka.JoinGroup.self, request, version: version)
        guard response.error == .memberIDRequired else { return response }
        #expect(version >= 4 && member == "" && instance == nil)
        return try await join(group, member: response.memberID, version: version, &client)
    }

    private func sync(
        _ group: String, _ joined: Kafka.JoinGroup.Response, assigning: [String: [UInt8]] = [:],
        version: Int16 = 5, _ client: inout Connection
    ) async throws -> Kafka.SyncGroup.Response {
        try await client.roundTrip(
            Kafka.SyncGroup.self,
            .init(
                groupID: group, generationID: joined.generationID, memberID: joined.memberID,
                protocolType: joined.protocolType, protocolName: joined.protocolName,
                assignments: assigning.map {
                    .init(memberID: $0.key, assignment: ByteBuffer(bytes: $0.value))
                }), version: version)
    }

    private func sendHeartbeat(
        _ group: String, _ joined: Kafka.JoinGroup.Response, version: Int16 = 4,
        _ client: inout Connection
    ) async throws -> ErrorCode? {
        try await client.roundTrip(
            Kafka.Heartbeat.self,
            .init(
                groupID: group, generationID: joined.generationID, memberID: joined.memberID),
            version: version
        ).error
    }

    private func commit(
        _ offset: Int64, in group: String, member: String = "", epoch: Int32 = -1,
        topic: (name: String, id: TopicID), version: Int16 = 9, _ client: inout Connection
    ) async throws -> ErrorCode? {
        let response = try await client.roundTrip(
            Kafka.OffsetCommit.self,
            .init(
                groupID: group, memberEpoch: epoch, memberID: member,
                topics: [
                    .init(
                        name: topic.name, topicID: topic.id,
                        partitions: [.init(partition: 1, offset: offset, metadata: "m")])
                ]), version: version)
        return try #require(response.topics.first?.partitions.first).error
    }

    @Test func aMemberJoinsAndLeavesInEveryVersion() async throws {
        try await withCoordinator { cluster, _, coordinator, _ in
            let port = coordinator.port
            try await withThrowingTaskGroup(of: Void.self) { tasks in
                for version in Kafka.JoinGroup.versions {
                    tasks.addTask {
                        try await KafkaTestClient.with(port: port) { client in
                            try await joinAndLeave(version: version, &client)
                        }
                    }
                }
                try await tasks.waitForAll()
            }
        }
    }

    private func joinAndLeave(version: Int16, _ client: inout Connection) async throws {
        // Groups with the same coordinator.
        let group = ["g", "i", "k", "m", "o", "q", "s", "u", "w", "y"][Int(version)]
        let joined = try await join(group, version: version, &client)
        #expect(joined.error == nil && joined.generationID == 1, "\(version) \(joined)")
        #expect(joined.leader == joined.memberID && joined.memberID.hasPrefix("test-"))
        #expect(joined.members.map(\.metadata) == [Self.subscription])
        let synced = try await sync(
            group, joined, assigning: [joined.memberID: [1, 2, 3]], version: min(version, 5),
            &client)
        #expect(synced.error == nil && synced.assignment == ByteBuffer(bytes: [1, 2, 3]))
        #expect(try await sendHeartbeat(group, joined, version: min(version, 4), &client) == nil)
        let left = try await client.roundTrip(
            Kafka.LeaveGroup.self,
            .init(
                groupID: group, memberID: joined.memberID,
                members: [.init(memberID: joined.memberID)]), version: min(version, 5))
        #expect(left.error == nil && left.members.allSatisfy { $0.error == nil })
        #expect(
            try await sendHeartbeat(group, joined, version: min(version, 4), &client)
                == .unknownMemberID)
    }

    @Test func aSecondMemberTriggersARebalance() async throws {
        try await withCoordinator { _, _, one, _ in
            let topic = (name: "t", id: TopicID.zero)
            let first = try await join("g", &one)
            _ = try await sync("g", first, assigning: [first.memberID: [1]], &one)
            try await KafkaTestClient.with(port: one.port) { two in
                let hello = try await two.roundTrip(
                    Kafka.JoinGroup.self, joinRequest("g", member: ""), version: 9)
                #expect(hello.error == .memberIDRequired)
                try await two.send(
                    Kafka.JoinGroup.self, joinRequest("g", member: hello.memberID), version: 9)
                while try await sendHeartbeat("g", first, &one) == nil {
                    try await Task.sleep(for: .milliseconds(5))
                }
                #expect(try await sendHeartbeat("g", first, &one) == .rebalanceInProgress)
                // Offsets consumed before the rejoin can be committed, or the records would be read twice.
                let (member, epoch) = (first.memberID, first.generationID)
                #expect(
                    try await commit(5, in: "g", member: member, epoch: epoch, topic: topic, &one)
                        == nil)
                let again = try await join("g", member: member, &one)
                let second = try await two.receive(Kafka.JoinGroup.self, version: 9)
                #expect(again.generationID == 2 && second.generationID == 2)
                #expect(again.members.count + second.members.count == 2)
                #expect(
                    try await commit(6, in: "g", member: member, epoch: 2, topic: topic, &one)
                        == .rebalanceInProgress)

                let shares: [String: [UInt8]] = [member: [1], second.memberID: [2]]
                let isFirstLeader = again.leader == member
                let port = two.port
                async let late = KafkaTestClient.with(port: port) { client in
                    try await sync("g", isFirstLeader ? second : again, &client)
                }
                let led = try await sync(
                    "g", isFirstLeader ? again : second, assigning: shares, &two)
                let (follower, leader) = (try await late.assignment, led.assignment)
                #expect(
                    [leader, follower].map { Array($0.readableBytesView) }
                        == (isFirstLeader ? [[1], [2]] : [[2], [1]]))
                #expect(
                    try await commit(7, in: "g", member: member, epoch: 1, topic: topic, &one)
                        == .illegalGeneration)
                #expect(
                    try await commit(7, in: "g", topic: topic, &one) == .unknownMemberID,
                    "others commit only while there are no members")
            }
        }
    }

    @Test func aMemberOutlivesItsConnection() async throws {
        try await withCoordinator { cluster, _, client, _ in
            let joined = try await KafkaTestClient.with(port: client.port) { first in
                let joined = try await join("g", instance: "pod-1", &first)
                _ = try await sync("g", joined, assigning: [joined.memberID: [1]], &first)
                // The client disconnects while its join waits.
                try await first.send(
                    Kafka.JoinGroup.self, joinRequest("g", member: joined.memberID), version: 9)
                return joined
            }
            try await cluster.eventually("the member is in the next generation") {
                try await sendHeartbeat("g", joined, &client) == .illegalGeneration
            }
            let again = try await join("g", member: joined.memberID, instance: "pod-1", &client)
            #expect(again.error == nil && again.memberID == joined.memberID)
            // The same pod, restarted.
            let next = try await join("g", instance: "pod-1", version: 8, &client)
            #expect(next.error == nil && next.memberID != joined.memberID)
            let old = try await client.roundTrip(
                Kafka.Heartbeat.self,
                .init(
                    groupID: "g", generationID: again.generationID, memberID: again.memberID,
                    groupInstanceID: "pod-1"), version: 4)
            #expect(old.error == .fencedInstanceID)
        }
    }

    @Test func heartbeatsSucceedWhileTheOffsetsTopicIsUnwritable() async throws {
        try await ReplicaCluster.run(brokers: [1, 2, 3]) { cluster in
            try await cluster.startCoordinators()
            let coordinator = try cluster.coordinator(of: "g")
            try await KafkaTestClient.with(port: try cluster.port(coordinator)) { client in
                let joined = try await join("g", &client)
                _ = try await sync("g", joined, assigning: [joined.memberID: [1]], &client)
                // Followers that cannot reach the leader do not rejoin the ISR.
                for other in [1, 2, 3] as [NodeID] where other != coordinator {
                    try await cluster.block(other, coordinator)
                }
                let groupPartition = try cluster.offsetsPartition(of: "g")
                cluster.elect(coordinator, isr: [coordinator], of: groupPartition)
                try await cluster.awaitLeader(coordinator, of: groupPartition)
                try await cluster.eventually("the groups are loaded again") {
                    try await sendHeartbeat("g", joined, &client) != .coordinatorLoadInProgress
                }
                let (member, epoch) = (joined.memberID, joined.generationID)
                try await cluster.eventually("commits are refused") {
                    try await commit(
                        1, in: "g", member: member, epoch: epoch, topic: ("t", .zero), &client)
                        == .coordinatorNotAvailable
                }
                #expect(try await sendHeartbeat("g", joined, &client) == nil)
            }
        }
    }

    @Test func offsetsAreCommittedAndReadInEveryVersion() async throws {
        try await withCoordinator { _, id, client, _ in
            for version in Kafka.OffsetCommit.versions {
                let offset = Int64(version) * 10
                #expect(
                    try await commit(offset, in: "g", topic: ("t", id), version: version, &client)
                        == nil)
                #expect(
                    try await commit(
                        1, in: "g", topic: ("none", .random()), version: version, &client)
                        == (version < 10 ? .unknownTopicOrPartition : .unknownTopicID))
                for reading in Kafka.OffsetFetch.versions {
                    let found = try await fetch(["g"], id, version: reading, &client)
                    #expect(found == [[-1, offset]], "\(version) \(reading)")
                    // An unknown group is not an error.
                    #expect(try await fetch(["k"], id, version: reading, &client) == [[-1, -1]])
                }
            }
            let all = try await client.roundTrip(
                Kafka.OffsetFetch.self, .init(groups: [.init(groupID: "g", topics: nil)]))
            #expect(all.groups.first?.topics.map(\.topicID) == [id])
            #expect(all.groups.first?.topics.first?.partitions.map(\.metadata) == ["m"])
            #expect(
                try await fetch(["g", "k"], id, version: 8, &client) == [[-1, 100], [-1, -1]])
        }
    }

    /// What each group has committed in the first two partitions of `t`.
    private func fetch(
        _ groups: [String], _ id: TopicID, version: Int16, _ client: inout Connection
    ) async throws -> [[Int64]] {
        let response = try await client.roundTrip(
            Kafka.OffsetFetch.self,
            .init(
                groupID: groups[0], topics: [.init(name: "t", partitions: [0, 1])],
                groups: groups.map {
                    .init(
                        groupID: $0, topics: [.init(name: "t", topicID: id, partitions: [0, 1])])
                }), version: version)
        #expect(response.error == nil && response.groups.allSatisfy { $0.error == nil })
        return version < 8
            ? response.topics.map { $0.partitions.map(\.offset) }
            : response.groups.flatMap { $0.topics.map { $0.partitions.map(\.offset) } }
    }

    @Test func otherBrokersRespondWithNotCoordinator() async throws {
        try await withCoordinator { _, id, _, port in
            try await KafkaTestClient.with(port: port) { other in
                let joined = Kafka.JoinGroup.Response(generationID: 1, memberID: "m")
                #expect(try await sendHeartbeat("g", joined, &other) == .notCoordinator)
                #expect(try await join("g", &other).error == .notCoordinator)
                #expect(
                    try await commit(1, in: "g", topic: ("t", id), &other) == .notCoordinator)
                let left = try await other.roundTrip(
                    Kafka.LeaveGroup.self,
                    .init(groupID: "g", members: [.init(memberID: "m")]), version: 5)
                #expect(left.error == .notCoordinator)
                let read = try await other.roundTrip(
                    Kafka.OffsetFetch.self, .init(groups: [.init(groupID: "g")]))
                #expect(read.groups.map(\.error) == [.notCoordinator])
            }
        }
    }

    @Test func kafkaAndGRPCMembersShareATopic() async throws {
        try await withCoordinator { cluster, id, client, _ in
            let caller = try GroupClient(of: cluster, at: 1)
            defer { caller.close() }
            var request = WireJoinGroupRequest()
            request.group = "g"
            request.topics = ["t"]
            request.revokeImmediately = true
            let stream = try caller.join(request)
            try await cluster.eventually("the first has all") { stream.assigned?.count == 4 }

            var member = Kafka.ConsumerGroupHeartbeat.Request(
                groupID: "g", memberID: "kafka", memberEpoch: 0,
                rebalanceTimeoutMilliseconds: 30_000, subscribedTopicNames: ["t"], topics: [])
            var assigned: [Int32] = []
            try await cluster.eventually("each has half") {
                let response = try await client.roundTrip(Kafka.ConsumerGroupHeartbeat.self, member)
                #expect(response.error == nil && response.memberID == "kafka")
                member.memberEpoch = response.memberEpoch
                member.subscribedTopicNames = nil
                member.rebalanceTimeoutMilliseconds = -1
                if let topics = response.assignment?.topics {
                    assigned = topics.flatMap(\.partitions)
                    #expect(topics.allSatisfy { $0.topicID == id })
                    member.topics = topics.map {
                        .init(topicID: $0.topicID, partitions: $0.partitions)
                    }
                }
                return assigned.count == 2 && stream.assigned?.count == 2
            }
            let topic = (name: "t", id: TopicID.zero)
            if assigned.contains(1) {
                #expect(
                    try await commit(
                        3, in: "g", member: "kafka", epoch: member.memberEpoch, topic: topic,
                        &client) == nil)
            }
            let group = try #require(
                try await client.roundTrip(
                    Kafka.ConsumerGroupDescribe.self, .init(groupIDs: ["g"])
                ).groups.first)
            #expect(group.error == nil && group.groupState == "Stable")
            #expect(group.members.count == 2 && group.members.allSatisfy { $0.memberType == 1 })
            let own = try #require(group.members.first { $0.memberID == "kafka" }?.assignment)
            #expect(own.topics.map(\.topicID) == [id] && own.topics.map(\.name) == ["t"])
            #expect(own.topics.first?.partitions == assigned.sorted())
            // Tools that know only the classic protocol see the same group.
            let old = try await client.roundTrip(
                Kafka.DescribeGroups.self, .init(groupIDs: ["g"]), version: 5)
            #expect(old.groups.first?.members.count == 2)
            let shares = old.groups.first?.members.map(\.memberAssignment.readableBytes) ?? []
            #expect(shares.allSatisfy { $0 > 20 })

            member.memberEpoch = -1
            let left = try await client.roundTrip(Kafka.ConsumerGroupHeartbeat.self, member)
            #expect(left.error == nil && left.memberEpoch == -1)
            try await cluster.eventually("the first has all again") { stream.assigned?.count == 4 }
            stream.cancel()
        }
    }

    @Test func shareGroupsBeyondTheResponseBudgetGetARetriableError() async throws {
        try await withCoordinator { _, _, client, _ in
            // Each member counts as 5 MB of a response.
            let topics = (0..<10_000).map { String($0) }
            for (index, group) in Array("gggggggi").enumerated() {
                let joined = try await client.roundTrip(
                    Kafka.ShareGroupHeartbeat.self,
                    .init(
                        groupID: String(group), memberID: "m\(index)", subscribedTopicNames: topics)
                )
                #expect(joined.error == nil)
            }
            let both = try await client.roundTrip(
                Kafka.ShareGroupDescribe.self, .init(groupIDs: ["g", "i"]))
            #expect(both.groups.map(\.error) == [nil, .coordinatorLoadInProgress])
            let retry = try await client.roundTrip(
                Kafka.ShareGroupDescribe.self, .init(groupIDs: ["i"]))
            #expect(retry.groups.map(\.members.count) == [1])
        }
    }

    @Test func groupsAreListedDescribedAndDeleted() async throws {
        try await withCoordinator { _, id, client, _ in
            #expect(try await commit(1, in: "i", topic: ("t", id), &client) == nil)
            #expect(try await join("g", &client).error == nil)
            func list(states: [String] = [], types: [String] = []) async throws -> [String] {
                try await client.roundTrip(
                    Kafka.ListGroups.self, .init(statesFilter: states, typesFilter: types)
                ).groups.map { "\($0.groupID) \($0.protocolType) \($0.groupState) \($0.groupType)" }
            }
            let waiting = "g consumer CompletingRebalance classic"
            #expect(try await list() == [waiting, "i  Empty classic"])
            #expect(try await list(states: ["completingrebalance"]) == [waiting])
            #expect(try await list(types: ["consumer"]) == [])

            let response = try await client.roundTrip(
                Kafka.DescribeGroups.self,
                .init(groupIDs: ["g", "i", "k"], includeAuthorizedOperations: true))
            #expect(response.groups.map(\.groupState) == ["CompletingRebalance", "Empty", "Dead"])
            #expect(response.groups.map(\.error) == [nil, nil, .groupIDNotFound])
            #expect(response.groups.first?.members.first?.clientID == "test")
            #expect(response.groups.first?.protocolData == "range")
            let newer = try await client.roundTrip(
                Kafka.ConsumerGroupDescribe.self, .init(groupIDs: ["g"]))
            #expect(newer.groups.map(\.error) == [.groupIDNotFound])

            let delete = Kafka.DeleteGroups.Request(groupIDs: ["g", "i", "k", "i"])
            #expect(
                try await client.roundTrip(Kafka.DeleteGroups.self, delete).results.map(\.error)
                    == [.nonEmptyGroup, nil, .groupIDNotFound])
            let forget = Kafka.OffsetDelete.Request(
                groupID: "g",
                topics: [
                    .init(name: "t", partitions: [.init(partition: 1)]),
                    .init(name: "none", partitions: [.init(partition: 0)]),
                ])
            #expect(
                try await client.roundTrip(Kafka.OffsetDelete.self, forget).topics.flatMap(
                    \.partitions
                )
                .map(\.error) == [.groupSubscribedToTopic, .unknownTopicOrPartition])
        }
    }
}
