import Access
import Essentials
import Metadata
import Testing

@testable import ControllerServer
@testable import Quorum

@Suite struct TimelineTests {
    /// A metadata log that begins with topic `t`, whose three partitions are on brokers 1 and 2.
    private struct History {
        let topic = TopicID.random()
        var image = MetadataImage()
        var batches: [[MetadataLogEntry]] = []
        var now: Int64 = 0
        private var end = Offset(0)

        init() throws {
            let state = PartitionState(replicas: [1, 2], isr: [1, 2], leader: 1)
            let records: [MetadataRecord] =
                [.topic(id: topic, name: "t")] + (0..<3).map { .partition(partition($0), state) }
            for (index, record) in records.enumerated() {
                try image.apply(record, at: Offset(Int64(index)))
            }
            add(records)
        }

        func partition(_ number: Int32) -> TopicPartition {
            TopicPartition(topic: topic, partition: number)
        }

        mutating func add(_ records: [MetadataRecord], after pause: Int64 = 60_000) {
            add(contents: records.map { .record($0.encoded()) }, after: pause)
        }

        mutating func add(contents: [MetadataLogEntry.Content], after pause: Int64 = 60_000) {
            now += pause
            let (start, now) = (end, now)
            batches.append(
                contents.enumerated().map { index, content in
                    MetadataLogEntry(
                        offset: start + Int64(index), batchOffset: start, epoch: 4, timestamp: now,
                        content: content)
                })
            end += Int64(contents.count)
        }

        func changes(deletedNames: [TopicID: String] = [:]) -> [ClusterChange] {
            var timeline = Timeline(image: image, deletedNames: deletedNames)
            for batch in batches.reversed() { timeline.prepend(batch) }
            return timeline.changes(limit: 100)
        }
    }

    @Test func fencingAndItsElectionsAreOneChange() throws {
        var history = try History()
        history.add(
            (0..<3).map {
                .partitionChange(
                    PartitionChange(
                        id: history.partition($0), isr: [2], leader: .broker(2),
                        electionReason: .brokerFenced))
            } + [.brokerChange(BrokerChange(id: 1, epoch: BrokerEpoch(1), fenced: true))])
        #expect(
            history.changes() == [
                ClusterChange(
                    offset: 4, timestamp: 120_000, kind: .broker,
                    message: "Broker 1 was fenced; 3 partitions of t got new leaders", topic: "t",
                    node: 1, isProblem: true),
                ClusterChange(
                    offset: 0, timestamp: 60_000, kind: .topic,
                    message: "Topic t was created with 3 partitions", topic: "t"),
            ])
    }

    @Test func consecutiveSimilarChangesAreMerged() throws {
        var history = try History()
        for number in 0..<2_000 {
            history.add([.topic(id: .random(), name: "n\(number)")], after: number == 0 ? 9_000 : 1)
        }
        for isr: [NodeID] in [[1], [1, 2]] {
            for number: Int32 in 0..<2 {
                let change = PartitionChange(id: history.partition(number), isr: isr)
                history.add([.partitionChange(change)], after: 100)
            }
        }
        #expect(
            history.changes().map(\.message) == [
                "2 partitions of t have all replicas in sync again",
                "2 partitions of t are not in sync on broker 2",
                "2000 topics (n1997, n1998, n1999 ...) were created with 0 partitions",
                "Topic t was created with 3 partitions",
            ])
    }

    @Test func aDeletedTopicIsShownByName() throws {
        var history = try History()
        let old = TopicID.random()
        history.add([.removeTopic(old)])
        #expect(
            history.changes(deletedNames: [old: "old"]).first?.message == "Topic old was deleted")
    }

    @Test func electionsDisksConfigsAndAccessAreShownWithoutSecrets() throws {
        var history = try History()
        history.add(contents: [
            .control(type: "leaderChange", json: #"{"leader":101,"voters":[101]}"#),
            .control(type: "voters", json: #"{"voters":[{"id":102},{"id":101}]}"#),
        ])
        let records: [MetadataRecord] = [
            .partitionChange(
                PartitionChange(
                    id: history.partition(0), leader: .some(.none), offlineReplicas: [1])),
            .config(ConfigChange(resource: .topic("t"), name: "retention.ms", value: "5")),
            .config(ConfigChange(resource: .broker(2), name: "cordoned.log.dirs", value: "*")),
            .config(ConfigChange(resource: .clusterDefault, name: "key.password", value: "hush")),
            .access(.roles(user: "alice", ["readers"])),
            .producerIDs(broker: 1, epoch: BrokerEpoch(1), next: 1_000),
        ]
        for record in records { history.add([record]) }
        #expect(
            history.changes().dropLast().map { "\($0.kind): \($0.message)" } == [
                "access: User alice has the roles: readers",
                "config: Config key.password of the cluster was changed",
                "broker: Broker 2 was cordoned",
                "config: Config retention.ms of topic t was set to 5",
                "disk: Partition t-0 is offline on broker 1 because of a failed disk or corrupt records; "
                    + "partition t-0 has no leader",
                "controller: Controller 101 was elected in epoch 4; the quorum's voters are now "
                    + "controllers 101, 102",
            ])
    }
}
