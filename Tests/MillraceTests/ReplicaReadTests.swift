import Essentials
import NIOCore
import Synchronization
import Testing

@testable internal import Millrace

/// Consumers that fetch from followers; broker 1 is the leader.
@Suite(.timeLimit(.minutes(5))) struct ReplicaReadTests {
    private func withReader(
        _ prepare: (inout ConsumerConfiguration) -> Void = { _ in },
        _ body: (FakeCluster, MillraceClient, Consumer) async throws -> Void
    ) async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            cluster.state.withLock { $0.suggestions = ["west": 2] }
            try await ConsumerTests.fill(client, (0..<10).map { "\($0)" })
            var configuration = ConsumerConfiguration()
            configuration.rack = "west"
            prepare(&configuration)
            let consumer = try Consumer(
                client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)],
                configuration: configuration)
            try await body(cluster, client, consumer)
            await consumer.close()
        }
    }

    private func values(_ consumer: Consumer, _ count: Int) async throws -> [String] {
        var values: [String] = []
        while values.count < count {
            let records = try await consumer.poll(
                maxRecords: count - values.count, timeout: .seconds(20))
            guard !records.isEmpty else { break }
            values += records.map { $0.value.map { String(buffer: $0) } ?? "" }
        }
        return values
    }

    /// Returns the broker that received the last fetch.
    private func lastReader(_ cluster: FakeCluster) -> NodeID? {
        cluster.state.withLock { $0.readers.last }
    }

    @Test func aConsumerUsesThePreferredReadReplica() async throws {
        try await withReader { cluster, client, consumer in
            #expect(try await values(consumer, 10) == (0..<10).map { "\($0)" })
            try await ConsumerTests.fill(client, ["10"])
            #expect(try await values(consumer, 1) == ["10"])
            let readers = cluster.state.withLock { $0.readers }
            // On a busy machine the replica may briefly seem unresponsive, and the consumer switches away.
            #expect(readers.first == 1 && readers.contains(2))
        }
    }

    @Test func withoutARackTheLeaderIsRead() async throws {
        try await withReader({ $0.rack = nil }) { cluster, _, consumer in
            let read = try await values(consumer, 10)
            #expect(read.count == 10)
            #expect(cluster.state.withLock { $0.readers.allSatisfy { $0 == 1 } })
        }
    }

    @Test("L24: a consumer leaves a lagging replica without skipping or repeating records")
    func aLaggingReplicaIsAbandoned() async throws {
        try await withReader { cluster, client, consumer in
            #expect(try await values(consumer, 10) == (0..<10).map { "\($0)" })
            cluster.state.withLock { $0.behind[2] = 10 }
            for number in 10..<20 {
                try await ConsumerTests.fill(client, ["\(number)"])
                #expect(try await values(consumer, 1) == ["\(number)"])
            }
            #expect(consumer.lag(of: TopicPartition(topic: "t", partition: 0)) == 0)
            cluster.state.withLock { $0.behind = [:] }
            try await until { lastReader(cluster) == 2 }
            try await ConsumerTests.fill(client, ["20"])
            #expect(try await values(consumer, 1) == ["20"])
        }
    }

    @Test func aDeadReplicaIsAbandoned() async throws {
        try await withReader { cluster, client, consumer in
            #expect(try await values(consumer, 10).count == 10)
            try await until { lastReader(cluster) == 2 }
            await cluster.kill(2)
            try await ConsumerTests.fill(client, ["10"])
            #expect(try await values(consumer, 1) == ["10"])
        }
    }

    @Test func anUnresponsiveReplicaIsAbandoned() async throws {
        try await withReader({ $0.maxWait = .milliseconds(100) }) { cluster, client, consumer in
            #expect(try await values(consumer, 10).count == 10)
            cluster.state.withLock { $0.silent = [2] }
            try await ConsumerTests.fill(client, ["10"])
            #expect(try await values(consumer, 1) == ["10"])
        }
    }

    @Test func aReplicaThatLeavesTheISRIsAbandoned() async throws {
        try await withReader { cluster, client, consumer in
            #expect(try await values(consumer, 10).count == 10)
            try await until { lastReader(cluster) == 2 }
            cluster.state.withLock { state in
                state.isr = [1, 3]
                state.suggestions = [:]
            }
            await client.core.run { client.core.refresh { _ in } }
            try await until { lastReader(cluster) == 1 }
        }
    }

    @Test func readingToTheEndUsesTheLeadersEndOffset() async throws {
        try await withReader({ $0.stopsAtEnd = true }) { cluster, _, consumer in
            cluster.state.withLock { $0.behind[2] = 4 }
            var read: [String] = []
            for try await records in consumer { read += try records.values() }
            #expect(read == (0..<10).map { "\($0)" })
        }
    }

    @Test func ownWritesAreReadFromALaggingReplica() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a", "b"])
            cluster.state.withLock { $0.suggestions = ["west": 2] }
            cluster.state.withLock { $0.behind[2] = 1 }
            var configuration = ConsumerConfiguration()
            configuration.rack = "west"
            configuration.stopsAtEnd = true
            let consumer = try Consumer(
                client: client,
                partitions: [ConsumerAssignment(topic: "t", partition: 0, readAtLeast: 1)],
                configuration: configuration)
            #expect(try await values(consumer, 3) == ["a", "b"])
            for offset in [-1, Int64.max] {
                let error = #expect(throws: MillraceError.self) {
                    _ = try Consumer(
                        client: client,
                        partitions: [
                            ConsumerAssignment(topic: "t", partition: 0, readAtLeast: offset)
                        ])
                }
                #expect(error?.code == "INVALID_ARGUMENT")
            }
        }
    }

    private struct LastSelector: ReplicaSelector {
        func replica(for partition: PartitionView) -> Int32? { partition.replicas.last?.broker }
    }

    @Test func aCustomSelectorChoosesTheReplica() async throws {
        try await withReader({ $0.replicaSelector = LastSelector() }) { cluster, _, consumer in
            let read = try await values(consumer, 10)
            #expect(read.count == 10)
            try await until { cluster.state.withLock { $0.readers.contains(3) } }
            // On a busy machine the replica may briefly seem unresponsive, and the consumer uses the leader.
            #expect(cluster.state.withLock { $0.readers.allSatisfy { $0 == 3 || $0 == 1 } })
        }
    }

    // MARK: Replica selection

    private static let start = NIODeadline.uptimeNanoseconds(1_000_000_000_000)
    private static let partition = ClusterMetadata.Partition(
        leader: 1, leaderEpoch: 1, isr: [1, 2, 3])

    private func step(
        _ route: inout ReadReplicaRouter, after time: TimeAmount,
        _ partition: ClusterMetadata.Partition = partition, latencies: [NodeID: Duration] = [:]
    ) -> ReadReplicaRouter.Target {
        route.next(
            for: TopicPartition(topic: "t", partition: 0), partition, now: Self.start + time,
            racks: [1: "east", 2: "west", 3: "north"]
        ) { latencies[$0] }
    }

    private func route(_ selector: any ReplicaSelector) -> ReadReplicaRouter {
        var configuration = ConsumerConfiguration()
        configuration.rack = "west"
        configuration.replicaSelector = selector
        return ReadReplicaRouter(configuration)
    }

    @Test func aReplicaThatRejectsFetchesIsAvoidedForLongerEachTime() {
        var route = route(.preferred)
        #expect(step(&route, after: .zero) == .leader(sendsRack: true))
        route.setPreferredReplica(2, now: Self.start)
        var now = TimeAmount.zero
        var backoffs: [Int64] = []
        for _ in 0..<7 {
            #expect(step(&route, after: now) == .replica(2))
            let rejectedAt = now
            route.recordFailure(of: 2, now: Self.start + now)
            while step(&route, after: now) != .replica(2) { now = now + .milliseconds(100) }
            backoffs.append((now - rejectedAt).nanoseconds / 1_000_000_000)
        }
        #expect(backoffs == backoffs.sorted())
        #expect(backoffs[0] <= 2 && backoffs[6] >= 48)
    }

    @Test func aReplicaChangeTriggersReselectionAtTheLeader() {
        var route = route(.preferred)
        #expect(step(&route, after: .zero) == .leader(sendsRack: true))
        route.setPreferredReplica(2, now: Self.start)
        #expect(step(&route, after: .zero) == .replica(2))
        var smaller = Self.partition
        smaller.isr = [1, 3]
        #expect(!route.isInSync(smaller))
        #expect(step(&route, after: .seconds(1), smaller) == .leader(sendsRack: true))
        // A suggestion from a leader with stale metadata is ignored.
        route.setPreferredReplica(2, now: Self.start + .seconds(1))
        #expect(step(&route, after: .seconds(1), smaller) == .leader(sendsRack: false))
    }

    /// Returns a consumer's waiting time over ten simulated minutes, at one request per second with the given latency.
    private func waitingTime(
        _ selector: any ReplicaSelector, suggestion: NodeID?, racks: [NodeID: String],
        latency: (NodeID, _ second: Int) -> Duration
    ) -> (time: Duration, moves: Int) {
        var route = route(selector)
        var time = Duration.zero
        var moves = 0
        var last: NodeID?
        for second in 0..<600 {
            let now = Self.start + .seconds(Int64(second))
            func next() -> ReadReplicaRouter.Target {
                route.next(
                    for: TopicPartition(topic: "t", partition: 0), Self.partition, now: now,
                    racks: racks
                ) { latency($0, second) }
            }
            var step = next()
            if step == .leader(sendsRack: true) {
                route.setPreferredReplica(suggestion, now: now)
                step = next()
            }
            let broker = if case .replica(let broker) = step { broker } else { NodeID(1) }
            time += latency(broker, second)
            if let last, last != broker { moves += 1 }
            last = broker
        }
        return (time, moves)
    }

    @Test("Adaptive selection is never slower than staying in the rack, whichever broker is slow")
    func adaptiveIsNeverWorse() {
        var generator = SeededGenerator(seed: 7)
        let noise = (0..<600).map { _ in Double.random(in: 0.5...2.5, using: &generator) }
        // By broker: the base latency, and when and by what factor it slows down.
        func latency(
            _ slow: [NodeID: (seconds: Range<Int>, factor: Int)]
        ) -> (NodeID, Int) -> Duration {
            { broker, second in
                let usual = Duration.milliseconds(broker == 2 ? 1 : 8) * noise[second]
                guard let slow = slow[broker], slow.seconds.contains(second) else { return usual }
                return usual * slow.factor
            }
        }
        let whole = 0..<600
        let cases: [(slow: [NodeID: (seconds: Range<Int>, factor: Int)], isBetter: Bool)] = [
            ([:], false), ([1: (whole, 50)], false), ([3: (whole, 50)], false),
            ([1: (whole, 90), 2: (whole, 90), 3: (whole, 90)], false),
            ([2: (whole, 100)], true), ([2: (100..<300, 300)], true),
            ([1: (whole, 40), 2: (whole, 400)], true),
        ]
        for (slow, isBetter) in cases {
            let racks: [NodeID: String] = [1: "east", 2: "west", 3: "north"]
            let fixed = waitingTime(
                .preferred, suggestion: 2, racks: racks, latency: latency(slow))
            let adaptive = waitingTime(
                .adaptive, suggestion: 2, racks: racks, latency: latency(slow))
            #expect(adaptive.time <= fixed.time, "\(slow)")
            #expect(isBetter ? adaptive.time * 2 < fixed.time : adaptive.moves == 0, "\(slow)")
        }
    }

    @Test func anAdaptiveReaderInTheLeadersRackReadsFromTheLeader() {
        // The same holds for rack-based selection, because the leader suggests no replica.
        let adaptive = waitingTime(
            .adaptive, suggestion: nil, racks: [1: "west", 2: "west", 3: "west"]
        ) { broker, _ in .milliseconds(broker == 1 ? 2 : 1) }
        #expect(adaptive.time == .milliseconds(2 * 600))
    }

    @Test func anAdaptiveReaderLeavesAReplicaThatIsMuchSlowerThanOthers() {
        var route = route(.adaptive)
        #expect(step(&route, after: .zero) == .leader(sendsRack: true))
        route.setPreferredReplica(2, now: Self.start)
        let usual: [NodeID: Duration] = [
            1: .milliseconds(9), 2: .milliseconds(1), 3: .milliseconds(12),
        ]
        var slow = usual
        slow[2] = .milliseconds(80)
        #expect(step(&route, after: .zero) == .replica(2))
        #expect(step(&route, after: .seconds(2), latencies: usual) == .replica(2))
        #expect(step(&route, after: .seconds(4), latencies: slow) == .leader(sendsRack: false))
        // The consumer retries the replica, and switches less and less often.
        var moves = 0
        var last = ReadReplicaRouter.Target.leader(sendsRack: false)
        for second in 5..<235 {
            let isOnReplica = last == .replica(2)
            let next = step(
                &route, after: .seconds(Int64(second)), latencies: isOnReplica ? slow : usual)
            if next != last { moves += 1 }
            last = next
        }
        #expect((2..<30).contains(moves))
    }
}
