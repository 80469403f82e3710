import Configuration
import Coordination
import DataProtos
import Essentials
import Groups
import Logging
import Metadata
import NIOCore
import Records
import Replication
import Storage
import Synchronization
import Telemetry
import Testing
import Transactions

@testable import BrokerServices
@testable import KafkaServer
@testable import NodeCore
@testable import Replicas

/// X5.
@Suite("Brokers limit the state that clients create", .timeLimit(.minutes(10)))
struct StateLimitTests {
    private func batch(of producer: Int64, sequence: Int32 = 0) -> ByteBuffer {
        var builder = RecordBatchBuilder()
        (builder.producerID, builder.producerEpoch, builder.baseSequence) = (producer, 0, sequence)
        builder.append(key: nil, value: ByteBuffer(string: "v"), timestamp: 1_700_000_000_000)
        return builder.finish()
    }

    @Test func newProducerIDsAreRejectedWhileKnownOnesContinue() async throws {
        try await ReplicaCluster.run(
            brokers: [1],
            configure: { $0.node.producerStateMaxBytes = 12 * ActiveProducers.footprint }
        ) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            for id in 0..<Int64(12) { _ = try await cluster.produce(batch(of: id), to: "t", at: 1) }
            let rejection = await #expect(throws: Failure.self) {
                _ = try await cluster.produce(batch(of: 12), to: "t", at: 1)
            }
            #expect(rejection?.isRetriable == true)
            #expect(rejection?.message.contains("producer.state.max.bytes") == true)
            _ = try await cluster.produce(batch(of: 0, sequence: 1), to: "t", at: 1)
            _ = try await cluster.produce(["without a producer id"], to: "t", at: 1)
            #expect(try cluster.manager(1).environment.limits.problems.count == 1)
        }
    }

    @Test func idleProducersAreEvictedButNotDuringOrSoonAfterAnOutage() async throws {
        try await ReplicaCluster.run(
            brokers: [1],
            configure: { $0.node.producerStateMaxBytes = 12 * ActiveProducers.footprint }
        ) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            for id in 0..<Int64(12) { _ = try await cluster.produce(batch(of: id), to: "t", at: 1) }
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            // A single task, so that no real-time timer interferes.
            let counts = try await replica.eventLoop.submit { () -> [Int] in
                var now = replica.shard.now
                func known(afterMinutes minutes: Int) -> Int {
                    for _ in 0..<minutes {
                        now = now + .seconds(60)
                        replica.producers.expire(now: now)
                    }
                    return replica.producers.count
                }
                var counts = [known(afterMinutes: 10)]
                replica.environment.limits.knownProducers.wrappingAdd(100, ordering: .relaxed)
                let (available, settings) = (try #require(replica.assignment), replica.settings)
                var leaderless = available
                leaderless.leader = nil
                replica.assign(leaderless, settings: settings)
                counts.append(known(afterMinutes: 10))
                replica.assign(available, settings: settings)
                var belowMinISR = available
                belowMinISR.isr = []
                replica.assign(belowMinISR, settings: settings)
                counts.append(known(afterMinutes: 10))
                replica.assign(available, settings: settings)
                return counts + [known(afterMinutes: 5), known(afterMinutes: 3)]
            }.get()
            #expect(counts == [12, 12, 12, 12, 0])
            _ = try await cluster.produce(batch(of: 12), to: "t", at: 1)
        }
    }

    /// T2.
    @Test func aProducerWithOnlyAMarkerDoesNotOvertakeItsRejectedBatch() async throws {
        try await ReplicaCluster.run(brokers: [1]) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["before"], to: "t", at: 1)
            let replica = try #require(try cluster.manager(1).replica(topic: "t", partition: 0))
            let first = batch(of: 7)
            let second = try RecordBatches.headers(of: batch(of: 7, sequence: 1))
            let rejection = await #expect(throws: Failure.self) {
                try await replica.eventLoop.submit {
                    let (log, leader) = try replica.writable(.all)
                    _ = try log.appendMarker(
                        TransactionMarker(.abort, coordinatorEpoch: 0), producerID: 7,
                        producerEpoch: 0, timestamp: 1, leaderEpoch: leader.leaderEpoch)
                    let (end, now) = (log.logEndOffset, replica.shard.now)
                    replica.withLeader { $0.appended(to: end, now: now) }
                    replica.producers.rejected(
                        first, of: .anonymous, with: Failure(.notEnoughReplicas, "full"))
                    try replica.producers.admit(second, of: .anonymous)
                }.get()
            }
            #expect(rejection?.code == .notEnoughReplicas)
        }
    }

    /// T2.
    @Test func aFloodOfRejectionsDoesNotReorderBatches() throws {
        func header(_ producer: Int, _ sequence: Int32) throws -> RecordBatchHeader {
            try RecordBatchHeader(batch(of: Int64(producer), sequence: sequence), at: 0)
        }
        let (alice, last) = (Principal(name: "alice"), RejectedBatches.maxCount)
        let (first, second) = (try header(last, 0), try header(last, 1))
        var refused = RejectedBatches()
        for id in 0...last { refused.add(try header(id, 0), of: .anonymous, now: .zero) }
        #expect(refused.isOvertaking(second, of: .anonymous, now: .zero))
        #expect(!refused.isOvertaking(first, of: .anonymous, now: .zero))
        #expect(!refused.isOvertaking(second, of: .anonymous, now: .zero + .seconds(10)))
        #expect(!refused.isOvertaking(second, of: alice, now: .zero))
        refused.add(first, of: alice, now: .zero)
        #expect(refused.isOvertaking(second, of: alice, now: .zero))
    }

    @Test func newGroupsAreRejectedEvenAfterARestart() async throws {
        try await ReplicaCluster.run(
            brokers: [1], configure: { $0.node.groupStateMaxBytes = 12_000 }
        ) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            try await cluster.startCoordinators()
            let client = try GroupClient(of: cluster, at: 1)
            defer { client.close() }
            var errors: [String] = []
            for number in 0..<10 {
                errors.append(try await client.commit(0, of: "t", for: "g\(number)").error)
            }
            #expect(errors.first == "" && errors.last == "INVALID_COMMIT_OFFSET_SIZE")
            let used = try cluster.manager(1).environment.limits.groups.usedBytes

            await cluster.stop(1)
            try await cluster.start(1)
            for group in ["g", "h"] {
                cluster.elect(1, isr: [1], of: try cluster.offsetsPartition(of: group))
            }
            try await cluster.eventually("the groups are charged again") {
                try cluster.manager(1).environment.limits.groups.usedBytes == used
            }
        }
    }

    @Test func aRecordKeepsItsOwner() {
        let plain = StoredRecord(key: [0, 1], value: [2], topicID: TopicID(high: 1, low: 2))
        let records = [plain, plain.owned(by: Principal(name: "CN=Jörg"))]
        var decisions = [records]
        var read: [StoredRecord] = []
        _ = CoordinatorBatch.decode(CoordinatorBatch.encode(first: &decisions, timestamp: 1)) {
            read.append($0)
        }
        #expect(read == records)
    }

    @Test func aRejectionIsAHealthFinding() {
        let rejections = LimitRejections(
            registry: MetricsRegistry(),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        #expect(rejections.problems.isEmpty)
        rejections.add(Failure(.policyViolation, "too many"), setting: "max.broker.partitions")
        #expect(rejections.problems == ["a request was recently rejected: too many"])
    }

    @Test func oneRequestCreatesAtMostTenThousandPartitions() {
        #expect(Failure(partitionsInRequest: 10_000) == nil)
        #expect(Failure(partitionsInRequest: 1_500_000)?.code == .policyViolation)
    }
}
