import AdminProtos
import DataProtos
import Essentials
import NIOCore
import RPC
import SwiftProtobuf
import Testing

/// The limits of requests in protobuf and JSON, which are checked before a request is decoded (X3).
@Suite struct RequestScanTests {
    private static let encodings: [PayloadEncoding] = [.protobuf, .json]

    /// Why the request is refused; `nil` if it is decoded unchanged.
    private func rejection<M: Message & Equatable>(
        of request: M, _ encoding: PayloadEncoding, charge: @escaping (Int) -> Bool = { _ in true }
    ) throws -> Failure? {
        let bytes = try encoding.encode(request)
        do throws(Failure) {
            let read = try encoding.decodeRequest(
                M.self, from: bytes, cost: RequestCost(charge: charge))
            #expect(read == request)
            return nil
        } catch {
            return error
        }
    }

    @Test func sixteenMegabytesOfEmptyElementsAreRefused() {
        var bytes = ByteBuffer(bytes: [0x1a, 0])
        for _ in 0..<23 { bytes.writeImmutableBuffer(bytes) }
        let failure = #expect(throws: Failure.self) {
            try PayloadEncoding.protobuf.decodeRequest(WireAcknowledgeRequest.self, from: bytes)
        }
        #expect(failure?.code == .invalidRequest)
        #expect(failure?.message.contains("too many list elements") == true)
    }

    @Test(arguments: encodings)
    func everyKindOfListIsCharged(encoding: PayloadEncoding) throws {
        let count = 5_000
        func charged(_ request: some Message & Equatable) throws -> Int {
            var total = 0
            let failure = try rejection(of: request, encoding) { bytes in
                total += bytes
                return true
            }
            #expect(failure == nil)
            #expect(
                try rejection(of: request, encoding) { _ in false }?.code
                    == .throttlingQuotaExceeded)
            return total / count
        }
        var strings = WireMetadataRequest()
        strings.topics = Array(repeating: "", count: count)
        var nested = WireTransactionOffsetsRequest()
        nested.commit.offsets = Array(repeating: WireOffsetCommit(), count: count)
        var packed = WireFetchOffsetsRequest()
        packed.partitions = [.with { $0.partitions = Array(0..<Int32(count)) }]
        var map = WireCreateTopicRequest()
        for number in 0..<count { map.configs["\(number)"] = "" }
        for bytes in [try charged(strings), try charged(nested), try charged(packed)] {
            #expect((400...600).contains(bytes))
        }
        #expect(try charged(map) > 0)
    }

    @Test(arguments: encodings)
    func stringsAreCheckedWhereverTheyAre(encoding: PayloadEncoding) throws {
        let texts = [
            String(repeating: "x", count: 32_768), String(repeating: "\u{301}", count: 1_000),
        ]
        for text in texts {
            let failures = [
                try rejection(of: WireFetchRequest.with { $0.topic = text }, encoding),
                try rejection(of: WireMetadataRequest.with { $0.topics = ["t", text] }, encoding),
                try rejection(
                    of: WireCreateTopicRequest.with { $0.configs = [text: ""] }, encoding),
                try rejection(
                    of: WireCreateTopicRequest.with { $0.configs = ["k": text] }, encoding),
                try rejection(of: WireSearchRequest.with { $0.key.text = text }, encoding),
                try rejection(
                    of: WireSearchRequest.with {
                        $0.key.json.structValue.fields["k"] = .init(stringValue: text)
                    },
                    encoding),
            ]
            #expect(failures.map { $0?.code } == Array(repeating: .invalidRequest, count: 6))
        }
        let longest = String(repeating: "x", count: 32_767)
        #expect(try rejection(of: WireFetchRequest.with { $0.topic = longest }, encoding) == nil)
    }

    @Test func unknownFieldsAreAcceptedAndMalformedOnesAreNot() throws {
        var bytes = ByteBuffer()
        bytes.writeProtobufHead(99, length: 40_000)
        bytes.writeRepeatingByte(0xff, count: 40_000)
        let request = try PayloadEncoding.protobuf.decodeRequest(
            WireMetadataRequest.self, from: bytes)
        #expect(request.topics.isEmpty)
        bytes.writeProtobufHead(1, length: 5)
        #expect(throws: Failure.self) {
            try PayloadEncoding.protobuf.decodeRequest(WireMetadataRequest.self, from: bytes)
        }
    }
}
