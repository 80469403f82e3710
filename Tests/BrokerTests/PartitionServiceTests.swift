import Essentials
import Logging
import Metadata
import NIOCore
import NIOPosix
import Synchronization
import Testing
import Transactions

@testable import BrokerServices
@testable import NodeCore
@testable import Quorum
@testable import Replicas

/// Which requests a broker serves, forwards or rejects.
@Suite struct PartitionServiceTests {
    /// Fakes the other brokers: responds immediately, and records each request.
    private final class Peers: LeaderPeers {
        let requests = Mutex<[String]>([])

        private func track(_ name: String, _ leader: BrokerRegistration) {
            requests.withLock { $0.append("\(name) at \(leader.id)") }
        }

        func addOrVerifyParticipant(
            _ entry: TransactionVerificationCache.Entry, adds: Bool,
            at coordinator: BrokerRegistration,
            _ call: ServiceCall<Int64>
        ) {
            track("enlist", coordinator)
            call.succeed(1)
        }

        func write(
            _ marker: Marker, in leaderEpoch: LeaderEpoch, at broker: BrokerRegistration,
            _ call: ServiceCall<Void>
        ) {
            track("write marker", broker)
            call.succeed(())
        }

        func fence(
            _ producer: ProducerEpoch, abortsOngoing: Bool, in partition: Int32,
            at coordinator: BrokerRegistration, _ call: ServiceCall<Void>
        ) {
            track("fence", coordinator)
            call.succeed(())
        }

        func abortTransaction(
            in partition: PartitionName, start: Offset, at leader: BrokerRegistration,
            _ call: ServiceCall<Void>
        ) {
            track("abort", leader)
            call.succeed(())
        }

        func describeProducers(
            _ request: ProducersRequest, at leader: BrokerRegistration,
            _ call: ServiceCall<[ProducersRequest.Producer]>
        ) {
            track("describe producers", leader)
            call.succeed([])
        }

        func produce(
            _ request: ProduceRequest, at leader: BrokerRegistration,
            _ call: ServiceCall<ProduceOutcome>
        ) {
            track("produce", leader)
            call.succeed(ProduceOutcome(baseOffset: 70, count: 1))
        }

        func search(
            _ request: SearchRequest, at leader: BrokerRegistration,
            _ call: ServiceCall<SearchOutcome>
        ) {
            track("search", leader)
            call.succeed(SearchOutcome(endOffset: 0))
        }

        func fetch(
            _ request: FetchRecordsRequest, at leader: BrokerRegistration,
            _ call: ServiceCall<FetchOutcome>
        ) {
            track("fetch", leader)
            call.fail(Failure(.offsetOutOfRange, "it said so"))
        }

        func findOffset(
            _ request: OffsetRequest, at leader: BrokerRegistration,
            _ call: ServiceCall<OffsetOutcome>
        ) {
            track("find offset", leader)
            call.succeed(OffsetOutcome(offset: 71, leaderEpoch: 3))
        }

        func deleteRecords(
            _ request: DeleteRecordsRequest, at leader: BrokerRegistration,
            _ call: ServiceCall<Offset>
        ) {
            track("delete records", leader)
            call.succeed(72)
        }
    }

    private struct Broker {
        let service: PartitionService
        let peers: Peers
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()

        func perform<Request: PartitionRequest>(
            _ request: Request, mayBeForwarded: Bool = true
        ) async -> Result<Request.Response, Failure> {
            await withCheckedContinuation { continuation in
                eventLoop.execute {
                    service.perform(
                        request,
                        ServiceCall(
                            from: ServiceCallTests.caller, on: eventLoop,
                            mayBeForwarded: mayBeForwarded
                        ) { continuation.resume(returning: $0) })
                }
            }
        }
    }

