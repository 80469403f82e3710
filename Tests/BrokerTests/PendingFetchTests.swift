import Essentials
import Metadata
import NIOCore
import Replication
import Synchronization
import Testing

@testable import BrokerServices
@testable import NodeCore
@testable import Replicas

/// Long-polling fetches on a real replica.
@Suite struct PendingFetchTests {
    /// Stands in for the connection.
    let owner = ObjectIdentifier(PendingFetchTests.self)

    /// Records the response to one fetch.
    final class RecordedResponse: Sendable {
        private struct State {
            var outcome: Result<FetchOutcome, Failure>?
            var count = 0
        }
        private let state = Mutex(State())

        func record(_ outcome: Result<FetchOutcome, Failure>) {
            state.withLock { state in
                state.outcome = outcome
                state.count += 1
            }
        }

        var outcome: Result<FetchOutcome, Failure>? { state.withLock { $0.outcome } }
        var count: Int { state.withLock { $0.count } }
        var errorCode: ErrorCode? { outcome?.failure?.code }
    }

    private func withReplica(
        _ body: (ReplicaCluster, Replica) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            try await body(
                cluster, try #require(try cluster.manager(1).replica(topic: "t", partition: 0)))
        }
    }

    func start(
        _ replica: Replica, from offset: Int64, minBytes: Int = 1, maxBytes: Int = 1 << 20,
        maxWait: Duration = .seconds(300), epoch: Int32? = nil, lastFetchedEpoch: Int32? = nil,
        fromReplica: Bool = false, minHighWatermark: Int64? = nil,
        brokerStatus: @escaping @Sendable () -> BrokerSessionStatus = { BrokerSessionStatus() }
    ) async throws -> (fetch: PendingFetch, response: RecordedResponse) {
        let request = FetchRecordsRequest(
            partition: PartitionName(topic: "t", partition: 0), offset: Offset(offset),
            minBytes: minBytes, maxWait: maxWait,
            currentLeaderEpoch: epoch.map { LeaderEpoch($0) },
            lastFetchedEpoch: lastFetchedEpoch.map { LeaderEpoch($0) }, fromReplica: fromReplica,
            minHighWatermark: minHighWatermark.map { Offset($0) })
        let response = RecordedResponse()
        let fetch = PendingFetch(
            request, from: replica, maxBytes: maxBytes, owner: owner, brokerStatus: brokerStatus
        ) { response.record($0) }
        try await replica.eventLoop.submit { fetch.start() }.get()
        return (fetch, response)
    }

    func readers(_ replica: Replica) async throws -> Int {
        try await replica.eventLoop.submit {
            replica.readers.tokens.count { !$0.isCancelled }
        }.get()
    }

    @Test func availableRecordsAreReturnedImmediately() async throws {
        try await withReplica { _, replica in
            let (_, response) = try await start(replica, from: 0)
            let outcome = try #require(response.outcome).get()
            #expect(outcome.highWatermark == 1 && outcome.batches.readableBytes > 0)
            #expect(outcome.end == 1)
        }
    }

