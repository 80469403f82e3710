import DataProtos
import Essentials
import Foundation
import NIOCore
import SwiftProtobuf
import Testing

@testable import RPCServer
@testable import Replicas

@Suite struct ProtobufFieldsTests {
    private func request() throws -> (WireProduceRequest, ByteBuffer) {
        var request = WireProduceRequest()
        request.topic = "packages"
        request.partition = 3
        request.acks = .leader
        request.timeoutMs = 1_500
        request.recordBatches = .init((0..<200).map { UInt8($0) })
        let bytes: [UInt8] = try request.serializedBytes()
        return (request, ByteBuffer(bytes: bytes))
    }

    @Test func aCompactProduceRequestIsReadAsTheGeneralDecoderReadsIt() throws {
        let (request, bytes) = try request()
        let view = try #require(ProduceRequestView(compact: bytes))
        #expect(view.topic == request.topic)
        #expect(view.partition == request.partition)
        #expect(view.acks == .leader)
        #expect(view.timeoutMilliseconds == request.timeoutMs)
        #expect(Array(view.recordBatches.readableBytesView) == Array(request.recordBatches))
    }

    @Test func aRequestWithRecordsIsNotCompact() throws {
        var request = WireProduceRequest()
        request.topic = "packages"
        request.records = [WireRecord()]
        let bytes: [UInt8] = try request.serializedBytes()
        #expect(ProduceRequestView(compact: ByteBuffer(bytes: bytes)) == nil)
    }

    @Test func aTruncatedRequestIsMalformed() throws {
        let (_, bytes) = try request()
        for length in 1..<bytes.readableBytes {
            guard let truncated = bytes.getSlice(at: 0, length: length) else { continue }
            if let view = ProduceRequestView(compact: truncated) {
                // Truncated between two fields, so no field is partial.
                #expect(view.recordBatches.readableBytes == 0)
            }
        }
    }

    @Test(arguments: 0..<64 as Range<UInt64>)
    func mutatedRequestsNeverCrash(_ seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        var (_, bytes) = try request()
        for _ in 0..<8 {
            let index = Int.random(in: 0..<bytes.readableBytes, using: &generator)
            bytes.setInteger(UInt8.random(in: 0...255, using: &generator), at: index)
        }
        _ = ProduceRequestView(compact: bytes)
    }

    @Test func theFetchResponseHeaderIsValidProtobuf() throws {
        let batches = ByteBuffer(repeating: 7, count: 300)
        let buffers = FetchOutcome(
            batches: batches, highWatermark: 12, logStartOffset: 0, leaderEpoch: 4
        ).buffers
        let joined = buffers.flatMap { Array($0.readableBytesView) }
        let response = try WireFetchResponse(serializedBytes: joined)
        #expect(response.highWatermark == 12)
        #expect(response.logStartOffset == 0 && response.hasLogStartOffset)
        #expect(response.leaderEpoch == 4)
        #expect(response.recordBatches.count == 300)
    }
}
