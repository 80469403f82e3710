import Essentials
import Metadata
import Testing

@testable import Controller

extension LogDispositions {
    /// The disposition of an empty log.
    fileprivate func disposition(of id: TopicPartition) -> LogDisposition {
        disposition(of: id) { .none }
    }
}

/// What a broker does with the logs that it finds on its disks.
@Suite struct LogDispositionTests {
    private func log(_ topic: TopicID, _ partition: Int32 = 0) -> TopicPartition {
        TopicPartition(topic: topic, partition: partition)
    }

    @Test("A log is deleted only because its topic is known to be deleted")
    func onlyATopicDeletionDeletesALog() throws {
        var cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        let kept = try cluster.create("kept", assignments: [[1, 2]])
        let gone = try cluster.create("gone", assignments: [[1, 2]])
        cluster.commit(try cluster.state.deleteTopic(named: "gone"))
        let dispositions = LogDispositions(broker: 1, image: cluster.image)
        #expect(dispositions.disposition(of: log(kept)) == .assigned)
        #expect(dispositions.disposition(of: log(kept, 1)) == .unknown)
        #expect(dispositions.disposition(of: log(gone)) == .deleted)
        #expect(dispositions.disposition(of: log(TopicID(high: 1, low: 1))) == .unknown)
        #expect(
            LogDispositions(broker: 3, image: cluster.image).disposition(of: log(kept)) == .unknown)
        // All controllers have lost their metadata.
        for topic in [kept, gone] {
            #expect(LogDispositions(broker: 1).disposition(of: log(topic)) == .unknown)
        }
    }

    @Test(
        "Below level 4 only a deletion record counts, not a topic's later absence")
    func lowerLevelsRequireADeletionRecord() throws {
        var cluster = try TestCluster(brokers: 1)
        try cluster.commitAndFailOver([[.featureLevel(name: "metadata.version", level: 3)]])
        let topic = try cluster.create("t")
        let before = cluster.image
        cluster.commit(try cluster.state.deleteTopic(named: "t"))
        #expect(cluster.image.deletedTopics.isEmpty)
        let difference = MetadataDelta(from: before, to: cluster.image)
        #expect(difference.removedTopics == [topic: "t"] && difference.deletedTopics.isEmpty)
        var dispositions = LogDispositions(
            broker: 1, image: cluster.image, deletedTopics: difference.deletedTopics)
        #expect(dispositions.disposition(of: log(topic)) == .unknown)
        var image = before
        var delta = MetadataDelta()
        try image.apply(.removeTopic(topic), at: image.nextOffset, delta: &delta)
        dispositions.deletedTopics = delta.deletedTopics
        #expect(dispositions.disposition(of: log(topic)) == .deleted)
        // The metadata was replaced by an older copy that still has the topic.
        dispositions.image = before
        #expect(dispositions.disposition(of: log(topic)) == .assigned)
    }

    @Test func deletedTopicsAreInSnapshotsAndTheOldestAreForgotten() throws {
        var image = MetadataImage()
        try image.apply(.featureLevel(name: "metadata.version", level: 4), at: 0)
        let count = DeletedTopics.limit + 1_500
        let ids = (0..<count).map { TopicID(high: 1, low: UInt64($0)) }
        for id in ids {
            try image.apply(.topic(id: id, name: "t"), at: image.nextOffset)
            try image.apply(.removeTopic(id), at: image.nextOffset)
        }
        #expect(image.deletedTopics.count == DeletedTopics.limit)
        #expect(!image.deletedTopics.contains(ids[1_499]))
        #expect(image.deletedTopics.contains(ids[1_500]))
        let copy = try MetadataImage(
            snapshot: image.snapshotRecords(), endOffset: image.nextOffset, epoch: .none)
        #expect(copy == image && copy.contentHash == image.contentHash)
        #expect(
            throws: MetadataError.invalidField(record: "DeletedTopics", field: "first")
        ) {
            try image.apply(.deletedTopics(first: 3, ids: []), at: image.nextOffset)
        }
    }

    @Test func leaderEpochMaySkipSomeButNeverFalls() throws {
        var cluster = try TestCluster(brokers: 2)
        let id = log(try cluster.create("t", assignments: [[1, 2]]))
        var image = cluster.image
        try image.apply(
            .partitionChange(PartitionChange(id: id, leader: .broker(2), leaderEpoch: 40)),
            at: image.nextOffset)
        #expect(image.partition(id)?.leaderEpoch == 40)
        #expect(throws: MetadataError.self) {
            try image.apply(
                .partitionChange(PartitionChange(id: id, leader: .broker(1), leaderEpoch: 40)),
                at: image.nextOffset)
        }
    }
}