    @Test("P20: a consumer whose last records were truncated gets an error, not other records")
    func truncationIsReported() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            let id = TopicPartition(
                topic: try cluster.createTopic("t", replicas: [1]), partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let before = try cluster.partition(id).leaderEpoch.rawValue
            cluster.elect(1, isr: [1], of: id)
            try await cluster.eventually("the new epoch") {
                try await replica.eventLoop.submit { replica.leader?.leaderEpoch.rawValue }.get()
                    == before + 1
            }
            _ = try await cluster.produce(["second", "third"], to: "t", at: 1)
            for (offset, epoch, isThere) in [
                (1, before, true), (2, before + 1, true), (2, before, false),
            ] {
                let (_, response) = try await start(
                    replica, from: Int64(offset), lastFetchedEpoch: epoch)
                switch try #require(response.outcome) {
                case .success(let outcome): #expect(isThere && outcome.end == 3)
                case .failure(let error): #expect(!isThere && error.code == .offsetOutOfRange)
                }
            }
        }
    }

    @Test func newRecordsWakeTheFetch() async throws {
        try await withReplica { cluster, replica in
            let (_, response) = try await start(replica, from: 1)
            #expect(response.outcome == nil)
            #expect(try await readers(replica) == 1)
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            try await cluster.eventually("the fetch completes") { response.count == 1 }
            #expect(try response.outcome?.get().end == 2)
            #expect(try await readers(replica) == 0)
        }
    }

    @Test func fetchWaitsForMinBytes() async throws {
        try await withReplica { cluster, replica in
            let (_, response) = try await start(replica, from: 0, minBytes: 200)
            #expect(response.outcome == nil)
            // Each batch is some 70 bytes.
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            #expect(response.outcome == nil)
            for number in 0..<5 { _ = try await cluster.produce(["\(number)"], to: "t", at: 1) }
            try await cluster.eventually("the fetch completes") { response.count == 1 }
            #expect(try #require(try response.outcome?.get()).batches.readableBytes >= 200)
        }
    }

    @Test("A fetch that has reached maxBytes does not wait for minBytes")
    func fetchAtMaxBytesDoesNotWaitForMinBytes() async throws {
        try await withReplica { cluster, replica in
            for number in 0..<5 { _ = try await cluster.produce(["\(number)"], to: "t", at: 1) }
            let (_, response) = try await start(replica, from: 0, minBytes: 150, maxBytes: 150)
            let outcome = try #require(response.outcome).get()
            #expect(outcome.batches.readableBytes < 150)
            #expect(try #require(outcome.end) < outcome.highWatermark)
        }
    }

    @Test func expiredFetchReturnsTheAvailableRecords() async throws {
        try await withReplica { cluster, replica in
            let (_, now) = try await start(replica, from: 1, maxWait: .zero)
            #expect(try #require(now.outcome).get().batches.readableBytes == 0)
            let (_, soon) = try await start(
                replica, from: 0, minBytes: 10_000, maxWait: .milliseconds(5))
            try await cluster.eventually("the fetch completes") { soon.count == 1 }
            #expect(try #require(soon.outcome).get().end == 1)
            #expect(try await readers(replica) == 0)
        }
    }

    @Test(
        "A waiting fetch completes soon after the broker loses its controller or is fenced"
    )
    func staleOrFencedBroker() async throws {
        try await withReplica { cluster, replica in
            let brokerStatus = Mutex(BrokerSessionStatus())
            for isFenced in [false, true] {
                let (_, response) = try await start(
                    replica, from: 1, brokerStatus: { brokerStatus.withLock { $0 } })
                #expect(response.outcome == nil)
                brokerStatus.withLock { brokerStatus in
                    brokerStatus.staleness = .seconds(7)
                    brokerStatus.isFenced = isFenced
                }
                try await cluster.eventually("the fetch completes") { response.count == 1 }
                switch try #require(response.outcome) {
                case .success(let outcome):
                    #expect(!isFenced && outcome.stalenessMilliseconds == 7_000)
                case .failure(let error):
                    #expect(isFenced && error.code == .notLeaderOrFollower)
                }
                brokerStatus.withLock { $0 = BrokerSessionStatus() }
            }
        }
    }

    @Test func cancelledFetchNeverCompletes() async throws {
        try await withReplica { cluster, replica in
            let (fetch, response) = try await start(replica, from: 1)
            try await replica.eventLoop.submit { fetch.cancel() }.get()
            #expect(try await readers(replica) == 0)
            _ = try await cluster.produce(["second"], to: "t", at: 1)
            #expect(response.count == 0)
            // Cancelled before it started.
            let request = FetchRecordsRequest(
                partition: PartitionName(topic: "t", partition: 0), offset: 0,
                maxWait: .milliseconds(1))
            let early = RecordedResponse()
            let never = PendingFetch(request, from: replica, maxBytes: 100, owner: owner) {
                early.record($0)
            }
            try await replica.eventLoop.submit {
                never.cancel()
                never.start()
            }.get()
            #expect(early.count == 0)
        }
    }

    @Test func replacedLeaderFailsTheFetch() async throws {
        try await ReplicaCluster.run { cluster in
            let id = TopicPartition(topic: try cluster.createTopic("t"), partition: 0)
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let (_, response) = try await start(replica, from: 1)
            #expect(response.outcome == nil)
            cluster.elect(2, isr: [1, 2, 3], of: id)
            try await cluster.eventually("the fetch completes") { response.count == 1 }
            #expect(throws: Failure.self) { try response.outcome?.get() }
            guard case .failure(let error)? = response.outcome else { return }
            #expect(error.code == .notLeaderOrFollower)
        }
    }

    @Test(
        arguments: [(5, 0, ErrorCode.offsetOutOfRange), (0, 7, .unknownLeaderEpoch)]
            as [(Int64, Int32, ErrorCode)])
    func invalidFetches(_ offset: Int64, _ epoch: Int32, _ code: ErrorCode) async throws {
        try await withReplica { _, replica in
            let (_, response) = try await start(replica, from: offset, epoch: epoch)
            guard case .failure(let error)? = response.outcome else {
                Issue.record("the fetch was not rejected")
                return
            }
            #expect(error.code == code)
        }
    }
}
