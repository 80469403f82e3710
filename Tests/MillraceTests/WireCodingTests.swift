import DataProtos
import Essentials
import FoundationEssentials
import NIOCore
import SwiftProtobuf
import Testing

@testable internal import Millrace

@Suite struct WireCodingTests {
    @Test func aChunkedProduceRequestMatchesItsProtobufEncoding() throws {
        let batches = [ByteBuffer(string: "first"), ByteBuffer(string: "second")]
        let pieces = try ProduceRequestCoding.buffers(
            topic: "t", partition: 3, acks: .all, timeout: .seconds(1), batches: batches)
        let joined = pieces.flatMap { Array($0.readableBytesView) }
        let request = try WireProduceRequest(serializedBytes: joined)
        #expect(request.topic == "t" && request.partition == 3 && request.acks == .all)
        #expect(request.timeoutMs == 1000)
        #expect(Array(request.recordBatches) == Array("firstsecond".utf8))
    }

    @Test func aFetchResponseIsDecodedWithoutItsMessageType() throws {
        var message = WireFetchResponse()
        message.highWatermark = 12
        message.logStartOffset = 0
        message.leaderEpoch = 4
        message.records = [WireRecord()]
        message.recordBatches = Data("batches".utf8)
        let bytes: [UInt8] = try message.serializedBytes()
        let response = try FetchResponseView(decoding: ByteBuffer(bytes: bytes))
        #expect(response.highWatermark == 12 && response.logStartOffset == 0)
        #expect(response.leaderEpoch == 4)
        #expect(String(buffer: response.batches) == "batches")
    }

    // MARK: Invalid values

    @Test(
        arguments: [(0, 0), (41, 41), (-3, -3), (Int64.max - 5, -1), (Int64.max, -1)]
            as [(Int64, Int64)])
    func anOffsetBeyondAnyLogCountsAsUnknownToAProducer(reported: Int64, expected: Int64) throws {
        var result = WireProduceResult()
        result.baseOffset = reported
        var message = WireProduceResponse()
        message.results = [result]
        #expect(try ProducerSender.baseOffset(in: .encoding(message)) == expected)
    }

    @Test func anOverflowingLagSaturates() {
        var progress = ConsumerProgress(ConsumerConfiguration(), marksProcessedOnNextRead: false)
        let name = TopicPartition(topic: "t", partition: 0)
        progress.add(1, name)
        progress.started(1, at: ReadPosition(offset: Offset(.min), epoch: nil))
        progress.updateHighWatermark(.max, of: 1)
        #expect(progress.lag(of: name) == .max)
        progress.started(1, at: ReadPosition(offset: .max, epoch: nil))
        progress.updateHighWatermark(Offset(.min), of: 1)
        #expect(progress.lag(of: name) == 0)

        var response = WireDescribeGroupResponse()
        for (partition, lag) in [(0, .max), (1, .min), (2, 7)] as [(Int32, Int64)] {
            var described = WireGroupPartition()
            described.topic = "t"
            described.partition = partition
            described.lag = lag
            response.partitions.append(described)
        }
        #expect(GroupDescription(response).lag == .max)
    }

    @Test func malformedMessagesAreRejected() {
        let seed = UInt64.random(in: 0 ... .max)
        var generator = SeededGenerator(seed: seed)
        for length in 0..<200 {
            let bytes = (0..<length).map { _ in UInt8.random(in: 0...255, using: &generator) }
            // Decoding must not trap on any input, or trust a length field.
            let response = try? FetchResponseView(decoding: ByteBuffer(bytes: bytes))
            #expect((response?.batches.readableBytes ?? 0) <= length, "seed \(seed)")
        }
        let tooLong = ByteBuffer(bytes: [15 << 3 | 2, 0xff, 0xff, 0xff, 0xff, 0x7f, 1])
        #expect(throws: MillraceError.self) { try FetchResponseView(decoding: tooLong) }
    }
}
