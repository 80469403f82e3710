import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

@Suite struct TopicConfigTests {
    private func message(_ configs: [String: String]) -> String? {
        do throws(Failure) {
            try ConfigDefinition.validate(topicConfigs: configs)
            return nil
        } catch {
            #expect(error.code == .invalidConfig)
            return error.message
        }
    }

    @Test func unknownConfigNamesTheNearestKnownOne() throws {
        #expect(try #require(message(["retention.mss": "1"])).contains("'retention.ms'"))
        #expect(try #require(message(["min.isr.replicas": "1"])).contains("'min.insync.replicas'"))
    }

    @Test func veryLongUnknownNamesAreRejected() {
        #expect(message([String(repeating: "x", count: 100_000): "1"]) != nil)
    }

    @Test(arguments: [
        ("min.insync.replicas", "0"), ("min.insync.replicas", "two"), ("retention.ms", "-2"),
        ("segment.bytes", "1"), ("min.cleanable.dirty.ratio", "2"), ("flush.ms", "-1"),
        ("flush.messages", "0"), ("message.timestamp.type", "createtime"),
        ("message.timestamp.after.max.ms", "-1"), ("index.interval.bytes", "-1"),
        ("segment.index.bytes", "3"), ("file.delete.delay.ms", "-1"),
        ("flush.policy", "sometimes"), ("cleanup.policy", ","), ("remote.storage.enable", "True"),
        ("compression.zstd.level", "23"), ("leader.replication.throttled.replicas", "0:1,*"),
        ("cleanup.policy", "delete,burn"), ("unclean.leader.election.enable", "yes"),
        ("compression.type", "rar"), ("max.message.bytes", "99999999999999999999"),
    ])
    func badValuesAreRefusedByName(_ name: String, _ value: String) throws {
        #expect(try #require(message([name: value])).hasPrefix(name))
    }

    /// The default of an unset topic config comes from the node's configuration file.
    @Test(arguments: [
        ("cleanup.policy", "log.cleanup.policy", "compact"),
        ("retention.ms", "log.retention.ms", "5"),
        ("retention.bytes", "log.retention.bytes", "5"), ("segment.ms", "log.roll.ms", "5"),
        ("segment.bytes", "log.segment.bytes", "70000"),
        ("segment.index.bytes", "log.index.size.max.bytes", "2000"),
        ("index.interval.bytes", "log.index.interval.bytes", "5"),
        ("file.delete.delay.ms", "log.segment.delete.delay.ms", "5"),
        ("message.timestamp.type", "log.message.timestamp.type", "LogAppendTime"),
        ("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", "5"),
        ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", "5"),
    ])
    func nodesFileGivesTheDefault(_ name: String, _ nodeKey: String, _ value: String) throws {
        var options = ControllerOptions(clusterID: "c")
        let own = try MetadataImage().describeConfigs(
            of: .clusterDefault, names: [name], options: options)
        #expect(own.first?.value == ConfigDefinition.named(name)?.defaultValue)
        try options.node.set(nodeKey, to: value, from: .file(path: "a.properties", line: 1))
        let entries = try MetadataImage().describeConfigs(
            of: .clusterDefault, names: [name], options: options)
        #expect(entries.first?.value == value && entries.first?.source == .default)
    }

    @Test func goodValuesPass() {
        #expect(
            message([
                "min.insync.replicas": "2", "retention.ms": "-1", "retention.bytes": "1000",
                "segment.bytes": "1048576", "flush.policy": "os", "max.message.bytes": "1000",
                "cleanup.policy": "compact, delete", "unclean.leader.election.enable": "true",
                "compression.type": "zstd", "message.timestamp.type": "LogAppendTime",
                "message.timestamp.before.max.ms": "9223372036854775807",
                "segment.index.bytes": "1024", "file.delete.delay.ms": "0",
            ]) == nil)
    }
}
