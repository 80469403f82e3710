import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

/// X5: partitions are charged to a principal.
@Suite("Partitions stay within their limit")
struct PartitionLimitTests {
    private var cluster: TestCluster
    private let alice = Principal(name: "alice")

    /// Two brokers with 100 replicas each.
    init() throws {
        cluster = try TestCluster(brokers: 2) { $0.node.maxBrokerPartitions = 100 }
        try cluster.raiseLevel(to: MetadataFeatures.owners)
    }

    /// Creates a topic, and returns the error if that is rejected.
    private mutating func rejection(
        _ name: String, _ partitions: Int = 0, of owner: Principal = .anonymous,
        on assignments: [[NodeID]] = []
    ) -> Failure? {
        var topic = NewTopic(name: name, partitions: partitions, assignments: assignments)
        topic.owner = owner
        do throws(Failure) {
            cluster.commit(try cluster.state.createTopic(topic))
            return nil
        } catch {
            return error
        }
    }

    private var problems: [String] { cluster.state.problems(now: cluster.now).map(\.text) }

    @Test mutating func theClusterHasALimitThatGrowsWithItsBrokers() throws {
        #expect(rejection("a", 100) == nil)
        let refused = rejection("b", 1)
        #expect(refused?.code == .policyViolation)
        #expect(refused?.message.contains("max.broker.partitions") == true)
        #expect(rejection("b", 1, of: alice)?.code == .policyViolation)
        #expect(throws: Failure.self) {
            try cluster.state.createPartitions(TopicGrowth(name: "a", partitions: 101))
        }
        #expect(problems.contains { $0.contains("max.broker.partitions") })
        #expect(rejection(InternalTopics.consumerOffsets, 5) == nil)
        try cluster.start(3)
        #expect(rejection("b", 10) == nil)
        #expect(!problems.contains { $0.contains("max.broker.partitions") })
    }

    @Test mutating func principalLimitSurvivesAFailover() throws {
        #expect(rejection("a", 50, of: alice) == nil)
        try cluster.failOver()
        #expect(cluster.image.topic(named: "a")?.owner == alice)
        #expect(rejection("b", 1, of: alice)?.message.contains("max.percent.per.principal") == true)
        #expect(throws: Failure.self) {
            try cluster.state.createPartitions(TopicGrowth(name: "a", partitions: 51))
        }
        #expect(problems.contains { $0.contains("User:alice") })
        #expect(rejection("c", 10, of: Principal(name: "bob")) == nil)
        cluster.commit(try cluster.state.deleteTopic(named: "a"))
        #expect(rejection("b", 50, of: alice) == nil)
    }

    @Test mutating func explicitAssignmentsDoNotOverloadOneBroker() {
        #expect(rejection("a", on: Array(repeating: [1], count: 101))?.code == .policyViolation)
        #expect(rejection("a", on: Array(repeating: [1], count: 100)) == nil)
    }

    @Test mutating func noOwnerIsStoredBelowItsLevel() throws {
        cluster = try TestCluster(brokers: 2)
        try cluster.raiseLevel(to: MetadataFeatures.owners - 1)
        #expect(rejection("a", 1, of: alice) == nil)
        #expect(cluster.image.topic(named: "a")?.owner == .anonymous)
    }
}
