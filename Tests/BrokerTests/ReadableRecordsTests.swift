import DataProtos
import Essentials
import Foundation
import Metadata
import NIOCore
import RPC
import Records
import Testing

@testable import RPCServer

@Suite struct ReadableRecordsTests {
    private func image(partitions: Int) throws -> MetadataImage {
        var image = MetadataImage()
        let topic = TopicID(high: 1, low: 2)
        try image.apply(.topic(id: topic, name: "t"), at: 0)
        for partition in 0..<partitions {
            try image.apply(
                .partition(
                    TopicPartition(topic: topic, partition: Int32(partition)),
                    PartitionState(
                        replicas: [1], isr: [1], eligibleLeaderReplicas: [], leader: 1,
                        leaderEpoch: 0, partitionEpoch: 0)), at: Offset(Int64(partition) + 1))
        }
        return image
    }

    private func record(key: String?, value: WirePayload.OneOf_Form) -> WireRecord {
        var record = WireRecord()
        if let key { record.key.text = key }
        record.value.form = value
        return record
    }

    private func groups(_ request: WireProduceRequest, partitions: Int = 4) throws
        -> [ReadableRecords.PartitionBatch]
    {
        try ReadableRecords.batches(
            of: ProduceRequestView(protobuf: PayloadEncoding.protobuf.encode(request)),
            image: try image(partitions: partitions),
            partitioner: StickyPartitioner())
    }

    @Test func recordsRoundTrip() throws {
        var request = WireProduceRequest()
        request.topic = "t"
        request.partition = 2
        var first = record(key: "k", value: .text("hello"))
        var header = WireHeader()
        header.name = "h"
        header.value.text = "x"
        first.headers = [header]
        first.timestamp = 1_700_000_000_000
        request.records = [first, record(key: nil, value: .bytes(.init([0xff, 0xfe])))]
        let groups = try groups(request)
        #expect(groups.map(\.partition) == [2])
        #expect(groups.map(\.count) == [2])
        let records = try ReadableRecords.records(in: groups[0].batch, from: 0)
        #expect(records.map(\.offset) == [0, 1])
        #expect(records[0].key.text == "k" && records[0].value.text == "hello")
        #expect(records[0].headers == [header])
        #expect(records[0].timestamp == 1_700_000_000_000)
        #expect(!records[1].hasKey)
        #expect(records[1].value.bytes == .init([0xff, 0xfe]))
        #expect(try ReadableRecords.records(in: groups[0].batch, from: 1).count == 1)
    }

    @Test func maxBytesLimitsTheDecompressedSize() throws {
        var batches = ByteBuffer()
        for batch in 0..<3 {
            var builder = RecordBatchBuilder()
            for _ in 0..<100 {
                builder.append(
                    key: nil, value: [UInt8](repeating: 7, count: 1_000), timestamp: 1)
            }
            batches.writeImmutableBuffer(
                builder.finish(baseOffset: Offset(Int64(batch * 100)), compression: .zstd))
        }
        #expect(batches.readableBytes < 3_000)
        let all = try ReadableRecords.records(in: batches, from: 0)
        #expect(all.count == 300)
        let some = try ReadableRecords.records(in: batches, from: 150, maxBytes: 20_000)
        #expect(some == Array(all[150..<170]))
        #expect(try ReadableRecords.records(in: batches, from: 299, maxBytes: 1).count == 1)
    }

    @Test func keysChooseTheirPartitionAndKeylessRecordsStayTogether() throws {
        var request = WireProduceRequest()
        request.topic = "t"
        request.records = (0..<40).map { record(key: "key-\($0)", value: .text("\($0)")) }
        #expect(try groups(request).count == 4)
        request.records = (0..<40).map { record(key: nil, value: .text("\($0)")) }
        #expect(try groups(request).count == 1)
    }

    @Test func aReadableResponseHasABoundedNumberOfRecords() throws {
        var builder = RecordBatchBuilder()
        let count = ReadableRecords.maxRecords + 5
        for _ in 0..<count { builder.append(key: nil, value: [UInt8]?.none, timestamp: 1) }
        let batch = builder.finish(compression: .gzip)
        let (records, next) = try ReadableRecords.page(in: batch, from: 0)
        #expect(records.count == ReadableRecords.maxRecords)
        let rest = try ReadableRecords.page(in: batch, from: try #require(next))
        #expect(rest.records.count == 5 && rest.next == Offset(Int64(count)))
    }

    @Test func invalidRequestsAreRejected() throws {
        var request = WireProduceRequest()
        request.topic = "t"
        #expect(throws: Failure.self) { try groups(request) }
        var empty = WireRecord()
        empty.value = WirePayload()
        request.records = [empty]
        #expect(throws: Failure.self) { try groups(request) }
        request.topic = "unknown"
        request.records = [record(key: nil, value: .text("x"))]
        #expect(throws: Failure.self) { try groups(request) }
    }
}
