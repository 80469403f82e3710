import Essentials
import KafkaWire
import Metadata
import Testing

@testable import KafkaServer

@Suite struct KafkaTopicPagesTests {
    private typealias Request = Kafka.DescribeTopicPartitions.Request

    /// Topics `a` with 3 partitions, and `b` with 2.
    private func image() throws -> MetadataImage {
        var image = MetadataImage()
        var delta = MetadataDelta()
        for (name, count) in [("b", 2), ("a", 3)] as [(String, Int32)] {
            let id = TopicID.random()
            try image.apply(.topic(id: id, name: name), at: image.nextOffset, delta: &delta)
            for partition in 0..<count {
                let state = PartitionState(replicas: [1, 2], isr: [1], leader: 1)
                try image.apply(
                    .partition(TopicPartition(topic: id, partition: partition), state),
                    at: image.nextOffset, delta: &delta)
            }
        }
        return image
    }

    @Test func eachPageResumesAtTheCursor() throws {
        let image = try image()
        var request = Request(responsePartitionLimit: 2)
        var pages: [[String]] = []
        repeat {
            let page = Kafka.DescribeTopicPartitions.Response(to: request, in: image) { _ in .max }
            pages.append(
                page.topics.flatMap { topic in
                    topic.partitions.map { "\(topic.name ?? "")\($0.partition)" }
                })
            request.cursor = page.nextCursor.map { .init(name: $0.name, partition: $0.partition) }
        } while request.cursor != nil && pages.count < 9
        #expect(pages == [["a0", "a1"], ["a2", "b0"], ["b1"]])
    }

    @Test func invalidNamesAreNotReportedAsUnknown() throws {
        let image = try image()
        let request = Request(topics: [.init(name: "a b")])
        let page = Kafka.DescribeTopicPartitions.Response(to: request, in: image) { _ in .max }
        #expect(page.topics.map(\.error) == [.invalidTopicException])
    }

    @Test func unknownTopicsAreReported() throws {
        let request = Request(topics: [.init(name: "c"), .init(name: "b")])
        let page = Kafka.DescribeTopicPartitions.Response(to: request, in: try image()) { _ in .max
        }
        #expect(page.topics.map(\.error) == [nil, .unknownTopicOrPartition])
        #expect(page.topics.first?.partitions.first?.offlineReplicas == [1, 2])
        #expect(page.nextCursor == nil)
    }
}
