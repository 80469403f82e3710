import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

/// Restoring topics that the metadata has lost from the brokers' logs.
@Suite struct RestoreTopicTests {
    private let id = TopicID(high: 4, low: 5)

    private func copy(
        _ partition: Int32, _ broker: NodeID, epoch: LeaderEpoch, end: Offset
    ) -> LostTopic.Copy {
        LostTopic.Copy(partition: partition, broker: broker, lastEpoch: epoch, endOffset: end)
    }

    private func restore(
        _ cluster: inout TestCluster, name: String = "t", _ copies: [LostTopic.Copy]
    ) throws -> RestoredTopic {
        cluster.commit(
            try cluster.state.restoreTopic(LostTopic(id: id, name: name, copies: copies)))
    }

    @Test(
        "P1: the log with the latest epoch, then the longest, leads in an epoch above all of them"
    )
    func bestLogLeads() throws {
        var cluster = try TestCluster(brokers: 3)
        let restored = try restore(
            &cluster,
            [
                copy(0, 1, epoch: 4, end: 90), copy(0, 2, epoch: 5, end: 70),
                copy(0, 3, epoch: 5, end: 80), copy(2, 1, epoch: 1, end: 7),
                copy(2, 2, epoch: 1, end: 7), copy(2, 3, epoch: 1, end: 7),
            ])
        #expect(cluster.image.topicIDs["t"] == id)
        let first = try cluster.partition("t", 0)
        #expect(first.replicas == [3, 1, 2] && first.isr == [3] && first.leader == 3)
        #expect(first.leaderEpoch == 6)
        // No broker has a log of this partition.
        let second = try cluster.partition("t", 1)
        #expect(second.leader != nil && second.leaderEpoch == 0)
        #expect(restored.partitions.map(\.isNew) == [false, true, false])
        // Equal logs are in sync, and their leaders are spread.
        let third = try cluster.partition("t", 2)
        #expect(Set(third.isr) == [1, 2, 3] && third.leader == 3 && third.leaderEpoch == 2)
        #expect(restored.partitions.map(\.endOffset) == [80, 0, 7])
        #expect(try cluster.replayed() == cluster.image)
    }

    @Test("S10: no record of a restored topic is removed before its configs are set again")
    func restoredTopicKeepsAllRecordsUntilReconfigured() throws {
        var cluster = try TestCluster(brokers: 1)
        _ = try restore(&cluster, [copy(0, 1, epoch: 0, end: 5)])
        var node = NodeConfiguration.defaults
        node.retentionBytes = 5
        node.cleanupPolicy = [.compact]
        let settings = cluster.image.settings(of: .topic("t"), node: node)
        #expect(settings.retention == nil)
        #expect(settings.retentionBytes == nil)
        #expect(settings.cleanupPolicy == [.delete])
    }

    @Test("C14: producer ids in the restored logs are not reused")
    func producerIDs() throws {
        var cluster = try TestCluster(brokers: 1)
        try cluster.raiseLevel(to: 6)
        _ = try restore(&cluster, [copy(0, 1, epoch: 0, end: 5)])
        let next = cluster.image.nextProducerID
        #expect(next >= 1 << 40)
        let block = cluster.commit(
            try cluster.state.allocateProducerIDs(broker: 1, epoch: cluster.epoch(1)))
        #expect(block.first == next)
    }

