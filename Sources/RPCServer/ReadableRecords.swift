import BrokerServices
import DataProtos
import Essentials
import FoundationEssentials
import Metadata
import NIOCore
import Records
import Synchronization

/// Converts between record batches and the readable form, in which each record is a protobuf or JSON message.
enum ReadableRecords {
    /// A request's records for one partition, as a batch.
    struct PartitionBatch: Sendable {
        var partition: Int32
        var batch: ByteBuffer
        var count: Int
    }

    /// The limit on records per readable response.
    static let maxRecords = 10_000
    /// The limit on record bytes per readable response, before the encoding expands them.
    static let maxBytes = 8 << 20

    /// Returns the peak memory for batching a request, allowing for buffers that double and for per-record overhead.
    static func peakMemory(forRequestOf bytes: ByteBuffer) -> Int {
        let recordCount = min(ProduceRequestView.maxRecords, bytes.readableBytes / 2)
        return bytes.readableBytes * 4 + recordCount * 200
    }

    /// Returns one batch per partition, in partition order; throws if the topic is unknown or there are no records.
    static func batches(
        of request: ProduceRequestView, image: MetadataImage, partitioner: StickyPartitioner
    ) throws(Failure) -> [PartitionBatch] {
        guard !request.records.isEmpty else {
            throw Failure(
                .invalidRequest,
                #"nothing to append: `records` is required, such as [{"value": {"text": "hello"}}]"#
            )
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
            return PartitionBatch(partition: partition, batch: builder.finish(), count: count)
        }
    }

    /// Decodes the records from `offset` on, without control records and the records in `aborted`.
    ///
    /// Stops after `maxRecords`, since compressed batches may hold very many, or after the record that reaches
    /// `maxBytes`.
    /// - Returns: the records and the next offset to fetch, which is `nil` if there is no batch.
    static func page(
        in batches: ByteBuffer, from offset: Offset, maxBytes: Int = .max,
        leavingOut aborted: AbortedRecords = AbortedRecords()
    ) throws(Failure) -> (records: [WireRecord], next: Offset?) {
        var records: [WireRecord] = []
        var next: Offset?
        var bytes = 0
        do {
            var reader = RecordReader(batches, leavingOut: aborted)
            while let record = try reader.next() {
                if record.offset < offset { continue }
                guard record.byteCount <= Self.maxBytes else {
                    // End the response before an oversized record; the next fetch starts with it and gets the error.
                    if next != nil { return (records, next) }
                    throw Failure(
                        .messageTooLarge,
                        "the record at offset \(record.offset) has \(record.byteCount) bytes, more than"
                            + " the limit of \(Self.maxBytes) for a response with decoded records; fetch"
                            + " it as `record_batches`, or resume at offset \(record.offset + 1)")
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

    static func records(
        in batches: ByteBuffer, from offset: Offset, maxBytes: Int = .max
    ) throws(Failure) -> [WireRecord] {
        try page(in: batches, from: offset, maxBytes: maxBytes).records
    }
}

extension Record {
    /// The payload size, plus an allowance for offset and timestamp.
    fileprivate var byteCount: Int {
        headers.reduce(16 + (key?.readableBytes ?? 0) + (value?.readableBytes ?? 0)) {
            sum, header in
            sum + header.name.utf8.count + (header.value?.readableBytes ?? 0)
        }
    }
}

/// Assigns requests without keys to partitions round-robin, keeping each request's records together.
final class StickyPartitioner: Sendable {
    private let counter = Atomic<UInt64>(0)

    func next(of count: Int) -> Int32 {
        Int32(counter.wrappingAdd(1, ordering: .relaxed).oldValue % UInt64(max(count, 1)))
    }
}
