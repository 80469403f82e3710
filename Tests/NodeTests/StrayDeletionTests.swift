import Essentials
import Metadata
import Testing

@testable import Replicas
@testable import Storage

struct StrayDeletionTests {
    @Test("C19") func aStrayIsKeptWhileItsPartitionHasNoLeader() throws {
        let topic = TopicID(high: 1, low: 1)
        var image = MetadataImage()
        try image.apply(.topic(id: topic, name: "t"), at: 0)
        try image.apply(
            .partition(
                TopicPartition(topic: topic, partition: 0),
                PartitionState(replicas: [1], isr: [], leader: nil)), at: 1)
        try image.apply(
            .partition(
                TopicPartition(topic: topic, partition: 1),
                PartitionState(replicas: [1], isr: [1], leader: 1)), at: 2)
        func isNeeded(_ name: String, _ partition: Int32, _ id: TopicID?) -> Bool {
            let folder = PartitionFolder(topic: name, partition: partition)
            return image.mayNeed(StrayLog(name: "stray", folder: folder, topicID: id))
        }
        #expect(isNeeded("t", 0, topic) && isNeeded("t", 0, nil))
        #expect(!isNeeded("t", 1, topic) && !isNeeded("t", 2, topic))
        #expect(!isNeeded("t", 0, TopicID(high: 2, low: 2)) && !isNeeded("other", 0, nil))
    }
}
