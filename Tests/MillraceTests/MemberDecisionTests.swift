import NIOCore
import Synchronization
import Testing

@testable internal import Millrace

/// A group member's local decisions: its lease, its partitions and its commits.
struct MemberDecisionTests {
    private static let start = NIODeadline.uptimeNanoseconds(0) + .hours(1)

    private static func name(_ partition: Int32) -> NamedPartition {
        NamedPartition(topic: "t", partition: partition)
    }

    // MARK: The lease

    @Test func aLeaseExpiresWithinASessionOfTheLastAcknowledgedMessage() {
        var lease = MemberLease(sessionTimeout: .seconds(10))
        #expect(lease.validUntil == .distantPast)
        lease.joined(at: Self.start)
        #expect(lease.validUntil == Self.start + .seconds(9))
        lease.renew(at: Self.start + .seconds(5))
        lease.renew(at: Self.start + .seconds(3))
        #expect(lease.validUntil == Self.start + .seconds(14))
        #expect(!lease.isExpired(now: Self.start + .milliseconds(13_999)))
        #expect(lease.isExpired(now: Self.start + .seconds(14)))
    }

    @Test func afterAStreamFailureNothingIsDeliveredUntilTheCoordinatorResponds() {
        var lease = MemberLease(sessionTimeout: .seconds(10))
        lease.joined(at: Self.start)
        lease.suspend()
        #expect(lease.validUntil == .distantPast)
        // A PING response does not prove that the stream is alive.
        lease.renew(at: Self.start + .seconds(5))
        #expect(lease.isExpired(now: Self.start + .seconds(9)))
        lease.joined(at: Self.start + .seconds(6))
        #expect(lease.validUntil == Self.start + .seconds(15))
    }

    // MARK: Partitions

    private static func assigned(
        _ partitions: Int32..., topicID: String = "id"
    ) -> [NamedPartition: MemberPartitions.AssignedPartition] {
        Dictionary(
            uniqueKeysWithValues: partitions.map {
                (name($0), .init(topicID: topicID, committed: nil))
            }
        )
    }

    /// Returns a member that consumes partitions 0 and 1.
    private static func reading() -> MemberPartitions {
        var partitions = MemberPartitions()
        _ = partitions.assign(assigned(0, 1), until: start)
        _ = partitions.nextStep(busy: { [] })
        _ = partitions.finishAssigning([name(0), name(1)])
        return partitions
    }

    @Test func retainedPartitionsAreUnaffected() {
        var partitions = Self.reading()
        let change = partitions.assign(Self.assigned(1, 2), until: Self.start)
        #expect(change.revoked == [Self.name(0)])
        #expect(partitions.nextStep(busy: { [Self.name(0)] }) == .start([Self.name(2)]))
        #expect(partitions.finishAssigning([Self.name(2)]).count == 1)
        // The application is still processing the revoked partition.
        #expect(partitions.nextStep(busy: { [Self.name(0)] }) == nil)
        #expect(!partitions.needsAcknowledgement)
        #expect(partitions.nextStep(busy: { [] }) == .release([Self.name(0)]))
        #expect(partitions.owned.map(\.partitions) == [[0, 1, 2]])
        #expect(partitions.finishReleasing([Self.name(0)], at: []) == [Self.name(0)])
        #expect(partitions.needsAcknowledgement)
        #expect(partitions.owned.map(\.partitions) == [[1, 2]])
    }

    @Test func partitionsPendingDeliveryAreOwnedToo() {
        var partitions = Self.reading()
        _ = partitions.assign(Self.assigned(0, 1, 2), until: Self.start)
        #expect(partitions.owned.map(\.partitions) == [[0, 1, 2]])
        #expect(!partitions.needsAcknowledgement)
        // The coordinator revokes the partition, and waits for its release.
        _ = partitions.assign(Self.assigned(0, 1), until: Self.start)
        #expect(partitions.needsAcknowledgement)
        #expect(partitions.owned.map(\.partitions) == [[0, 1]])
    }

