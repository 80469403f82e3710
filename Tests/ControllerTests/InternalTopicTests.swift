import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

/// C17, with `__consumer_offsets` created while there is one broker.
@Suite struct InternalTopicTests {
    private var test: ProbingCluster
    private let name = InternalTopics.consumerOffsets

    init() throws {
        test = try ProbingCluster(brokers: 1)
        try test.cluster.create(name, partitions: 4, configs: ["cleanup.policy": "compact"])
        #expect(test.problems.isEmpty)
    }

    private var replicaCounts: Set<Int> {
        Set(test.cluster.image.topic(named: name)?.partitions.map(\.replicas.count) ?? [])
    }

    private mutating func add(_ brokers: NodeID...) throws {
        for id in brokers { try test.start(id) }
        for _ in 0..<2 {
            try test.run(for: .seconds(12))
            try test.catchUp(name)
        }
    }

    private mutating func reassignAll(
        to replicas: [NodeID], _ pinning: ReassignmentRequest.Pinning
    ) throws {
        let requests = (0..<4 as Range<Int32>).map {
            ReassignmentRequest(topic: name, partition: $0, replicas: replicas, pinning: pinning)
        }
        test.cluster.commit(try test.cluster.state.reassign(requests))
    }

    @Test mutating func replicationFactorGrowsWithTheClusterUpToThree() throws {
        try test.start(2)
        try test.run(for: .seconds(5))
        #expect(replicaCounts == [1])
        #expect(test.problems.first?.contains("4 partitions with fewer than 2 replicas") == true)
        try add()
        #expect(replicaCounts == [2] && test.problems.isEmpty)
        try add(3, 4)
        #expect(replicaCounts == [3] && test.problems.isEmpty)
    }

    @Test(arguments: [1, 2, 4]) mutating func brokerConfigurationSetsTheReplicationFactor(
        factor: Int
    ) throws {
        test.internalReplicationFactor = factor
        try add(2, 3, 4)
        #expect(replicaCounts == [factor] && test.problems.isEmpty)
    }

    @Test mutating func growthWaitsForEveryBrokerToReportItsConfiguration() throws {
        test.outdated = [1]
        try add(2, 3)
        #expect(replicaCounts == [1])
        test.outdated = []
        try add()
        #expect(replicaCounts == [3])
    }

    @Test mutating func anOperatorsLowerFactorStaysUntilItIsReleased() throws {
        try add(2, 3)
        try reassignAll(to: [1, 2], .keep)
        try add()
        #expect(replicaCounts == [2])
        #expect(test.problems.first?.contains("--unpin") == true)
        try reassignAll(to: [], .release)
        try add()
        #expect(replicaCounts == [3])
    }

    @Test mutating func aRestoredInternalTopicIsCompacted() throws {
        let topic = InternalTopics.transactionState
        let copy = LostTopic.Copy(partition: 0, broker: 1, lastEpoch: 1, endOffset: 9)
        let lost = LostTopic(id: TopicID(high: 4, low: 5), name: topic, copies: [copy])
        test.cluster.commit(try test.cluster.state.restoreTopic(lost))
        #expect(
            test.cluster.image.configs[.topic(topic)]
                == ["cleanup.policy": "compact", "segment.bytes": "4096"])
    }

    @Test mutating func compactionIsRestoredOnAnInternalTopic() throws {
        let topic = InternalTopics.shareGroupState
        try test.cluster.create(
            topic, configs: ["cleanup.policy": "delete", "segment.bytes": "9000"])
        #expect(test.problems.first?.contains("\(topic) is not compacted") == true)
        try test.run(for: .seconds(1))
        #expect(
            test.cluster.image.configs[.topic(topic)]
                == ["cleanup.policy": "compact", "segment.bytes": "9000"])
        #expect(test.problems.isEmpty)
    }
}
