import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

@Suite struct AlterConfigsTests {
    private var cluster: TestCluster

    init() throws {
        cluster = try TestCluster(brokers: 3) { options in
            options.node.segmentBytes = 1_048_576
        }
        try cluster.create("t", assignments: [[1, 2, 3]])
    }

    private mutating func alter(
        _ resource: ConfigResource, _ name: String, _ operation: ConfigAlteration.Operation
    ) throws {
        let result = try cluster.state.alterConfigs(
            of: resource, [ConfigAlteration(name: name, operation: operation)])
        cluster.commit(result)
    }

    /// Returns the message of the INVALID_CONFIG error.
    private func refused(
        _ resource: ConfigResource, _ name: String, _ operation: ConfigAlteration.Operation
    ) -> String {
        do throws(Failure) {
            _ = try cluster.state.alterConfigs(
                of: resource, [ConfigAlteration(name: name, operation: operation)])
            return "not refused"
        } catch {
            #expect(error.code == .invalidConfig)
            return error.message
        }
    }

    private func entry(_ resource: ConfigResource, _ name: String) throws -> ConfigEntry {
        let entries = try cluster.image.describeConfigs(
            of: resource, names: [name], options: cluster.state.options)
        return try #require(entries.first)
    }

    @Test mutating func valuesAreSetAndResetToTheirDefault() throws {
        try alter(.topic("t"), "retention.ms", .set("5"))
        #expect(cluster.image.settings(of: .topic("t")).retention == .milliseconds(5))
        try alter(.topic("t"), "retention.ms", .delete)
        #expect(cluster.image.settings(of: .topic("t")).retention == .seconds(7 * 24 * 3600))
        #expect(cluster.image.configs.isEmpty)
    }

    @Test mutating func unchangedValueWritesNoRecord() throws {
        try alter(.topic("t"), "retention.ms", .set("5"))
        let records = cluster.log.count
        try alter(.topic("t"), "retention.ms", .set("5"))
        try alter(.topic("t"), "segment.ms", .delete)
        try alter(.topic("t"), "cleanup.policy", .set("delete"))
        #expect(cluster.log.count == records + 1)
    }

