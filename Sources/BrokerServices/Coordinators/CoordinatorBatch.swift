import Coordination
import Essentials
import NIOCore
import Records

/// Encodes and decodes the record batches of a coordinator's log.
enum CoordinatorBatch {
    /// The header with the topic id, for which Kafka's offset commit record has no field.
    fileprivate static let topicIDHeader = "topic-id"
    /// The header with the principal that is charged for a record; absent for the anonymous one.
    fileprivate static let ownerHeader = "owner"

    /// The key of a no-op record, of a type that coordinators skip.
    private static let barrierKey: [UInt8] = [0, 102]

    /// No more decisions are added to a batch that has reached this size.
    private static let maxBytes = 1 << 20

    /// The records that were skipped because they are unreadable.
    struct Corruption {
        var count = 0
        var firstReason = ""

        fileprivate mutating func add(_ reason: String) {
            if count == 0 { firstReason = reason }
            count += 1
        }
    }

    /// Removes the first decisions and encodes them as one batch, or encodes a no-op record if there are none.
    ///
    /// Each element of `decisions` holds the records of one decision, which are never split across batches.
    static func encode(first decisions: inout [[StoredRecord]], timestamp: Int64) -> ByteBuffer {
        var builder = RecordBatchBuilder(capacity: 100 + 150 * (decisions.first?.count ?? 1))
        var count = 0
        while count < decisions.count, builder.byteCount < maxBytes {
            for record in decisions[count] { append(record, to: &builder, timestamp) }
            count += 1
        }
        decisions.removeFirst(count)
        if builder.isEmpty {
            builder.append(key: barrierKey, value: nil as [UInt8]?, timestamp: timestamp)
        }
        return builder.finish()
    }

    private static func append(
        _ encoded: StoredRecord, to builder: inout RecordBatchBuilder, _ timestamp: Int64
    ) {
        var headers: [RecordHeader] = []
        if let id = encoded.topicID {
            headers.append(RecordHeader(name: topicIDHeader, value: ByteBuffer(bytes: id.bytes)))
        }
        if encoded.owner != .anonymous {
            headers.append(
                RecordHeader(name: ownerHeader, value: ByteBuffer(string: encoded.owner.name)))
        }
        builder.append(
            key: encoded.key, value: encoded.value, headers: headers, timestamp: timestamp)
    }

    /// Passes each record of these complete batches to `take`, which throws if the record is unreadable.
    static func decode(_ batches: ByteBuffer, _ take: (StoredRecord) throws(Failure) -> Void)
        -> Corruption
    {
        var corruption = Corruption()
        var index = batches.readerIndex
        while index < batches.writerIndex {
            guard let header = try? RecordBatchHeader(batches, at: index),
                let batch = batches.getSlice(at: index, length: header.totalSize)
            else {
                corruption.add("a batch has no valid header")
                return corruption
            }
            index += header.totalSize
            var reader = RecordReader(batch)
            do throws(RecordError) {
                while let record = try reader.next() {
                    do throws(Failure) {
                        try take(StoredRecord(record))
                    } catch {
                        corruption.add("offset \(record.offset): \(error.message)")
                    }
                }
            } catch {
                corruption.add("the batch at offset \(header.baseOffset): \(error)")
            }
        }
        return corruption
    }
}

extension StoredRecord {
    fileprivate init(_ record: Record) {
        let topicID = record.headers.first { $0.name == CoordinatorBatch.topicIDHeader }?.value
        self.init(
            key: record.key.map { Array($0.readableBytesView) } ?? [],
            value: record.value.map { Array($0.readableBytesView) },
            topicID: topicID.flatMap { TopicID(bytes: $0.readableBytesView) })
        if let name = record.headers.first(where: { $0.name == CoordinatorBatch.ownerHeader })?
            .value
        {
            owner = Principal(name: String(buffer: name))
        }
    }
}
