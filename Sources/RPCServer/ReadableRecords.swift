import BrokerServices
import DataProtos
import Essentials
import FoundationEssentials
import Metadata
import NIOCore
import RPC
import Records
import Synchronization

/// Turns records as people write them, in JSON, into record batches and back.
enum ReadableRecords {
    /// The records of one request that belong to one partition, as a batch.
    struct Group: Sendable {
        var partition: Int32
        var batch: ByteBuffer
        var count: Int
    }

    /// The most records in one readable answer.
    static let maxRecords = 10_000
    /// The most bytes of records in one readable answer, in which each may take several.
    static let maxBytes = 8 << 20

    /// The most memory that it takes to make batches of a request's records: what grows is copied to twice
    /// its size, and a record takes some by itself.
    static func memory(forRequestOf bytes: ByteBuffer) -> Int {
        let recordCount = min(ProduceRequestView.maxRecords, bytes.readableBytes / 2)
        return bytes.readableBytes * 4 + recordCount * 200
    }

    /// One batch for each partition that the request's records belong to, in partition order.
    ///
    /// - Throws: when the topic is unknown, a payload can't be stored, or there is no record.
    static func batches(
        of request: ProduceRequestView, image: MetadataImage, partitioner: StickyPartitioner
    ) throws(Failure) -> [Group] {
        guard !request.records.isEmpty else {
            throw Failure(
                .invalidRequest,
                #"nothing to append: give records, such as [{"value": {"text": "hello"}}]"#)
        }
        guard let topic = image.topic(named: request.topic) else {
            throw PartitionService.unknownTopic(request.topic)
        }
        let now = SystemClock.unixMilliseconds
        let keyless = request.partition ?? partitioner.next(of: topic.partitions.count)
        var builders: [Int32: RecordBatchBuilder] = [:]
        for record in request.records {
            var partition = keyless
            if request.partition == nil, let key = record.key {
                partition = key.withUnsafeReadableBytes {
                    KeyPartitioner.partition(forKey: $0, of: topic.partitions.count)
                }
            }
            builders[partition, default: RecordBatchBuilder()].append(
                key: record.key, value: record.value, headers: record.headers,
                timestamp: record.timestamp ?? now)
        }
        return builders.sorted { $0.key < $1.key }.map { partition, builder in
            var builder = builder
            let count = builder.recordCount
            return Group(partition: partition, batch: builder.finish(), count: count)
        }
    }

    /// The records in `batches` from `offset` on, in readable form; control records are left out.
    ///
    /// There are `maxRecords` at most, since a few bytes of compressed batches may hold very many.
    /// - Parameters:
    ///   - maxBytes: the record that reaches it is the last.
    ///   - leftOut: the records of aborted transactions.
    /// - Returns: the records, and where to go on; `nil` if there is no batch.
    static func page(
        in batches: ByteBuffer, from offset: Offset, maxBytes: Int = .max,
        leavingOut leftOut: AbortedRecords = AbortedRecords()
    ) throws(Failure) -> (records: [WireRecord], next: Offset?) {
        var records: [WireRecord] = []
        var next: Offset?
        var bytes = 0
        do {
            var reader = RecordReader(batches, leavingOut: leftOut)
            while let record = try reader.next() {
                if record.offset < offset { continue }
                guard record.byteCount <= Self.maxBytes else {
                    // The answer ends before a record that is too large; the next fetch begins with it, and gets the error.
                    if next != nil { return (records, next) }
                    throw Failure(
                        .messageTooLarge,
                        "the record at offset \(record.offset) has \(record.byteCount) bytes, more than"
                            + " the \(Self.maxBytes) that an answer in the readable form may have; read"
                            + " it as `record_batches`, or go on at offset \(record.offset + 1)")
                }
                records.append(WireRecord(record))
                bytes += record.byteCount
                next = record.offset + 1
                if bytes >= maxBytes || records.count == maxRecords { return (records, next) }
            }
            next = reader.nextOffset
        } catch let error as Failure {
            throw error
        } catch {
            throw Failure(.corruptMessage, "the stored records can't be read: \(error)")
        }
        return (records, next)
    }

    /// The records alone.
    static func records(
        in batches: ByteBuffer, from offset: Offset, maxBytes: Int = .max
    ) throws(Failure) -> [WireRecord] {
        try page(in: batches, from: offset, maxBytes: maxBytes).records
    }
}

extension Record {
    /// What is read of it, and some for offset and timestamp.
    fileprivate var byteCount: Int {
        headers.reduce(16 + (key?.readableBytes ?? 0) + (value?.readableBytes ?? 0)) {
            sum, header in
            sum + header.name.utf8.count + (header.value?.readableBytes ?? 0)
        }
    }
}

/// Spreads requests without a key evenly, one request's records staying together.
final class StickyPartitioner: Sendable {
    private let turn = Atomic<UInt64>(0)

    /// The next partition of `count`, which is at least 1.
    func next(of count: Int) -> Int32 {
        Int32(turn.wrappingAdd(1, ordering: .relaxed).oldValue % UInt64(max(count, 1)))
    }
}
