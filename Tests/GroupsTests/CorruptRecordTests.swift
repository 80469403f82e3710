import Coordination
import Essentials
import Testing

@testable import Groups

/// Stored and client-supplied bytes may be arbitrary.
@Suite struct CorruptRecordTests {
    /// A coordinator that loads corrupt records keeps its invariants and serves members.
    @Test(arguments: 0..<4) func corruptRecordsStopNoCoordinator(part: UInt64) throws {
        var generator = SeededGenerator(seed: part)
        for _ in 0..<60 {
            let topics = TestTopics(all: [
                GroupTopic(id: TopicID(high: 1, low: 2), name: "a", partitionCount: 3)
            ])
            var groups = GroupCoordinator(settings: GroupSettings(), topics: topics, seed: part)
            for _ in 0..<30 {
                let record = GroupRecordTests.records.randomElement(using: &generator)
                guard var encoded = record?.encoded() else { continue }
                corrupt(&encoded.key, &generator)
                if var value = encoded.value {
                    corrupt(&value, &generator)
                    encoded.value = value
                }
                guard let read = try? GroupRecord(encoded) else { continue }
                groups.replay(read)
            }
            _ = groups.finishLoading(now: .zero, wallClock: 0)
            groups.checkInvariants()
            var request = MemberHeartbeat(group: "readers", member: "new", epoch: 0)
            request.topics = ["a"]
            let output = groups.step(
                .join(request, MemberStream(1), revokesImmediately: false), now: .zero, wallClock: 0
            )
            groups.checkInvariants()
            #expect(!output.events.isEmpty)
        }
    }

    /// The embedded consumer protocol of classic members.
    @Test func corruptSubscriptionsAndAssignmentsAreErrors() {
        var generator = SeededGenerator(seed: 1)
        let assignment = ConsumerProtocol.encoded(assignment: [
            ConsumerProtocol.Partitions(topic: "a", numbers: [0, 1]),
            ConsumerProtocol.Partitions(topic: "b", numbers: [7]),
        ])
        for _ in 0..<3_000 {
            var bytes = assignment
            corrupt(&bytes, &generator)
            let partitions = try? ConsumerProtocol.assignment(bytes)
            let subscription = try? ConsumerProtocol.Subscription(bytes)
            #expect((partitions ?? []).reduce(0) { $0 + $1.numbers.count } <= bytes.count)
            #expect((subscription?.topics.count ?? 0) <= bytes.count)
        }
    }

    /// Randomly mutates or truncates the bytes, or leaves them intact.
    private func corrupt(_ bytes: inout [UInt8], _ generator: inout SeededGenerator) {
        guard !bytes.isEmpty, Bool.random(using: &generator) else { return }
        if Int.random(in: 0..<4, using: &generator) == 0 {
            bytes.removeLast(Int.random(in: 0...bytes.count, using: &generator))
        }
        for _ in 0..<Int.random(in: 0...3, using: &generator) where !bytes.isEmpty {
            let place = Int.random(in: 0..<bytes.count, using: &generator)
            bytes[place] =
                [0, 1, 127, 128, 255, .random(in: 0...255, using: &generator)]
                .randomElement(using: &generator) ?? 0
        }
    }
}
