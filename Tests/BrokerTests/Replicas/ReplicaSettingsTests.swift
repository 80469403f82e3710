import Configuration
import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import RPC
import Records
import Replication
import Storage
import Testing

@testable import Replicas

@Suite("Replicas take the broker's settings")
struct ReplicaSettingsTests {
    @Test func brokerSettingsAreTheDefaultsOfTopics() async throws {
        var configuration = NodeConfiguration()
        configuration.nodeID = 1
        configuration.flushPolicy = .os
        configuration.flushInterval = .milliseconds(123)
        configuration.segmentBytes = 1_048_576
        configuration.maxMessageBytes = 2_000
        configuration.maxReplicaLag = .seconds(40)
        configuration.replicaFetchMaxWait = .milliseconds(250)
        configuration.replicaFetchMaxBytes = 5_000_000
        let broker = BrokerSettings(image: MetadataImage(), node: configuration)
        #expect(broker.maxReplicaLag == .seconds(40))
        #expect(broker.maxFetchWait == .milliseconds(250))
        #expect(broker.maxFetchBytes == 5_000_000)
        try await ReplicaCluster.run(
            brokers: [1],
            configure: { [configuration] options in options.node = configuration }
        ) { cluster in
            _ = try cluster.createTopic("plain", replicas: [1])
            cluster.commit([
                .config(
                    ConfigChange(
                        resource: .topic("own"), name: "flush.policy", value: "interval")),
                .config(
                    ConfigChange(
                        resource: .topic("own"), name: "segment.bytes", value: "2000000")),
            ])
            _ = try cluster.createTopic("own", replicas: [1])
            for topic in ["plain", "own"] {
                _ = try await cluster.produce(["x"], to: topic, at: 1)
                let replica = try #require(
                    try cluster.manager(1).replica(topic: topic, partition: 0))
                let settings = try await replica.eventLoop.submit { replica.settings }.get()
                #expect(settings.flushPolicy == (topic == "own" ? .interval : .os))
                #expect(settings.flushInterval == .milliseconds(123))
                #expect(settings.maxMessageBytes == 2_000)
                let segmentBytes = try await replica.eventLoop.submit {
                    replica.log?.config.segmentBytes
                }.get()
                #expect(segmentBytes == (topic == "own" ? 2_000_000 : 1_048_576))
            }
            await #expect {
                try await cluster.produce(
                    [String(repeating: "x", count: 2_000)], to: "plain", at: 1)
            } throws: { error in
                (error as? Failure)?.code == .messageTooLarge
            }
        }
    }

    @Test func topicConfigsOverrideTheBrokersLogSettings() async throws {
        var configuration = NodeConfiguration()
        configuration.nodeID = 1
        configuration.segmentAge = .seconds(60)
        configuration.segmentIndexBytes = 2_000
        configuration.indexIntervalBytes = 300
        configuration.cleanupPolicy = [.compact, .delete]
        configuration.retention = nil
        configuration.retentionBytes = 5_000
        configuration.fileDeleteDelay = .seconds(7)
        configuration.timestampType = .append
        configuration.timestampBeforeMax = 10
        configuration.timestampAfterMax = 20
        var image = MetadataImage()
        let state = PartitionState(replicas: [1], isr: [1], leader: 1)
        func settings() -> ReplicaSettings {
            ReplicaSettings(image: image, topic: "t", state: state, node: configuration)
        }
        #expect(settings().segmentAge == .seconds(60))
        #expect(settings().segmentIndexBytes == 2_000)
        #expect(settings().indexIntervalBytes == 300)
        #expect(settings().fileDeleteDelay == .seconds(7))
        #expect(settings().retention == RetentionPolicy(maxAge: nil, retentionBytes: 5_000))
        #expect(
            settings().timestamps
                == TimestampSettings(type: .append, beforeMax: 10, afterMax: 20))

        image.configs[.topic("t")] = [
            "segment.ms": "1", "segment.index.bytes": "3000", "index.interval.bytes": "400",
            "file.delete.delay.ms": "5", "retention.ms": "6", "retention.bytes": "-1",
            "message.timestamp.type": "CreateTime", "message.timestamp.before.max.ms": "7",
            "message.timestamp.after.max.ms": "8",
        ]
        #expect(settings().segmentAge == .milliseconds(1))
        #expect(settings().segmentIndexBytes == 3_000)
        #expect(settings().indexIntervalBytes == 400)
        #expect(settings().fileDeleteDelay == .milliseconds(5))
        #expect(
            settings().retention == RetentionPolicy(maxAge: .milliseconds(6), retentionBytes: nil))
        #expect(
            settings().timestamps == TimestampSettings(type: .create, beforeMax: 7, afterMax: 8))
        image.configs[.topic("t")]?["cleanup.policy"] = "compact"
        #expect(settings().retention == nil)
    }

    @Test func logsTakeTheBrokersTailCacheLimit() {
        var node = NodeConfiguration()
        node.tailCacheMaxBytes = 12_345
        var config = LogConfig()
        ReplicaSettings(
            image: MetadataImage(), topic: "t",
            state: PartitionState(replicas: [1], isr: [1], leader: 1), node: node
        ).apply(to: &config)
        #expect(config.sharedTailCacheBytes == 12_345)
    }

    @Test func tinyDefaultSegmentsDoNotApplyToInternalTopics() {
        var image = MetadataImage()
        image.configs[.clusterDefault] = [
            "internal.segment.bytes": "1", "segment.index.bytes": "4",
        ]
        var config = LogConfig()
        ReplicaSettings(
            image: image, topic: InternalTopics.consumerOffsets,
            state: PartitionState(replicas: [1], isr: [1], leader: 1), node: .defaults
        ).apply(to: &config)
        #expect(config.segmentBytes == LogConfig().segmentBytes)
        #expect(config.maxIndexBytes == 1_024)
    }

    @Test func aTopicsSegmentSizePrecedesTheClustersInternalOne() {
        var image = MetadataImage()
        image.configs[.clusterDefault] = ["internal.segment.bytes": "100"]
        image.configs[.topic("own")] = ["segment.bytes": "200"]
        image.configs[.topic("both")] = ["segment.bytes": "200", "internal.segment.bytes": "300"]
        for (topic, bytes) in ["plain": 100, "own": 200, "both": 300] {
            var config = LogConfig()
            ReplicaSettings(
                image: image, topic: topic,
                state: PartitionState(replicas: [1], isr: [1], leader: 1), node: .defaults
            ).apply(to: &config)
            #expect(config.segmentBytes == bytes)
        }
    }

    @Test func aDynamicDedupeBufferIsLimitedByTheMachinesMemory() {
        var image = MetadataImage()
        image.configs[.clusterDefault] = ["log.cleaner.dedupe.buffer.size": String(Int.max)]
        let options = LogCleaner.Options(NodeConfiguration.defaults)
        let bytes = options.overridden(by: image, for: 1).dedupeBufferBytes
        #expect(bytes >= options.dedupeBufferBytes && bytes < Int.max)
    }

    @Test func timestampLimitsDoNotOverflow() {
        func range(_ before: Int64, _ after: Int64, at now: Int64) -> ClosedRange<Int64>? {
            let settings = TimestampSettings(beforeMax: before, afterMax: after)
            guard case .create(let range) = settings.rule(at: now) else { return nil }
            return range
        }
        #expect(range(.max, .max, at: 1_000) == (1_000 - Int64.max)...Int64.max)
        #expect(range(.max, 5, at: 1_000) == (1_000 - Int64.max)...1_005)
        #expect(range(5, 5, at: 1_000) == 995...1_005)
        #expect(range(0, 0, at: .max) == Int64.max...Int64.max)
        // A clock before 1970.
        #expect(range(.max, 5, at: -1_000) == Int64.min...Int64(-995))
        #expect(range(.max, 5, at: .min) == Int64.min...(Int64.min + 5))
    }

    @Test func aFollowerAcceptsABatchOfAnySize() async throws {
        // Larger than the usual message limit.
        let size = (64 << 20) + 1_000
        #expect(size > RPCLimits().maxMessageBytes)
        try await ReplicaCluster.run(
            brokers: [1, 2],
            configure: { options in options.node.maxMessageBytes = size + 1_000 }
        ) { cluster in
            _ = try cluster.createTopic("t", replicas: [1, 2])
            let value = String(repeating: "x", count: size)
            _ = try await cluster.produce([value], to: "t", at: 1, timeout: .seconds(60))
            _ = try await cluster.produce(["small"], to: "t", at: 1)
            #expect(try cluster.segments("t", at: 1) == cluster.segments("t", at: 2))
        }
    }
}
