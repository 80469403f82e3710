import DataProtos
import Essentials
import Testing

@testable internal import Millrace

@Suite struct ClusterMetadataTests {
    @Test func aStaleResponseDoesNotRestoreAnOldLeader() {
        var metadata = ClusterMetadata()
        metadata.merge(.describing("t", leaders: [(leader: 2, epoch: 5)]))
        metadata.merge(.describing("t", leaders: [(leader: 1, epoch: 4)]))
        #expect(metadata.leader(of: 0, in: "t")?.broker == 2)
        metadata.merge(.describing("t", leaders: [(leader: nil, epoch: 6)]))
        #expect(metadata.leader(of: 0, in: "t") == nil)
    }

    @Test func aRecreatedTopicStartsWithFreshState() {
        var metadata = ClusterMetadata()
        metadata.merge(.describing("t", leaders: [(leader: 2, epoch: 5), (leader: 1, epoch: 3)]))
        metadata.merge(.describing("t", id: .secondTest, leaders: [(leader: 1, epoch: 0)]))
        #expect(metadata.topics["t"]?.partitions.count == 1)
        #expect(metadata.leader(of: 0, in: "t")?.epoch == 0)
    }

    @Test func onlyANewerLeaderHintIsApplied() {
        var metadata = ClusterMetadata()
        metadata.merge(.describing("t", leaders: [(leader: 2, epoch: 5)]))
        func applyHint(_ epoch: LeaderEpoch, partition: Int32 = 0, topic: String = "t") -> Bool {
            metadata.updateLeader(
                CurrentLeader(id: 3, epoch: epoch, host: "three", port: 3), of: partition, in: topic
            )
        }
        let older = [
            applyHint(4), applyHint(5), applyHint(6, partition: 1), applyHint(6, topic: "unknown"),
        ]
        #expect(older == [false, false, false, false])
        #expect(metadata.leader(of: 0, in: "t")?.broker == 2)
        let newer = applyHint(6)
        #expect(newer)
        #expect(
            metadata.leader(of: 0, in: "t")?.address == BrokerAddress(host: "three", port: 3))
        let again = applyHint(6)
        #expect(!again)
    }

    @Test func aLeaderHintForADeletedTopicOfTheSameNameIsIgnored() {
        var metadata = ClusterMetadata()
        metadata.merge(.describing("t", id: .secondTest, leaders: [(leader: 2, epoch: 0)]))
        func applyHint(_ epoch: LeaderEpoch, of id: TopicID) -> Bool {
            let leader = CurrentLeader(id: 1, epoch: epoch, host: "one", port: 1, topic: id)
            return metadata.updateLeader(leader, of: 0, in: "t")
        }
        let old = applyHint(20, of: .firstTest)
        #expect(!old)
        #expect(metadata.leader(of: 0, in: "t")?.broker == 2)
        let new = applyHint(1, of: .secondTest)
        #expect(new)
    }

    @Test func partitionsOutsideAnyRangeAreIgnored() {
        var response = WireMetadataResponse.describing("t", leaders: [(leader: 1, epoch: 0)])
        response.topics[0].partitions[0].partition = -7
        var metadata = ClusterMetadata()
        metadata.merge(response)
        #expect(metadata.leader(of: 0, in: "t") == nil)
    }

    @Test func anErrorPersistsUntilTheTopicIsDescribed() {
        var metadata = ClusterMetadata()
        var response = WireMetadataResponse.describing("t", leaders: [])
        response.topics[0].error = "UNKNOWN_TOPIC_OR_PARTITION"
        metadata.merge(response)
        #expect(metadata.topicErrors["t"] == "UNKNOWN_TOPIC_OR_PARTITION")
        metadata.merge(.describing("t", leaders: [(leader: 1, epoch: 0)]))
        #expect(metadata.topicErrors["t"] == nil)
    }
}

extension TopicID {
    static let firstTest = TopicID(high: 1, low: 1)
    static let secondTest = TopicID(high: 2, low: 2)
}

extension WireMetadataResponse {
    /// Brokers 1 and 2, and one topic.
    static func describing(
        _ topic: String, id: TopicID = .firstTest, leaders: [(leader: Int32?, epoch: Int32)]
    ) -> WireMetadataResponse {
        var response = WireMetadataResponse()
        response.brokers = [Int32(1), 2].map { id in
            var broker = WireBrokerNode()
            broker.id = id
            broker.host = "127.0.0.1"
            broker.port = 9091 + id
            return broker
        }
        var described = WireTopicMetadata()
        described.name = topic
        described.topicID = id.description
        described.partitions = leaders.enumerated().map { index, state in
            var partition = WirePartitionMetadata()
            partition.partition = Int32(index)
            partition.leaderEpoch = state.epoch
            if let leader = state.leader { partition.leader = leader }
            return partition
        }
        response.topics = [described]
        return response
    }
}
