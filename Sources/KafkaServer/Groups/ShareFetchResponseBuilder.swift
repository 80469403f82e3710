import BrokerServices
import DataProtos
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NIOCore
import Records

/// Builds a `ShareFetch` response.
struct ShareFetchResponseBuilder: Sendable {
    typealias Partition = Kafka.ShareFetch.Response.Topic.Partition

    private var partitions: [TopicPartition: Partition] = [:]
    private var lockMilliseconds: Int32 = 0

    subscript(id: TopicPartition) -> Partition {
        get { partitions[id] ?? Partition(partition: id.partition, records: ByteBuffer()) }
        set { partitions[id] = newValue }
    }

    /// Adds the records, as one batch for each run of offsets.
    mutating func add(_ acquired: WireAcquireResponse, in image: MetadataImage) {
        lockMilliseconds = acquired.lockMs
        var rest = acquired.records[...]
        while let first = rest.first {
            var batch = RecordBatchBuilder()
            while let next = rest.first, next.topic == first.topic,
                next.partition == first.partition,
                next.deliveryCount == first.deliveryCount,
                next.record.offset == first.record.offset + Int64(batch.recordCount)
            {
                let record = rest.removeFirst().record
                batch.append(
                    key: record.key.storedBytes, value: record.value.storedBytes,
                    headers: record.headers.map {
                        RecordHeader(name: $0.name, value: $0.value.storedBytes)
                    },
                    timestamp: record.timestamp)
            }
            guard let topic = image.topicIDs[first.topic] else { continue }
            let id = TopicPartition(topic: topic, partition: first.partition)
            self[id].acquired.append(
                .init(
                    firstOffset: first.record.offset,
                    lastOffset: first.record.offset + Int64(batch.recordCount) - 1,
                    deliveryCount: Int16(clamping: first.deliveryCount)))
            var bytes = batch.finish()
            RecordBatchHeader.stamp(
                &bytes, at: bytes.readerIndex, baseOffset: Offset(first.record.offset),
                leaderEpoch: .none)
            partitions[id]?.records?.writeBuffer(&bytes)
        }
    }

    var response: Kafka.ShareFetch.Response {
        .init(
            lockMilliseconds: lockMilliseconds,
            topics: Array(partitions.keys).byTopic.map { topic, numbers in
                .init(
                    topicID: topic,
                    partitions: numbers.map { self[TopicPartition(topic: topic, partition: $0)] })
            })
    }
}