    @Test func aPartitionReassignedDuringRevocationResumesAtItsPosition() {
        var partitions = Self.reading()
        _ = partitions.assign(Self.assigned(1), until: Self.start)
        _ = partitions.nextStep(busy: { [] })
        _ = partitions.assign(Self.assigned(0, 1), until: Self.start)
        let offset = GroupOffset(topic: "t", partition: 0, offset: 7)
        _ = partitions.finishReleasing([Self.name(0)], at: [offset])
        #expect(partitions.nextStep(busy: { [] }) == .start([Self.name(0)]))
        #expect(partitions.finishAssigning([Self.name(0)]).map(\.committed) == [offset])
    }

    @Test func aPartitionNotReleasedInTimeIsLost() {
        var partitions = Self.reading()
        _ = partitions.assign(Self.assigned(1), until: Self.start)
        #expect(partitions.nextStep(busy: { [Self.name(0)] }) == nil)
        #expect(partitions.nextDeadline == Self.start)
        #expect(partitions.expire(now: Self.start) == [Self.name(0)])
        #expect(partitions.needsAcknowledgement)
        #expect(partitions.nextStep(busy: { [] }) == .lose([Self.name(0)]))
        #expect(partitions.nextStep(busy: { [] }) == nil)
    }

    @Test func aRecreatedTopicIsConsumedFromScratch() {
        var partitions = Self.reading()
        let change = partitions.assign(Self.assigned(0, topicID: "another"), until: Self.start)
        #expect(change.lost == [Self.name(0)])
        #expect(change.revoked == [Self.name(1)])
        #expect(partitions.nextStep(busy: { [] }) == .lose([Self.name(0)]))
        #expect(partitions.nextStep(busy: { [] }) == .start([Self.name(0)]))
    }

    // MARK: Commits

    private final class CommitResults: Sendable {
        private let results = Mutex<[String]>([])

        var all: [String] { results.withLock { $0 } }

        func named(_ name: String) -> OffsetCommitQueue.Completion {
            { result in
                let isGood = if case .success = result { true } else { false }
                self.results.withLock { $0.append("\(name) \(isGood)") }
            }
        }
    }

    private static func offset(_ partition: Int32, _ offset: Int64) -> GroupOffset {
        GroupOffset(topic: "t", partition: partition, offset: offset)
    }

    @Test func commitsAreMergedWhileOneIsInFlight() {
        var commits = OffsetCommitQueue()
        let results = CommitResults()
        _ = commits.add([Self.offset(0, 1)], done: results.named("a"))
        #expect(commits.next() == [Self.offset(0, 1)])
        _ = commits.add([Self.offset(0, 2), Self.offset(1, 5)], done: results.named("b"))
        _ = commits.add([Self.offset(0, 3)], done: results.named("c"))
        #expect(commits.next() == nil)
        for outcome in commits.succeeded() { outcome.complete() }
        #expect(commits.next() == [Self.offset(0, 3), Self.offset(1, 5)])
        let error = MillraceError.invalidArgument("no")
        for outcome in commits.succeeded([Self.name(1): error]) { outcome.complete() }
        #expect(results.all == ["a true", "b false", "c true"])
        #expect(commits.changed(in: [Self.offset(0, 3), Self.offset(1, 5)]) == [Self.offset(1, 5)])
    }

    @Test func aRetriedCommitNeverOverwritesANewerOffset() {
        var commits = OffsetCommitQueue()
        let results = CommitResults()
        _ = commits.add([Self.offset(0, 1), Self.offset(1, 1)], done: results.named("old"))
        _ = commits.next()
        _ = commits.add([Self.offset(0, 2)], done: results.named("new"))
        commits.requeue()
        #expect(commits.next() == [Self.offset(0, 2), Self.offset(1, 1)])
        for outcome in commits.succeeded() { outcome.complete() }
        #expect(results.all == ["old true", "new true"])
    }

    @Test func waitingForCommitsWithoutOffsetsEndsWithTheLastOne() {
        var commits = OffsetCommitQueue()
        let results = CommitResults()
        commits.add([], done: results.named("idle"))?.complete()
        _ = commits.add([Self.offset(0, 1)], done: results.named("commit"))
        _ = commits.next()
        #expect(commits.add([], done: results.named("wait")).map { _ in true } == nil)
        #expect(results.all == ["idle true"])
        for outcome in commits.succeeded() { outcome.complete() }
        #expect(results.all == ["idle true", "commit true", "wait true"])
    }
}
