import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

@Suite struct TopicCommandTests {
    @Test func defaultsAreThreeReplicasWithMinIsrTwo() throws {
        var cluster = try TestCluster(brokers: 5)
        try cluster.create("t")
        let state = try cluster.partition("t")
        #expect(state.replicas.count == 3)
        #expect(state.isr == state.replicas && state.leader == state.replicas.first)
        #expect(cluster.image.minInSyncReplicas(topic: "t", replicas: 3) == 2)
    }

    @Test func retriedCreateGetsTheSameResponse() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        let topic = NewTopic(name: "t", request: UniqueID(high: 1, low: 2), partitions: 2)
        let first = cluster.commit(try cluster.state.createTopic(topic))
        let image = cluster.image
        #expect(cluster.commit(try cluster.state.createTopic(topic)) == first)
        #expect(cluster.image == image)
        // A request with another id, or with none, is not a retry.
        for request in [UniqueID(high: 3, low: 4), nil] {
            #expect(
                thrownErrorCode {
                    _ = try cluster.state.createTopic(NewTopic(name: "t", request: request))
                } == .topicAlreadyExists)
        }
        // A new controller knows it from the log.
        try cluster.failOver()
        #expect(cluster.commit(try cluster.state.createTopic(topic)) == first)
    }

    @Test("C12: a retry that arrives after the deletion creates a different topic")
    func lateRetryNeverReusesATopicID() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        let topic = NewTopic(name: "t", request: UniqueID(high: 1, low: 2))
        let first = cluster.commit(try cluster.state.createTopic(topic))
        cluster.commit(try cluster.state.deleteTopic(named: "t", id: first.id))
        let second = cluster.commit(try cluster.state.createTopic(topic))
        #expect(second.id != first.id)
    }

    @Test func offsetsTopicCannotBeDeletedOrLoseCompaction() throws {
        var cluster = try TestCluster(brokers: 1)
        let name = InternalTopics.consumerOffsets
        try cluster.create(name)
        #expect(
            thrownErrorCode { _ = try cluster.state.deleteTopic(named: name) }
                == .invalidTopicException)
        func alter(_ config: String, _ value: String) throws {
            _ = try cluster.state.alterConfigs(
                of: .topic(name), [ConfigAlteration(name: config, operation: .set(value))])
        }
        #expect(thrownErrorCode { try alter("cleanup.policy", "delete") } == .invalidTopicException)
        try alter("cleanup.policy", "compact")
        try alter("segment.bytes", "1000000")
    }

    @Test func deletingByIdNeverDeletesALaterTopicOfThatName() throws {
        var cluster = try TestCluster(brokers: 1)
        func delete(_ id: TopicID) throws -> TopicID {
            cluster.commit(try cluster.state.deleteTopic(named: "t", id: id))
        }
        try cluster.create("t")
        let old = try #require(cluster.image.topic(named: "t")?.id)
        #expect(try delete(old) == old)
        // Deleting it again succeeds.
        #expect(try delete(old) == old)
        try cluster.create("t")
        let new = try #require(cluster.image.topic(named: "t")?.id)
        #expect(try delete(old) == old)
        #expect(cluster.image.topic(named: "t")?.id == new)
        try cluster.create("u")
        let other = try #require(cluster.image.topic(named: "u")?.id)
        #expect(thrownErrorCode { _ = try delete(other) } == .inconsistentTopicID)
    }

    @Test func fewerBrokersGiveFewerReplicas() throws {
        var cluster = try TestCluster(brokers: 2)
        try cluster.create("t")
        #expect(try cluster.partition("t").replicas.count == 2)
    }

    @Test func configuredDefaultsAreStored() throws {
        var cluster = try TestCluster(brokers: 3) { options in
            options.node.defaultPartitions = 4
            options.node.defaultReplicationFactor = 2
            options.node.minInSyncReplicas = 2
        }
        try cluster.create("t")
        #expect(cluster.image.topic(named: "t")?.partitions.count == 4)
        #expect(try cluster.partition("t").replicas.count == 2)
        #expect(cluster.image.configs[.topic("t")]?["min.insync.replicas"] == "2")
        try cluster.create("own", configs: ["min.insync.replicas": "1"])
        #expect(cluster.image.configs[.topic("own")]?["min.insync.replicas"] == "1")
    }

    @Test(arguments: [
        "", ".", "..", "a b", "a/b", "ä", "a\u{0}", "..a\n", String(repeating: "x", count: 250),
        "__cluster_metadata",
    ])
    func illegalNamesAreRefused(_ name: String) throws {
        var cluster = try TestCluster(brokers: 1)
        #expect(thrownErrorCode { try cluster.create(name) } == .invalidTopicException)
    }

    @Test(arguments: [
        "a", "...", "A.b_c-9", "__cluster_metadata-0", String(repeating: "x", count: 249),
    ])
    func legalNamesAreAccepted(_ name: String) throws {
        var cluster = try TestCluster(brokers: 1)
        try cluster.create(name)
    }

    @Test func errorsNameTheCause() throws {
        var cluster = try TestCluster(brokers: 2)
        try cluster.create("t")
        #expect(thrownErrorCode { try cluster.create("t") } == .topicAlreadyExists)
        #expect(thrownErrorCode { try cluster.create("u", partitions: -1) } == .invalidPartitions)
        #expect(
            thrownErrorCode { try cluster.create("u", partitions: 10_001) } == .invalidPartitions)
        #expect(
            thrownErrorCode { try cluster.create("u", replicas: 3) } == .invalidReplicationFactor)
        #expect(
            thrownErrorCode { try cluster.create("u", replicas: -1) } == .invalidReplicationFactor)
        #expect(thrownErrorCode { try cluster.create("u", configs: ["x": "y"]) } == .invalidConfig)
        #expect(cluster.image.topic(named: "u") == nil)
        var empty = TestCluster()
        #expect(thrownErrorCode { try empty.create("t") } == .invalidReplicationFactor)
    }

    @Test func topicCreatedWhileBrokersAreDownGetsAllItsReplicas() throws {
        var cluster = try TestCluster(brokers: 3)
        cluster.kill(2)
        cluster.kill(3)
        _ = cluster.commit(try cluster.state.createTopic(NewTopic(name: "t")))
        let partition = try cluster.partition("t")
        #expect(partition.replicas == [1, 2, 3] && partition.isr == [1] && partition.leader == 1)
        #expect(
            thrownErrorCode { try cluster.create("u", replicas: 4) } == .invalidReplicationFactor)
    }

    @Test func wrongAssignmentsAreRefused() throws {
        var cluster = try TestCluster(brokers: 3)
        cluster.kill(3)
        let wrong: [[[NodeID]]] = [[[]], [[1, 1]], [[9]], [[1], [1, 2]], [[3]]]
        for assignments in wrong {
            #expect(
                thrownErrorCode { try cluster.create("t", assignments: assignments) }
                    == .invalidReplicaAssignment)
        }
        #expect(
            thrownErrorCode { try cluster.create("t", partitions: 2, assignments: [[1]]) }
                == .invalidPartitions)
    }

    @Test func fencedReplicaOfAnAssignmentStartsOutOfSync() throws {
        var cluster = try TestCluster(brokers: 3)
        cluster.kill(1)
        try cluster.create("t", assignments: [[1, 2, 3]])
        let state = try cluster.partition("t")
        #expect(state.replicas == [1, 2, 3] && state.isr == [2, 3] && state.leader == 2)
        #expect(state.eligibleLeaderReplicas.isEmpty)
    }

    @Test("P3") func partitionCreatedBelowMinISRDoesNotDependOnItsFirstLeader() throws {
        var cluster = try TestCluster(brokers: 3)
        cluster.kill(1)
        cluster.kill(3)
        try cluster.create("t", assignments: [[1, 2, 3]])
        let state = try cluster.partition("t")
        #expect(state.isr == [2] && state.eligibleLeaderReplicas == [1, 3])
    }

    @Test("C12") func recreatedTopicInheritsNothing() throws {
        var cluster = try TestCluster(brokers: 3)
        let first = try cluster.create("t", configs: ["retention.ms": "1"])
        cluster.kill(1)
        #expect(cluster.commit(try cluster.state.deleteTopic(named: "t")) == first)
        #expect(cluster.image.topic(named: "t") == nil)
        let second = try cluster.create("t")
        #expect(first != second)
        #expect(cluster.image.configs[.topic("t")]?["retention.ms"] == nil)
        #expect(try cluster.partition("t").leaderEpoch == 0)
        #expect(try cluster.partition("t").partitionEpoch == 0)
    }

    @Test func deletingAnUnknownTopicIsRefused() throws {
        let cluster = try TestCluster(brokers: 1)
        #expect(
            thrownErrorCode { _ = try cluster.state.deleteTopic(named: "t") }
                == .unknownTopicOrPartition)
    }

    @Test func commandAloneChangesNothing() throws {
        var cluster = try TestCluster(brokers: 3)
        let before = cluster.image
        let result = try cluster.state.createTopic(NewTopic(name: "t", partitions: 3))
        #expect(result.records.count == 4)
        #expect(cluster.image == before)
        // The next command would not see it either, so a result is adopted before the next one.
        cluster.commit(result)
        #expect(cluster.image.topic(named: "t")?.partitions.count == 3)
    }
}
