import Essentials
import KafkaWire
import NIOCore
import Testing

/// What the reader refuses or replaces in a request (X3), and what the writer leaves out of a response (X4).
@Suite struct RequestLimitTests {
    private typealias API = Kafka.DescribeProducers

    private func decode(
        _ names: [String], partitions: Int = 1, charge: @escaping (Int) -> Bool = { _ in true }
    ) throws -> (request: API.Request, placeholders: TopicPlaceholders, bytes: Int) {
        let numbers = Array(0..<Int32(partitions))
        let request = API.Request(topics: names.map { .init(name: $0, partitions: numbers) })
        var body = API.frame(request, version: 0, correlationID: 1, clientID: nil).joined.body
        _ = try KafkaRequestHeader(from: &body)
        return try API.request(from: body, version: 0, charge: charge)
    }

    @Test func handlersGetShortPlaceholdersAndClientsTheirOwnNames() throws {
        let long = String(repeating: "x", count: 32_000)
        let names = [String(long.prefix(249)), long, long + "y", "Gr\u{FC}\u{DF}e"]
        let (request, placeholders, _) = try decode(names)
        let seen = request.topics.map(\.name)
        #expect(seen[0] == names[0] && Set(seen).count == 4)
        #expect(seen.dropFirst().allSatisfy { $0.utf8.count < 100 && $0.contains("#") })

        // A name is restored once, even if the response has its placeholder more often.
        let response = API.Response(topics: (seen + [seen[1]]).map { .init(name: $0) })
        let frame = API.frame(response, version: 0, correlationID: 1, restoring: placeholders)
        let read = try API.response(from: frame.joined.body, version: 0).response
        #expect(read.topics.map(\.name) == names + [seen[1]])
    }

    @Test func stringsThatAreTooLongOrCostlyToCompareAreRefused() {
        #expect(throws: KafkaWireError.refused(.stringTooLong)) {
            try decode([String(repeating: "x", count: 32_768)])
        }
        #expect(throws: KafkaWireError.refused(.tooManyCombiningMarks)) {
            try decode([String(repeating: "\u{301}\u{323}", count: 8_000)])
        }
    }

    @Test func aHundredThousandPartitionsAreAcceptedIfTheBudgetHasSpace() throws {
        var charged = 0
        let decoded = try decode(["t"], partitions: 100_000) { bytes in
            charged += bytes
            return true
        }
        #expect(charged == decoded.bytes && charged > 100_000 * RequestCost.bytesPerElement)
        #expect(throws: KafkaWireError.refused(.outOfMemory)) {
            try decode(["t"], partitions: 100_000) { _ in false }
        }
    }

    @Test func laterErrorsOfAResponseHaveOnlyTheirCodes() throws {
        let partition = API.Response.Topic.Partition(
            error: .unknownTopicOrPartition, errorMessage: String(repeating: "x", count: 500))
        let response = API.Response(topics: [
            .init(name: "t", partitions: Array(repeating: partition, count: 20_000))
        ])
        let frame = API.frame(response, version: 0, correlationID: 1).joined
        #expect(frame.readableBytes < 300_000)
        let read = try API.response(from: frame.body, version: 0).response.topics[0].partitions
        #expect(read.first == partition && read.count == 20_000)
        #expect(read.last == .init(error: .unknownTopicOrPartition))
    }
}
