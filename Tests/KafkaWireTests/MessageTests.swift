import Essentials
import KafkaWire
import NIOCore
import Testing

/// Every message, as another implementation writes it.
@Suite struct MessageTests {
    /// kafka-python does not have them yet.
    private static let onlyOurs = [
        "AddRaftVoter", "RemoveRaftVoter",
        "UnregisterBroker", "ConsumerGroupHeartbeat", "ConsumerGroupDescribe",
        "ShareGroupHeartbeat", "ShareFetch", "ShareAcknowledge", "ShareGroupDescribe",
        "DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets",
    ]

    @Test func everyVersionOfEveryAPIRoundTrips() {
        for fixture in Fixture.all {
            let again = try? fixture.api.roundTrip(fixture, fixture.bytes)
            #expect(
                again == fixture.bytes,
                "\(fixture.api) \(fixture.version) \(fixture.isRequest ? "request" : "response")")
        }
        let known = Set(Fixture.all.map { "\($0.api) \($0.version) \($0.isRequest)" })
        for api in Kafka.apis where !Self.onlyOurs.contains("\(api)") {
            for version in api.versions {
                #expect(known.contains("\(api) \(version) true"))
                #expect(known.contains("\(api) \(version) false"))
            }
        }
    }

    @Test func everyTruncationIsRejected() {
        for fixture in Fixture.all {
            let accepted = (0..<fixture.bytes.readableBytes).filter { length in
                let start = fixture.bytes.getSlice(at: 0, length: length) ?? ByteBuffer()
                return (try? fixture.api.roundTrip(fixture, start)) != nil
            }
            #expect(accepted == [], "\(fixture.api) \(fixture.version) \(fixture.isRequest)")
        }
    }

    @Test func mutatedMessagesNeverCrash() {
        var generator = SeededGenerator(seed: 1)
        for fixture in Fixture.all where fixture.bytes.readableBytes > 0 {
            for _ in 0..<20 {
                var bytes = fixture.bytes
                for _ in 0..<Int.random(in: 1...3, using: &generator) {
                    let index = Int.random(in: 0..<bytes.readableBytes, using: &generator)
                    let byte = [0, 1, 0x7f, 0x80, 0xff].randomElement(using: &generator) ?? 0
                    bytes.setInteger(UInt8(byte), at: index)
                }
                // Accepted input must round-trip.
                guard let once = try? fixture.api.roundTrip(fixture, bytes) else { continue }
                let twice = try? fixture.api.roundTrip(fixture, once)
                #expect(twice == once)
            }
        }
    }
}
