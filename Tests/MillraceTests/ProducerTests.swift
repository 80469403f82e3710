import Essentials
import NIOCore
import RPC
import Records
import Storage
import Synchronization
import Testing

@testable internal import Millrace

@Suite(.timeLimit(.minutes(1))) struct ProducerTests {
    @Test func eachRecordGetsItsOffset() async throws {
        try await FakeCluster.with { cluster, client in
            let producer = try Producer(client: client)
            for index in 0..<5 {
                let sent = try await producer.send(ProducerRecord(topic: "t", value: "\(index)"))
                #expect(sent == RecordMetadata(topic: "t", partition: 0, offset: Int64(index)))
            }
            await producer.close()
            #expect(try cluster.values() == ["0", "1", "2", "3", "4"])
        }
    }

    @Test(arguments: Millrace.Compression.allCases)
    func recordsAreSentAndStoredWithTheConfiguredCodec(compression: Millrace.Compression)
        async throws
    {
        try await FakeCluster.with { cluster, client in
            var configuration = ProducerConfiguration()
            configuration.compression = compression
            configuration.linger = .milliseconds(20)
            let producer = try Producer(client: client, configuration: configuration)
            let values = (0..<500).map { "value \($0) of many that are alike" }
            try await producer.sendAll(values)
            await producer.close()
            let kept = cluster.state.withLock { $0.partitions[0].batches }
            let codecs = try kept.map { try RecordBatches.headers(of: $0).map(\.compression) }
            #expect(codecs.joined().contains(compression.codec))
            #expect(try cluster.values() == values)

            var reading = ConsumerConfiguration()
            reading.stopsAtEnd = true
            let consumer = try Consumer(
                client: client,
                partitions: [ConsumerAssignment(topic: "t", partition: 0, start: .earliest)],
                configuration: reading)
            var read: [String] = []
            for try await records in consumer {
                read += try records.all().map { $0.value.map { String(buffer: $0) } ?? "" }
            }
            #expect(read == values)
            await consumer.close()
        }
    }

    @Test func addedPartitionsAreProducedToAndConsumed() async throws {
        try await FakeCluster.with { cluster, client in
            let producer = try Producer(client: client)
            _ = try await producer.send(ProducerRecord(topic: "t", value: "old"))
            let consumer = try Consumer(
                client: client,
                partitions: [ConsumerAssignment(topic: "t", partition: 0, start: .earliest)],
                includesNewPartitions: true)
            var iterator = consumer.makeAsyncIterator()
            #expect(try await iterator.next()?.partition == 0)

            cluster.state.withLock { $0.partitions.append(FakeCluster.Partition(leader: 1)) }
            let sent = try await producer.send(
                ProducerRecord(topic: "t", partition: 1, value: "new"))
            #expect(sent.partition == 1 && sent.offset == 0)
            #expect(try await iterator.next()?.partition == 1)
            await #expect(throws: MillraceError.self) {
                _ = try await producer.send(
                    ProducerRecord(topic: "t", partition: 2, value: "nowhere"))
            }
            await consumer.close()
            await producer.close()
        }
    }

    @Test func orderSurvivesTransientFailures() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock {
                $0.produceFaults = [
                    .refuse(Failure(.notEnoughReplicas, "")),
                    .refuse(Failure(status: .unavailable, "", isUnprocessed: true)),
                    .refuse(Failure(.notLeaderOrFollower, "")),
                ]
            }
            let producer = try Producer(client: client, configuration: .small())
            let values = (0..<500).map { "value \($0)" }
            try await producer.sendAll(values)
            await producer.close()
            #expect(try cluster.values() == values)
        }
    }

    @Test func orderSurvivesLeaderChangesAndCrashes() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            let producer = try Producer(client: client, configuration: .small())
            let values = (0..<900).map { "value \($0)" }
            try await producer.sendAll(Array(values[..<300]))
            cluster.moveLeader(to: 2)
            try await producer.sendAll(Array(values[300..<600]))
            await producer.flush()
            cluster.moveLeader(to: nil)
            await cluster.kill(2)
            try await producer.sendAll(Array(values[600...]))
            cluster.moveLeader(to: 3)
            await producer.close()
            #expect(try cluster.values() == values)
        }
    }

    @Test func aRetryAfterALostResponseIsDeduplicatedOnlyWithIdempotence() async throws {
        for isIdempotent in [true, false] {
            try await FakeCluster.with { cluster, client in
                cluster.state.withLock {
                    $0.produceFaults = [.appendThenRefuse(Failure(status: .unavailable, "lost"))]
                }
                var configuration = ProducerConfiguration()
                configuration.isIdempotent = isIdempotent
                let producer = try Producer(client: client, configuration: configuration)
                let first = try await producer.send(ProducerRecord(topic: "t", value: "a"))
                let second = try await producer.send(ProducerRecord(topic: "t", value: "b"))
                await producer.close()
                #expect(try cluster.values() == (isIdempotent ? ["a", "b"] : ["a", "a", "b"]))
                #expect(first.offset == (isIdempotent ? 0 : 1))
                #expect(second.offset == first.offset + 1)
            }
        }
    }

    @Test func recordsAreWrittenOnceInOrderAtTheReportedOffsetsDespiteFaults() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            cluster.state.withLock { state in
                state.afterProduce = { state in
                    switch Int.random(in: 0..<12) {
                    case 0: state.partitions[0].move(to: NodeID(Int32.random(in: 1...3)))
                    case 1: state.produceFaults = [.refuse(Failure(.notEnoughReplicas, ""))]
                    case 2:
                        state.produceFaults = [
                            .appendThenRefuse(Failure(status: .unavailable, "lost"))
                        ]
                    case 3:
                        state.produceFaults = [.appendThenRefuse(Failure(.requestTimedOut, ""))]
                    default: break
                    }
                }
            }
            let producer = try Producer(client: client, configuration: .small())
            let offsets = Mutex<[Int: Int64]>([:])
            let count = 5000
            for number in 0..<count {
                let record = ProducerRecord(topic: "t", value: "\(number)")
                while try !producer.enqueue(
                    record,
                    completion: { result in
                        if case .success(let sent) = result {
                            offsets.withLock { $0[number] = sent.offset }
                        }
                    })
                { try await producer.waitUntilReady(for: "t") }
                if number.isMultiple(of: 100) { await Task.yield() }
            }
            await producer.close()
            #expect(try cluster.values() == (0..<count).map { "\($0)" })
            #expect(
                offsets.withLock { $0 }
                    == Dictionary(uniqueKeysWithValues: (0..<count).map { ($0, Int64($0)) }))
        }
    }

    @Test func aProducerWhoseStateExpiredContinuesInOrder() async throws {
        try await FakeCluster.with { cluster, client in
            let producer = try Producer(client: client)
            for value in ["a", "b", "c"] {
                _ = try await producer.send(ProducerRecord(topic: "t", value: value))
                cluster.state.withLock { $0.partitions[0].producers.removeAll() }
            }
            await producer.close()
            #expect(try cluster.values() == ["a", "b", "c"])
        }
    }

    @Test func recordsAreSentEvenIfNoProducerIDIsAvailable() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock { $0.hasController = false }
            var configuration = ProducerConfiguration()
            configuration.deliveryTimeout = .seconds(4)
            let producer = try Producer(client: client, configuration: configuration)
            _ = try await producer.send(ProducerRecord(topic: "t", value: "a"))
            await producer.close()
            #expect(try cluster.values() == ["a"])
        }
    }

    @Test func anUnresponsiveLeaderIsAbandonedForItsSuccessor() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock {
                $0.produceFaults = [.silence]
                $0.afterProduce = { state in
                    state.partitions[0].move(to: 2)
                    state.afterProduce = nil
                }
            }
            let producer = try Producer(client: client)
            // This must complete long before the 30 s request timeout.
            let sent = try await producer.send(ProducerRecord(topic: "t", value: "a"))
            #expect(sent.offset == 0)
            #expect(cluster.state.withLock { $0.produces.map(\.broker) } == [1, 2])
            await producer.close()
        }
    }

    @Test func fiveBatchesCanBeInFlightAndKeepTheirOrder() async throws {
        try await FakeCluster.with { cluster, client in
            let producer = try Producer(client: client, configuration: .small())
            _ = try await producer.send(ProducerRecord(topic: "t", value: "first"))
            cluster.state.withLock { $0.produceFaults = Array(repeating: .silence, count: 5) }
            let values = (0..<200).map { "value \($0)" }
            try await producer.sendAll(values)
            try await until {
                cluster.state.withLock { $0.produces.reduce(0) { $0 + $1.batches } } == 6
            }
            cluster.state.withLock { $0.produceFaults = [] }
            cluster.moveLeader(to: 2)
            await producer.close()
            #expect(try cluster.values() == ["first"] + values)
        }
    }

    @Test func aSubmittedRecordCanBeAwaitedOrIgnored() async throws {
        try await FakeCluster.with { cluster, client in
            let producer = try Producer(client: client)
            try await producer.submit(ProducerRecord(topic: "t", value: "a"))
            let pending = try await producer.submit(ProducerRecord(topic: "t", value: "b"))
            async let other = pending.metadata
            #expect(try await pending.metadata.offset == 1)
            #expect(try await other.offset == 1)
            #expect(try await pending.metadata.offset == 1)
            await producer.close()
        }
    }

    @Test func aCustomPartitionerChoosesOrFallsBackToTheKey() async throws {
        try await FakeCluster.with(partitions: 4) { cluster, client in
            var configuration = ProducerConfiguration()
            configuration.partitioner = .custom { topic, key, value, count in
                #expect(topic == "t")
                return key == nil ? Int32(value?.readableBytes ?? 0) % Int32(count) : nil
            }
            let producer = try Producer(client: client, configuration: configuration)
            for value in ["a", "bb", "ccc", "dddd"] {
                let sent = try await producer.send(ProducerRecord(topic: "t", value: value))
                #expect(sent.partition == Int32(value.utf8.count) % 4)
            }
            let record = ProducerRecord(topic: "t", key: "k", value: "v")
            let partitions = [
                try await producer.send(record).partition,
                try await producer.send(record).partition,
            ]
            #expect(partitions[0] == partitions[1])
            await producer.close()
        }
    }

    @Test func metricsReportVolumeAndLatency() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock {
                $0.largestBatch = 2000
                $0.produceFaults = [.refuse(Failure(.notEnoughReplicas, ""))]
            }
            let producer = try Producer(client: client)
            for _ in 0..<3 { _ = try await producer.send(ProducerRecord(topic: "t", value: "a")) }
            let large = String(repeating: "x", count: 3000)
            await #expect(throws: MillraceError.self) {
                try await producer.send(ProducerRecord(topic: "t", value: large))
            }
            await producer.flush()
            let metrics = producer.metrics
            #expect(metrics.acknowledgedRecords == 3)
            #expect(metrics.recordsPerBatch == 1)
            #expect(metrics.failedRecords == 1)
            #expect(metrics.requests == 5)
            #expect(metrics.retries == 1)
            #expect(metrics.bufferedBytes == 0)
            #expect(metrics.latency.count == 3)
            #expect(metrics.latency.buckets.last?.count == 3)
            #expect(metrics.latency.quantile(1) > .zero)
            await producer.close()
        }
    }

    @Test func aRejectedBatchDoesNotFailOtherBatches() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock {
                $0.largestBatch = 2000
                // While this record is retried, the others accumulate in the next batch.
                $0.produceFaults = [.refuse(Failure(.notEnoughReplicas, ""))]
            }
            let producer = try Producer(client: client, configuration: .small())
            let large = String(repeating: "x", count: 3000)
            try await producer.waitUntilReady(for: "t")
            let failure = Mutex<MillraceError?>(nil)
            for value in ["first", "a", large, "b"] {
                let isAccepted = try producer.enqueue(ProducerRecord(topic: "t", value: value)) {
                    if case .failure(let error) = $0 { failure.withLock { $0 = error } }
                }
                #expect(isAccepted)
            }
            await producer.close()
            #expect(try cluster.values() == ["first", "a", "b"])
            #expect(failure.withLock { $0?.code } == "MESSAGE_TOO_LARGE")
            #expect(failure.withLock { $0?.isOutcomeUnknown } == false)
        }
    }

    @Test func anUnknownTopicIsReported() async throws {
        try await FakeCluster.with { _, client in
            let producer = try Producer(client: client)
            let error = await #expect(throws: MillraceError.self) {
                try await producer.send(ProducerRecord(topic: "nowhere", value: "a"))
            }
            #expect(error?.code == "UNKNOWN_TOPIC_OR_PARTITION")
            await producer.close()
        }
    }

    @Test func anUndeliverableRecordTimesOut() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.moveLeader(to: nil)
            var configuration = ProducerConfiguration()
            configuration.deliveryTimeout = .milliseconds(200)
            let producer = try Producer(client: client, configuration: configuration)
            let error = await #expect(throws: MillraceError.self) {
                try await producer.send(ProducerRecord(topic: "t", value: "a"))
            }
            #expect(error?.code == "REQUEST_TIMED_OUT")
            #expect(error?.isOutcomeUnknown == false)
            await producer.close()
        }
    }

    @Test func recordsAreBatchedIntoFewRequestsUnderLoad() async throws {
        try await FakeCluster.with { cluster, client in
            var configuration = ProducerConfiguration()
            configuration.linger = .seconds(1)
            let producer = try Producer(client: client, configuration: configuration)
            try await producer.sendAll((0..<10_000).map { "value \($0)" })
            await producer.close()
            #expect(try cluster.values().count == 10_000)
            #expect(cluster.state.withLock { $0.produces.count } < 10)
        }
    }

    @Test func sendWaitsForSpaceInAFullBuffer() async throws {
        try await FakeCluster.with { cluster, client in
            var configuration = ProducerConfiguration.small()
            configuration.bufferBytes = 2000
            let producer = try Producer(client: client, configuration: configuration)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for index in 0..<200 {
                    group.addTask {
                        let value = "\(index) " + String(repeating: "x", count: 200)
                        _ = try await producer.send(ProducerRecord(topic: "t", value: value))
                    }
                }
                try await group.waitForAll()
            }
            await producer.close()
            #expect(try cluster.values().count == 200)
        }
    }

    @Test func abandonedRecordsFailAndNothingHangs() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.state.withLock { $0.produceFaults = [.silence] }
            let producer = try Producer(client: client)
            try await producer.waitUntilReady(for: "t")
            let outcomes = Mutex<[MillraceError?]>([])
            for value in ["a", "b"] {
                let isAccepted = try producer.enqueue(ProducerRecord(topic: "t", value: value)) {
                    result in
                    outcomes.withLock {
                        if case .failure(let error) = result { $0.append(error) }
                    }
                }
                #expect(isAccepted)
            }
            await producer.closeImmediately()
            await producer.flush()
            #expect(
                outcomes.withLock { $0.map { $0?.code } } == ["CLIENT_CLOSED", "CLIENT_CLOSED"])
            #expect(throws: MillraceError.self) {
                try producer.enqueue(ProducerRecord(topic: "t", value: "c"))
            }
        }
    }
}

extension ProducerConfiguration {
    /// A configuration with small batches, so that little data needs many requests.
    static func small() -> ProducerConfiguration {
        var configuration = ProducerConfiguration()
        configuration.batchBytes = 500
        configuration.maxRequestBytes = 100_000
        return configuration
    }
}

extension Producer {
    /// Enqueues every value, waiting for buffer space if necessary.
    func sendAll(_ values: [String], to topic: String = "t") async throws {
        for value in values {
            while try !enqueue(ProducerRecord(topic: topic, value: value)) {
                try await waitUntilReady(for: topic)
            }
        }
    }
}