    /// Broker 1 leads `t`; broker 2 leads `far` and is the only replica of `elsewhere`; `lost` has no leader.
    private func withBroker(
        isFenced: Bool = false, _ body: (Broker) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            let topic = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["a", "b"], to: "t", at: 1)
            let metadata = BrokerMetadata(
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            metadata.setHighWatermarkSource { 0 }
            func state(leader: NodeID?) -> PartitionState {
                PartitionState(replicas: [1, 2], isr: [1, 2], leader: leader)
            }
            let far = TopicID(high: 0, low: 2)
            let lost = TopicID(high: 0, low: 3)
            let elsewhere = TopicID(high: 0, low: 4)
            let records: [MetadataRecord] = [
                .registerBroker(
                    BrokerRegistration(
                        id: 2, incarnation: .random(), epoch: 2, host: "two", port: 9,
                        fenced: false)),
                .topic(id: topic, name: "t"), .topic(id: far, name: "far"),
                .topic(id: lost, name: "lost"),
                .partition(TopicPartition(topic: topic, partition: 0), state(leader: 1)),
                .partition(TopicPartition(topic: far, partition: 0), state(leader: 2)),
                .partition(TopicPartition(topic: lost, partition: 0), state(leader: nil)),
                .topic(id: elsewhere, name: "elsewhere"),
                .partition(
                    TopicPartition(topic: elsewhere, partition: 0),
                    PartitionState(replicas: [2], isr: [2], leader: 2)),
            ]
            metadata.committed(
                CommittedBatch(
                    baseOffset: 0, nextOffset: Offset(Int64(records.count)), epoch: 1,
                    appendTimestamp: 0, records: records.map { $0.encoded() }))
            let peers = Peers()
            try await body(
                Broker(
                    service: PartitionService(
                        local: 1, metadata: metadata, replicas: try cluster.manager(1),
                        peers: peers, maxFetchBytes: 1 << 20,
                        brokerStatus: {
                            BrokerSessionStatus(
                                isFenced: isFenced, timeSinceHeartbeat: .zero,
                                sessionTimeout: .seconds(9))
                        }),
                    peers: peers))
        }
    }

    private typealias Responses = Result<[Result<OffsetOutcome, Failure>], Failure>

    private func latest(_ topic: String, _ partition: Int32 = 0) -> OffsetRequest {
        OffsetRequest(
            partition: PartitionName(topic: topic, partition: partition), query: .latest)
    }

    @Test func leaderServesLocally() async throws {
        try await withBroker { broker in
            let response = try await broker.perform(latest("t")).get()
            #expect(response.offset == 2)
            var request = latest("t")
            request.query = .record(at: 1)
            let record = try await broker.perform(request).get()
            #expect(record.offset == 1)
            #expect(record.timestamp != nil)
            let fetch = FetchRecordsRequest(
                partition: PartitionName(topic: "t", partition: 0), offset: 1)
            let fetched = try await broker.perform(fetch).get()
            #expect(fetched.end == 2)
            #expect(broker.peers.requests.withLock { $0 } == [])
        }
    }

    @Test func nonLeaderForwardsToTheLeader() async throws {
        try await withBroker { broker in
            let far = PartitionName(topic: "far", partition: 0)
            let response = try await broker.perform(latest("far")).get()
            #expect(response.offset == 71)
            let produced = try await broker.perform(
                ProduceRequest(partition: far, batches: ByteBuffer())
            ).get()
            #expect(produced.baseOffset == 70)
            let deleted = try await broker.perform(
                DeleteRecordsRequest(partition: far, before: 1, timeout: .seconds(1))
            ).get()
            #expect(deleted == 72)
            let fetched = await broker.perform(FetchRecordsRequest(partition: far, offset: 0))
            #expect(throws: Failure(.offsetOutOfRange, "it said so")) { try fetched.get() }
            #expect(
                broker.peers.requests.withLock { $0 } == [
                    "find offset at 2", "produce at 2", "delete records at 2", "fetch at 2",
                ])
        }
    }

    @Test func followerFetchIsForwardedOnlyWithoutALocalReplica() async throws {
        try await withBroker { broker in
            for topic in ["far", "elsewhere"] {
                let partition = PartitionName(topic: topic, partition: 0)
                var request = FetchRecordsRequest(partition: partition, offset: 0)
                request.fromReplica = true
                let response = await broker.perform(request)
                // This broker is a replica of `far`, but has not opened it yet.
                let code: ErrorCode = topic == "far" ? .leaderNotAvailable : .offsetOutOfRange
                #expect(response.failure?.code == code)
            }
            #expect(broker.peers.requests.withLock { $0 } == ["fetch at 2"])
        }
    }

    @Test func requestsToManyPartitionsGetOneResponse() async throws {
        try await withBroker { broker in
            let responses = await withCheckedContinuation {
                (continuation: CheckedContinuation<Responses, Never>) in
                broker.eventLoop.execute {
                    broker.service.performAll(
                        ["t", "none", "far"].map { latest($0) },
                        ServiceCall(
                            from: ServiceCallTests.caller, on: broker.eventLoop,
                            mayBeForwarded: true
                        ) { continuation.resume(returning: $0) })
                }
            }
            let offsets = try responses.get().map { try? $0.get().offset }
            #expect(offsets == [2, nil, 71])
        }
    }

    @Test func clientsCannotModifyInternalTopics() async throws {
        try await withBroker { broker in
            let partition = PartitionName(topic: InternalTopics.consumerOffsets, partition: 0)
            let produced = await broker.perform(
                ProduceRequest(partition: partition, batches: ByteBuffer()))
            let deleted = await broker.perform(
                DeleteRecordsRequest(partition: partition, before: 1, timeout: .seconds(1)))
            for rejection in [produced.failure, deleted.failure] {
                #expect(rejection?.code == .invalidTopicException)
            }
        }
    }

    @Test func unforwardableCallFailsWithTheCurrentLeader() async throws {
        try await withBroker { broker in
            let response = await broker.perform(latest("far"), mayBeForwarded: false)
            let rejection = Failure(
                .notLeaderOrFollower,
                "broker 2 at two:9 leads far-0; refresh the metadata and retry there",
                currentLeader: CurrentLeader(
                    id: 2, epoch: 0, host: "two", port: 9, topic: TopicID(high: 0, low: 2)))
            #expect(throws: rejection) { try response.get() }
            #expect(throws: rejection) {
                try broker.service.replica(for: latest("far"), of: ServiceCallTests.caller)
            }
            #expect(broker.peers.requests.withLock { $0 } == [])
        }
    }

    @Test(
        arguments: [
            ("none", 0, .unknownTopicOrPartition), ("t", 1, .unknownTopicOrPartition),
            ("t", -1, .unknownTopicOrPartition), ("lost", 0, .leaderNotAvailable),
        ] as [(String, Int32, ErrorCode)])
    func unknownAndLeaderlessPartitions(
        _ topic: String, _ partition: Int32, _ code: ErrorCode
    ) async throws {
        try await withBroker { broker in
            guard case .failure(let error) = await broker.perform(latest(topic, partition)) else {
                Issue.record("the request succeeded")
                return
            }
            #expect(error.code == code)
        }
    }

    @Test func fencedBrokerRejectsReads() async throws {
        try await withBroker(isFenced: true) { broker in
            guard case .failure(let error) = await broker.perform(latest("t")) else {
                Issue.record("the request succeeded")
                return
            }
            #expect(error.code == .notLeaderOrFollower)
        }
    }
}

extension Result where Failure == Essentials.Failure {
    var failure: Failure? {
        if case .failure(let error) = self { error } else { nil }
    }
}
