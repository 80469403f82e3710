import Essentials
import KafkaWire
import NIOCore
import Testing

/// Requests that real clients have sent.
@Suite struct ClientFrameTests {
    private struct Frame {
        var client: String
        var header: KafkaRequestHeader
        var body: ByteBuffer
        var whole: ByteBuffer
    }

    private func frames() throws -> [Frame] {
        try Fixture.lines("clients").map { line in
            let whole = ByteBuffer(hex: line[1])
            var rest = whole
            let header = try KafkaRequestHeader(from: &rest)
            return Frame(client: line[0], header: header, body: rest, whole: whole)
        }
    }

    private func requests<API: KafkaAPI>(_ api: API.Type) throws -> [API.Request] {
        let frames = try frames().filter { $0.header.apiKey == api.key }
        #expect(frames.count >= 2)
        return try frames.map { frame in
            let request = try api.request(from: frame.body, version: frame.header.version)
            let again = api.frame(
                request, version: frame.header.version, correlationID: frame.header.correlationID,
                clientID: frame.header.clientID)
            #expect(again.joined.body == frame.whole, "\(frame.client) \(api)")
            return request
        }
    }

    @Test func capturedClientRequestsRoundTrip() throws {
        #expect(try frames().map(\.client).contains("kafka_python"))
        let hello = try requests(Kafka.ApiVersions.self)
        #expect(hello.contains { $0.softwareName == "kafka-python" })
        #expect(try requests(Kafka.Metadata.self).contains { $0.topics == nil || $0.topics == [] })
        for request in try requests(Kafka.Produce.self) {
            let partition = try #require(request.topics.first?.partitions.first)
            #expect(request.topics.first?.name == "numbers")
            #expect(partition.partition == 0)
            // The magic byte of record batch v2.
            #expect(
                partition.records?.getInteger(at: 16 + (partition.records?.readerIndex ?? 0)) == 2
                    as Int8)
        }
        for request in try requests(Kafka.Fetch.self) {
            #expect(request.topics.first?.partitions.first?.fetchOffset == 0)
        }
        #expect(
            try requests(Kafka.ListOffsets.self).allSatisfy { $0.topics.first?.name == "numbers" })
    }

    /// librdkafka sends three bytes too many when it asks for all topics.
    @Test func trailingBytesAreIgnored() throws {
        let request = Kafka.Metadata.Request(topics: nil, allowAutoTopicCreation: false)
        var frame = Kafka.Metadata.frame(
            request, version: 12, correlationID: 7, clientID: "rdkafka"
        )
        .joined.body
        frame.writeBytes([0, 0, 0])
        let header = try KafkaRequestHeader(from: &frame)
        #expect(header.clientID == "rdkafka")
        #expect(try Kafka.Metadata.request(from: frame, version: header.version) == request)
    }

    @Test func aClientIDThatIsCostlyToHashIsShortened() throws {
        var frame = Kafka.Heartbeat.frame(
            Kafka.Heartbeat.Request(), version: 0, correlationID: 1,
            clientID: String(repeating: "\u{301}", count: 1_000)
        ).joined.body
        #expect(try KafkaRequestHeader(from: &frame).clientID?.utf8.count == 128)
    }

    @Test func aTruncatedHeaderIsRejected() {
        let frame = Kafka.Heartbeat.frame(
            Kafka.Heartbeat.Request(), version: 0, correlationID: 1, clientID: "abc"
        ).joined.body
        for length in 0..<13 {
            #expect(throws: KafkaWireError.truncated) {
                var start = frame.getSlice(at: frame.readerIndex, length: length) ?? ByteBuffer()
                _ = try KafkaRequestHeader(from: &start)
            }
        }
    }

    @Test func onlyTheApiVersionsResponseHeaderIsNeverFlexible() throws {
        let versions = Kafka.ApiVersions.frame(
            Kafka.ApiVersions.Response(), version: 4, correlationID: 5
        ).joined
        // Length, correlation id, no error, no APIs, no throttling, no tagged fields.
        #expect(
            versions == ByteBuffer(hex: "0000000c" + "00000005" + "0000" + "01" + "00000000" + "00")
        )
        let heartbeat = Kafka.Heartbeat.frame(
            Kafka.Heartbeat.Response(error: .rebalanceInProgress), version: 4, correlationID: 5
        ).joined
        #expect(
            heartbeat
                == ByteBuffer(hex: "0000000c" + "00000005" + "00" + "00000000" + "001b" + "00"))
        let old = Kafka.Heartbeat.frame(Kafka.Heartbeat.Response(), version: 0, correlationID: 5)
        #expect(old.joined == ByteBuffer(hex: "00000006" + "00000005" + "0000"))
    }
}
