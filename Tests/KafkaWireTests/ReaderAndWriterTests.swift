import Essentials
import KafkaWire
import NIOCore
import Testing

@Suite struct ReaderAndWriterTests {
    private func response(_ sizes: [Int]) -> Kafka.Fetch.Response {
        Kafka.Fetch.Response(
            topics: [
                Kafka.Fetch.Response.Topic(
                    name: "t",
                    partitions: sizes.enumerated().map { index, size in
                        Kafka.Fetch.Response.Topic.Partition(
                            partition: Int32(index),
                            records: ByteBuffer(repeating: UInt8(index + 1), count: size))
                    })
            ])
    }

    @Test(arguments: Kafka.Fetch.versions)
    func responseRecordsAreNotCopied(version: Int16) throws {
        let response = response([5000, 0, 3, 5000, 5000])
        let pieces = Kafka.Fetch.frame(response, version: version, correlationID: 9)
        for partition in response.topics[0].partitions {
            let records = try #require(partition.records)
            guard records.readableBytes > 4096 else { continue }
            #expect(
                pieces.contains { piece in
                    piece.withUnsafeReadableBytes { $0.baseAddress }
                        == records.withUnsafeReadableBytes { $0.baseAddress }
                })
        }
        let frame = pieces.joined
        #expect(frame.getInteger(at: 0) == Int32(frame.readableBytes - 4))
        let (correlationID, read) = try Kafka.Fetch.response(from: frame.body, version: version)
        #expect(correlationID == 9)
        #expect(read.topics[0].partitions == response.topics[0].partitions)
    }

    @Test func requestRecordsAreNotCopied() throws {
        let request = Kafka.Produce.Request(
            topics: [
                Kafka.Produce.Request.Topic(
                    name: "t",
                    partitions: [
                        Kafka.Produce.Request.Topic.Partition(
                            records: ByteBuffer(repeating: 7, count: 5000))
                    ])
            ])
        var frame = Kafka.Produce.frame(request, version: 9, correlationID: 1, clientID: nil)
            .joined.body
        _ = try KafkaRequestHeader(from: &frame)
        let read = try Kafka.Produce.request(from: frame, version: 9)
        #expect(read == request)
        let records = try #require(read.topics[0].partitions[0].records)
        let isWithin = frame.withUnsafeReadableBytes { whole in
            records.withUnsafeReadableBytes { part in
                guard let start = whole.baseAddress, let address = part.baseAddress else {
                    return false
                }
                return address >= start && address < start + whole.count
            }
        }
        #expect(isWithin)
    }

    /// Empty elements take up a hundred times as much memory as bytes.
    @Test func listsHaveABoundedNumberOfElementsInAll() throws {
        func request(_ counts: [Int]) throws(KafkaWireError) -> Kafka.ListGroups.Request {
            var body = ByteBuffer(bytes: [0])  // No tagged fields of the header.
            for count in counts {
                let length = count + 1
                body.writeBytes(
                    [length & 0x7f | 0x80, length >> 7 & 0x7f | 0x80, length >> 14].map {
                        UInt8($0)
                    })
                body.writeRepeatingByte(1, count: count)
            }
            body.writeInteger(UInt8(0))
            return try Kafka.ListGroups.request(from: body, version: 5)
        }
        let half = RequestCost.maxElements / 2
        #expect(try request([half, half]).typesFilter.count == half)
        #expect(throws: KafkaWireError.refused(.tooManyElements)) { try request([half, half + 1]) }
    }

    @Test func listsOfIntegersHaveABoundedNumberOfElementsInAll() throws {
        var bytes = ByteBuffer()
        for count in [1, RequestCost.maxScalars] {
            bytes.writeInteger(Int32(count))
            bytes.writeRepeatingByte(0, count: 4 * count)
        }
        var reader = KafkaReader(bytes, version: 0, isFlexible: false, cost: RequestCost())
        let first: [Int32] = try reader.integers()
        #expect(first == [0])
        var rejection: KafkaWireError?
        do throws(KafkaWireError) {
            let _: [Int32] = try reader.integers()
        } catch {
            rejection = error
        }
        #expect(rejection == KafkaWireError.refused(.tooManyElements))
    }

    @Test func aListOfBytesIsChargedByItsSize() throws {
        var bytes = ByteBuffer()
        bytes.writeInteger(Int32(500_000))
        bytes.writeRepeatingByte(1, count: 500_000)
        let cost = RequestCost { $0 == 500_000 }
        var reader = KafkaReader(bytes, version: 0, isFlexible: false, cost: cost)
        let types: [Int8] = try reader.integers()
        #expect(types.count == 500_000)
    }

    @Test func anAnnouncedLengthTakesNoMemory() {
        // Lists that announce 2^31 - 1 and 2^32 - 2 topics but contain none.
        for (version, bytes) in [(5, "7fffffff"), (12, "00ffffffff0f")] as [(Int16, String)] {
            #expect(throws: KafkaWireError.truncated) {
                try Kafka.Metadata.request(from: ByteBuffer(hex: bytes), version: version)
            }
        }
        #expect(throws: KafkaWireError.malformedNumber) {
            try Kafka.Metadata.request(from: ByteBuffer(hex: "00ffffffff7f"), version: 12)
        }
        #expect(throws: KafkaWireError.malformedNumber) {
            try Kafka.Metadata.request(from: ByteBuffer(hex: "fffffffe"), version: 5)
        }
    }

    @Test func unknownTaggedFieldsAreSkipped() throws {
        // No tagged fields of the header; all topics, no, no, and two tagged fields with 1 and 0 bytes.
        let body = ByteBuffer(hex: "00" + "00" + "00" + "00" + "02" + "0501ff" + "0700")
        let request = try Kafka.Metadata.request(from: body, version: 12)
        #expect(request == Kafka.Metadata.Request(topics: nil, allowAutoTopicCreation: false))
        // A field that is longer than the message.
        #expect(throws: KafkaWireError.truncated) {
            try Kafka.Metadata.request(from: ByteBuffer(hex: "00000000" + "010502ff"), version: 12)
        }
    }

    @Test func aLongStringIsTruncatedInNonFlexibleVersions() throws {
        let long = String(repeating: "é", count: 20_000)
        let response = Kafka.CreateTopics.Response(topics: [.init(name: "t", errorMessage: long)])
        // The last character is split, and is decoded as U+FFFD.
        for (version, letters) in [(4, 16_384), (5, 20_000)] as [(Int16, Int)] {
            let frame = Kafka.CreateTopics.frame(response, version: version, correlationID: 1)
                .joined
            let read = try Kafka.CreateTopics.response(from: frame.body, version: version).response
            #expect(read.topics[0].errorMessage?.count == letters)
        }
    }

    @Test func absentFieldsKeepTheirDefaults() throws {
        let request = Kafka.Fetch.Request(sessionEpoch: 3, topics: [.init(name: "t")], rackID: "r")
        var frame = Kafka.Fetch.frame(request, version: 4, correlationID: 1, clientID: nil).joined
            .body
        _ = try KafkaRequestHeader(from: &frame)
        let read = try Kafka.Fetch.request(from: frame, version: 4)
        #expect(read == Kafka.Fetch.Request(topics: [.init(name: "t")]))
    }
}