    @Test("An impossible restore is rejected, and the error names the next step")
    func invalidRestoresAreRejected() throws {
        var cluster = try TestCluster(brokers: 2)
        try cluster.raiseLevel(to: 6)
        let good = copy(0, 1, epoch: 0, end: 5)
        func message(_ topic: LostTopic) -> String? {
            do throws(Failure) {
                _ = try cluster.state.restoreTopic(topic)
                return nil
            } catch { return error.message }
        }
        #expect(message(LostTopic(id: id, name: "t", copies: []))?.contains("no broker") == true)
        #expect(message(LostTopic(id: id, name: "a/b", copies: [good]))?.contains("a/b") == true)
        for bad in [
            copy(-1, 1, epoch: 0, end: 5), copy(0, 1, epoch: -2, end: 5),
            copy(0, 1, epoch: LeaderEpoch(.max), end: 5), copy(0, 1, epoch: 0, end: -5),
            copy(.max, 1, epoch: 0, end: 0), copy(0, 9, epoch: 0, end: 0),
        ] {
            #expect(message(LostTopic(id: id, name: "t", copies: [bad])) != nil, "\(bad)")
        }
        #expect(message(LostTopic(id: id, name: "t", copies: [good, good])) != nil)
        try cluster.create("t")
        #expect(message(LostTopic(id: id, name: "t", copies: [good]))?.contains("--as") == true)
        _ = try restore(&cluster, name: "u", [good])
        cluster.commit(try cluster.state.deleteTopic(named: "u"))
        #expect(
            message(LostTopic(id: id, name: "u", copies: [good]))?.contains("was deleted") == true)
    }

    @Test("Metadata older than a log elects no leader until the best log is found")
    func staleMetadataElectsNoLeader() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        let topic = try cluster.create("t", assignments: [[1, 2, 3]])
        let id = TopicPartition(topic: topic, partition: 0)
        func report(_ broker: NodeID, _ state: ReplicaReport.State, _ epoch: LeaderEpoch?) throws {
            cluster.commit(
                try cluster.state.reportReplicas(
                    ReplicaReport(
                        broker: broker, epoch: cluster.epoch(broker),
                        replicas: [.init(id: id, state: state, logEpoch: epoch)])))
        }
        // Broker 2 is only behind, as the controller's metadata show.
        try report(2, .offline, 0)
        #expect(try cluster.partition("t").leader == 1)
        try report(2, .online, nil)
        try report(1, .offline, 2)
        #expect(try cluster.partition("t").leader == nil)
        try report(1, .online, nil)
        try cluster.failOver()
        #expect(try cluster.partition("t").leader == nil)
        let copies = [copy(0, 1, epoch: 2, end: 9), copy(0, 3, epoch: 1, end: 12)]
        let restored = try cluster.state.restoreTopic(
            LostTopic(id: topic, name: "t", copies: copies))
        // Bypasses the usual checks, because an operator may choose a leader from outside the ISR (C9).
        cluster.state.applySpeculatively(restored)
        #expect(try cluster.partition("t").leader == 1)
        #expect(try cluster.partition("t").leaderEpoch == 3)
    }

    /// Every replica is in sync afterwards, so no ISR change would complete the reassignment.
    @Test("A restore completes a reassignment whose target is in sync, and deletes no log")
    func restoredWhileReassigned() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        let topic = try cluster.create("t", assignments: [[1, 2]])
        cluster.commit(
            try cluster.state.reassign([
                ReassignmentRequest(topic: "t", partition: 0, replicas: [2, 3])
            ]))
        let copies = [1, 2, 3].map { copy(0, $0, epoch: 7, end: 20) }
        let restored = cluster.commit(
            try cluster.state.restoreTopic(LostTopic(id: topic, name: "t", copies: copies)))
        let state = try cluster.partition("t")
        #expect(!state.isBeingReassigned && state.replicas == [2, 3] && state.isr == [2, 3])
        #expect(state.leader == 2 && state.leaderEpoch == 9 && state.formerReplicas.isEmpty)
        #expect(restored.partitions.map(\.leader) == [2])
        #expect(restored.partitions.map(\.replicas) == [[2, 3]])
    }

    @Test("A new controller completes a reassignment whose target is in sync")
    func takeOverEndsReassignments() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        let topic = try cluster.create("t", assignments: [[1, 2]])
        cluster.commit(
            try cluster.state.reassign([
                ReassignmentRequest(topic: "t", partition: 0, replicas: [2, 3])
            ]))
        // The second half of a change was lost.
        try cluster.commitAndFailOver([
            [
                .partitionChange(
                    PartitionChange(
                        id: TopicPartition(topic: topic, partition: 0), isr: [1, 2, 3]))
            ]
        ])
        #expect(try cluster.partition("t").replicas == [2, 3])
        #expect(cluster.image.reassigningPartitions.isEmpty)
    }

    @Test("Where the metadata is older than the logs, the best log leads in a later epoch")
    func olderMetadata() throws {
        var cluster = try TestCluster(brokers: 3)
        let topic = try cluster.create("t", assignments: [[1, 2, 3], [1, 2, 3]])
        let copies = [
            copy(0, 1, epoch: 7, end: 20), copy(0, 2, epoch: 7, end: 20),
            copy(0, 3, epoch: 2, end: 30), copy(1, 1, epoch: 0, end: 4),
        ]
        let lost = LostTopic(id: topic, name: "t", copies: copies)
        let untouched = try cluster.partition("t", 1)
        let restored = cluster.commit(try cluster.state.restoreTopic(lost))
        #expect(restored.partitions.map(\.number) == [0])
        let state = try cluster.partition("t", 0)
        #expect(state.leader == 1 && state.isr == [1, 2] && state.leaderEpoch == 8)
        #expect(try cluster.partition("t", 1) == untouched)
        // Repeating the restore changes nothing.
        #expect(cluster.commit(try cluster.state.restoreTopic(lost)).partitions.isEmpty)
    }
}