    @Test mutating func listsGrowAndShrinkItemByItem() throws {
        try alter(.topic("t"), "cleanup.policy", .append("compact"))
        #expect(try entry(.topic("t"), "cleanup.policy").value == "delete,compact")
        try alter(.topic("t"), "cleanup.policy", .append("compact"))
        try alter(.topic("t"), "cleanup.policy", .subtract("delete"))
        try alter(.topic("t"), "cleanup.policy", .subtract("burn"))
        #expect(try entry(.topic("t"), "cleanup.policy").value == "compact")
        #expect(
            refused(.topic("t"), "cleanup.policy", .subtract("compact"))
                .contains("needs metadata level 7"))
        #expect(refused(.topic("t"), "cleanup.policy", .append("burn")).contains("not 'burn'"))
        #expect(refused(.topic("t"), "retention.ms", .append("5")).contains("is not a list"))
    }

    @Test mutating func oneInvalidChangeRejectsAll() throws {
        let image = cluster.image
        #expect(
            thrownErrorCode {
                _ = try cluster.state.alterConfigs(
                    of: .topic("t"),
                    [
                        ConfigAlteration(name: "retention.ms", operation: .set("5")),
                        ConfigAlteration(name: "segment.bytes", operation: .set("5")),
                    ])
            } == .invalidConfig)
        #expect(
            thrownErrorCode {
                _ = try cluster.state.alterConfigs(
                    of: .topic("t"),
                    [
                        ConfigAlteration(name: "retention.ms", operation: .set("5")),
                        ConfigAlteration(name: "retention.ms", operation: .delete),
                    ])
            } == .invalidRequest)
        #expect(cluster.image == image)
    }

    @Test func errorsNameTheNextStep() {
        #expect(refused(.topic("t"), "retention.m", .set("5")).contains("'retention.ms'"))
        #expect(
            refused(.broker(1), "replica.lag.time", .delete).contains("'replica.lag.time.max.ms'"))
        #expect(refused(.topic("t"), "replica.lag.time.max.ms", .set("5")).contains("for a broker"))
        #expect(refused(.broker(1), "flush.policy", .set("os")).contains("for a topic"))
        #expect(refused(.broker(1), "num.partitions", .set("5")).contains("for the cluster"))
        #expect(refused(.broker(1), "log.dirs", .set("/x")).contains("restart the node"))
        #expect(refused(.clusterDefault, "log.dirs", .delete).contains("restart the node"))
        #expect(refused(.topic("t"), "min.insync.replicas", .set("0")).contains("not '0'"))
        #expect(
            refused(.topic("t"), "retention.ms", .set(String(repeating: "1", count: 5000)))
                .contains("1000 characters"))
    }

    @Test func unknownTopicsAndBrokersAreNamed() {
        #expect(
            thrownErrorCode { _ = try cluster.state.alterConfigs(of: .topic("u"), []) }
                == .unknownTopicOrPartition)
        #expect(
            thrownErrorCode { _ = try cluster.state.alterConfigs(of: .broker(9), []) }
                == .brokerIDNotRegistered)
    }

    @Test mutating func minISRAboveTheReplicationFactorIsRejected() throws {
        try alter(.clusterDefault, "default.replication.factor", .set("2"))
        #expect(
            refused(.clusterDefault, "min.insync.replicas", .set("3"))
                .contains("more than default.replication.factor 2"))
        try alter(.clusterDefault, "min.insync.replicas", .set("2"))
        #expect(
            refused(.clusterDefault, "default.replication.factor", .set("1"))
                .contains("lower the first"))
    }

    @Test mutating func clusterDefaultsDecideWhatNewTopicsGet() throws {
        try alter(.clusterDefault, "num.partitions", .set("5"))
        try alter(.clusterDefault, "default.replication.factor", .set("2"))
        try cluster.create("u")
        #expect(cluster.image.topic(named: "u")?.partitions.count == 5)
        #expect(try cluster.partition("u").replicas.count == 2)
    }

    @Test mutating func brokerConfigOverridesTheClusters() throws {
        try alter(.clusterDefault, "replica.lag.time.max.ms", .set("2000"))
        try alter(.broker(1), "replica.lag.time.max.ms", .set("1000"))
        let lag = { [cluster] in
            cluster.image.settings(of: .broker($0)).maxReplicaLag.milliseconds
        }
        #expect(lag(1) == 1000 && lag(2) == 2000)
        try alter(.clusterDefault, "replica.lag.time.max.ms", .delete)
        #expect(cluster.image.settings(of: .broker(2)).maxReplicaLag == .seconds(30))
    }

    @Test mutating func unregisteringABrokerRemovesItsConfigs() throws {
        try cluster.start(4)
        try alter(.broker(4), "replica.lag.time.max.ms", .set("1000"))
        cluster.kill(4)
        cluster.commit(try cluster.state.unregisterBroker(4, now: cluster.now))
        #expect(cluster.image.configs.isEmpty)
    }

    // MARK: Kafka's configs

    @Test(arguments: [
        ("unclean.leader.election.enable", "True", "true"), ("retention.bytes", "-2", "-1"),
        ("index.interval.bytes", "0", "1"),
    ])
    mutating func valuesAreStoredAsGivenOnceAllNodesCanReadThem(
        name: String, given: String, effective: String
    ) throws {
        try cluster.create("old", configs: [name: given])
        #expect(try entry(.topic("old"), name).value == effective)
        try cluster.raiseLevel(to: MetadataFeatures.kafkaConfigs)
        try alter(.topic("t"), name, .set(given))
        #expect(try entry(.topic("t"), name).value == given)
    }

    @Test mutating func aBrokersTopicDefaultPrecedesTheClusters() throws {
        #expect(refused(.broker(1), "log.retention.ms", .set("1")).contains("metadata level"))
        try cluster.raiseLevel(to: MetadataFeatures.kafkaConfigs)
        try alter(.broker(1), "log.retention.ms", .set("1"))
        try alter(.clusterDefault, "log.retention.ms", .set("2"))
        for id in [1, 2] as [NodeID] {
            let settings = cluster.image.settings(
                of: .topic("t"), node: NodeConfiguration(nodeID: id))
            #expect(settings.retention == .milliseconds(id.rawValue))
        }
    }

    @Test mutating func configsThatCannotBeHonoredAreRefused() throws {
        #expect(
            refused(.topic("t"), "max.message.bytes", .set("67108864")).contains("at most 67043328")
        )
        #expect(
            refused(.clusterDefault, "message.max.bytes", .set("99999999")).contains(
                "socket.request"))
        try alter(.topic("t"), "max.message.bytes", .set("67043328"))
        try alter(.topic("t"), "max.compaction.lag.ms", .set("5"))
        #expect(
            refused(.topic("t"), "min.compaction.lag.ms", .set("6")).contains("lower the first"))
    }

    @Test mutating func connectionLimitsCannotExcludeEveryHost() throws {
        let name = "max.connections.per.ip"
        #expect(refused(.clusterDefault, name, .set("0")).contains("metadata level"))
        try cluster.raiseLevel(to: MetadataFeatures.kafkaConfigs)
        #expect(refused(.clusterDefault, name, .set("0")).contains("no host"))
        try alter(.clusterDefault, name + ".overrides", .set("10.0.0.1:5"))
        try alter(.clusterDefault, name, .set("0"))
        #expect(refused(.clusterDefault, name + ".overrides", .delete).contains("no host"))
    }

    @Test mutating func groupConfigsAreValidatedAndStored() throws {
        let name = "consumer.session.timeout.ms"
        #expect(refused(.group("g"), name, .set("50000")).contains("metadata level"))
        try cluster.raiseLevel(to: MetadataFeatures.kafkaConfigs)
        #expect(refused(.group("g"), name, .set("10")).contains("group.min.session.timeout.ms"))
        #expect(refused(.group("g"), name, .set("2000")).contains("must be less"))
        #expect(refused(.clusterDefault, name, .set("50000")).contains("for a group"))
        try alter(.group("g"), name, .set("50000"))
        #expect(try entry(.group("g"), name).source == .group)
        #expect(try entry(.group("other"), name).value == "45000")
    }

    // MARK: Descriptions

    @Test mutating func describeReturnsValueSourceAndDefault() throws {
        let name = "segment.bytes"
        func expect(_ value: String, _ source: ConfigEntry.Source, _ fallback: String) throws {
            let entry = try entry(.topic("t"), name)
            #expect(entry.value == value && entry.source == source)
            #expect(entry.defaultValue == fallback && !entry.documentation.isEmpty)
        }
        try expect("1048576", .default, "1048576")
        try alter(.clusterDefault, name, .set("2048"))
        try expect("2048", .cluster, "2048")
        try alter(.topic("t"), name, .set("4096"))
        try expect("4096", .topic, "2048")
        #expect(try entry(.clusterDefault, name).source == .cluster)
        #expect(try entry(.clusterDefault, name).defaultValue == "1048576")
        #expect(try entry(.topic("t"), "min.insync.replicas").value == "2")
    }

    @Test func describeAllIsSortedAndListsOnlyApplicableConfigs() throws {
        func names(_ resource: ConfigResource) throws -> [String] {
            try cluster.image.describeConfigs(of: resource, options: cluster.state.options).map(
                \.name)
        }
        let topic = try names(.topic("t"))
        #expect(topic == ConfigDefinition.all.filter { $0.scope == .topics }.map(\.name))
        let broker = try names(.broker(1))
        #expect(broker == ConfigDefinition.all.filter { $0.isPerBroker }.map(\.name))
        #expect(try names(.clusterDefault).count > Set(topic + broker).count)
        #expect(throws: Failure.self) {
            try cluster.image.describeConfigs(
                of: .topic("t"), names: ["nonsense"], options: cluster.state.options)
        }
    }

    @Test func everyDefaultIsAValue() {
        // A default that depends on other settings describes the dependency.
        let derived = ["min.insync.replicas", "num.network.threads", "default.replication.factor"]
        for definition in ConfigDefinition.all where !derived.contains(definition.name) {
            #expect(
                definition.validationError(for: definition.defaultValue) == nil,
                "\(definition.name)")
        }
    }

    // MARK: Consequences

    @Test("L19") mutating func lowerMinISRClearsTheELR() throws {
        cluster.kill(2)
        cluster.kill(3)
        #expect(try cluster.partition("t").eligibleLeaderReplicas == [3])
        let result = try cluster.state.alterConfigs(
            of: .topic("t"),
            [ConfigAlteration(name: "min.insync.replicas", operation: .set("1"))])
        #expect(result.batches.count == 1 && result.records.count == 2)
        cluster.commit(result)
        #expect(try cluster.partition("t").eligibleLeaderReplicas == [])
        try alter(.topic("t"), "min.insync.replicas", .delete)
        #expect(try cluster.partition("t").eligibleLeaderReplicas == [])
    }

    @Test mutating func lowerClusterMinISRSkipsTopicsWithAnOverride() throws {
        try cluster.create(
            "own", configs: ["min.insync.replicas": "2"], assignments: [[1, 2, 3]])
        cluster.kill(2)
        cluster.kill(3)
        try alter(.clusterDefault, "min.insync.replicas", .set("1"))
        #expect(try cluster.partition("t").eligibleLeaderReplicas == [])
        #expect(try cluster.partition("own").eligibleLeaderReplicas == [3])
    }

    @Test("C19", arguments: [ConfigResource.topic("t"), .clusterDefault])
    mutating func minimumAboveTheLiveIsrIsRefused(resource: ConfigResource) throws {
        func isRefused(_ minimum: String, _ state: ControllerState) throws -> Bool {
            let result = try state.alterConfigs(
                of: resource,
                [ConfigAlteration(name: "min.insync.replicas", operation: .set(minimum))])
            return (try? state.checkPartitionsStayWritable(after: result)) == nil
        }
        try alter(.topic("t"), "min.insync.replicas", .delete)
        try alter(.clusterDefault, "default.replication.factor", .set("3"))
        #expect(try !isRefused("3", cluster.state))
        cluster.kill(3)
        #expect(try isRefused("3", cluster.state))
        #expect(try !isRefused("2", cluster.state))
        // A partition that rejects writes already loses nothing.
        cluster.kill(2)
        #expect(try !isRefused("3", cluster.state))
    }

    @Test mutating func higherMinISRAddsNoELRMembers() throws {
        try alter(.topic("t"), "min.insync.replicas", .set("1"))
        cluster.kill(2)
        cluster.kill(3)
        try alter(.topic("t"), "min.insync.replicas", .set("3"))
        let state = try cluster.partition("t")
        #expect(state.isr == [1] && state.eligibleLeaderReplicas == [])
    }

    @Test("C10", arguments: [ConfigResource.topic("t"), .clusterDefault])
    mutating func partitionsWithoutALeaderGetOneOnceUncleanElectionsAreAllowed(
        _ resource: ConfigResource
    ) throws {
        try cluster.create("clean", assignments: [[1, 2, 3]])
        try alter(.topic("clean"), "unclean.leader.election.enable", .set("false"))
        for id in [1, 2, 3] as [NodeID] { cluster.kill(id) }
        try cluster.heartbeat(1)
        #expect(try cluster.partition("t").leader == nil)
        let result = try cluster.state.alterConfigs(
            of: resource,
            [ConfigAlteration(name: "unclean.leader.election.enable", operation: .set("true"))])
        cluster.commit(result)
        try cluster.pass(.seconds(6), alive: [1])
        #expect(try cluster.partition("t").leader == 1)
        #expect(try cluster.partition("clean").leader == nil)
    }

    @Test mutating func largeChangeKeepsItsRecordOrder() throws {
        let all = Array(repeating: [1, 2, 3] as [NodeID], count: 20)
        try cluster.create("big", assignments: all)
        cluster.kill(2)
        cluster.kill(3)
        cluster.limitBatches(to: 300)
        let result = try cluster.state.alterConfigs(
            of: .clusterDefault,
            [ConfigAlteration(name: "min.insync.replicas", operation: .set("1"))])
        #expect(result.batches.count > 3)
        if case .config = result.records.last {} else { Issue.record("the config is not last") }
        cluster.commit(result)
        #expect(try cluster.partition("big", 19).eligibleLeaderReplicas == [])
    }
}
