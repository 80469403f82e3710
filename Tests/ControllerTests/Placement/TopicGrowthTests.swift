import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

@Suite struct TopicGrowthTests {
    private func grow(
        _ cluster: inout TestCluster, to count: Int, assignments: [[NodeID]] = []
    ) throws -> GrownTopic {
        let growth = TopicGrowth(name: "t", partitions: count, assignments: assignments)
        return cluster.commit(try cluster.state.createPartitions(growth))
    }

    @Test func newPartitionsAreLedAndTheOthersStayAsTheyWere() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.create("t", partitions: 2)
        let before = try #require(cluster.image.topic(named: "t"))
        #expect(try grow(&cluster, to: 5) == GrownTopic(partitions: 5, created: 3))
        let after = try #require(cluster.image.topic(named: "t"))
        #expect(after.id == before.id && after.partitions.count == 5)
        #expect(Array(after.partitions.prefix(2)) == Array(before.partitions))
        for state in after.partitions {
            #expect(state.replicas.count == 3 && state.isr == state.replicas)
            #expect(state.leader == state.replicas.first)
        }
        // A client retries after losing the response.
        #expect(try grow(&cluster, to: 5) == GrownTopic(partitions: 5, created: 0))
        #expect(cluster.image.topic(named: "t") == after)
    }

    @Test func partitionsAreAddedWhileABrokerIsDown() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.create("t", partitions: 1)
        cluster.kill(3)
        #expect(try grow(&cluster, to: 2).created == 1)
        let state = try cluster.partition("t", 1)
        #expect(state.replicas.sorted() == [1, 2, 3] && state.isr.sorted() == [1, 2])
    }

    @Test func reducingThePartitionCountIsRejected() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.create("t", partitions: 4)
        let error = #expect(throws: Failure.self) { try grow(&cluster, to: 3) }
        #expect(error?.code == .invalidPartitions)
        #expect(error?.message.contains("can't have fewer") == true)
    }

    @Test func invalidRequestsAreRejected() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.create("t", assignments: [[1, 2]])
        #expect(thrownErrorCode { _ = try grow(&cluster, to: 10_001) } == .invalidPartitions)
        #expect(
            thrownErrorCode { _ = try grow(&cluster, to: 3, assignments: [[1, 2]]) }
                == .invalidReplicaAssignment)
        for wrong in [[1], [1, 1], [1, 9]] as [[NodeID]] {
            #expect(
                thrownErrorCode { _ = try grow(&cluster, to: 2, assignments: [wrong]) }
                    == .invalidReplicaAssignment)
        }
        #expect(
            thrownErrorCode {
                _ = try cluster.state.createPartitions(TopicGrowth(name: "u", partitions: 2))
            } == .unknownTopicOrPartition)
        #expect(
            thrownErrorCode {
                _ = try cluster.state.createPartitions(
                    TopicGrowth(name: InternalTopics.consumerOffsets, partitions: 99))
            } == .invalidTopicException)
        #expect(try grow(&cluster, to: 2, assignments: [[3, 1]]).created == 1)
        #expect(try cluster.partition("t", 1).replicas == [3, 1])
    }

    /// A topic grown one partition at a time is spread as evenly as one created at once, across racks too.
    @Test(arguments: [2, 3])
    func placementResumesWhereItEnded(_ replicas: Int) throws {
        var cluster = TestCluster()
        for id in 1...6 { try cluster.start(NodeID(Int32(id)), rack: "r\(id % 3)") }
        try cluster.create("t", partitions: 1, replicas: replicas)
        for count in 2...24 { _ = try grow(&cluster, to: count) }
        let topic = try #require(cluster.image.topic(named: "t"))
        for id in 1...6 as ClosedRange<Int32> {
            #expect(topic.partitions.count { $0.leader == NodeID(id) } == 4)
            let hosted = topic.partitions.count { $0.replicas.contains(NodeID(id)) }
            #expect(abs(hosted - 4 * replicas) <= 1)
        }
        for state in topic.partitions {
            #expect(Set(state.replicas.map { cluster.image.brokers[$0]?.rack }).count == replicas)
        }
    }

    @Test func newPartitionsArePlacedOnANewBroker() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.create("t", partitions: 6, replicas: 1)
        try cluster.start(4)
        _ = try grow(&cluster, to: 8)
        #expect(try cluster.partition("t", 6).replicas == [4])
        #expect(try cluster.partition("t", 7).replicas == [4])
    }
}
