import Essentials
import NIOCore
import Records
import Synchronization
import Testing

@testable internal import Millrace

/// Leaders that have been replaced, or may have been, without knowing it.
@Suite(.timeLimit(.minutes(1))) struct StaleLeaderTests {
    @Test func readingToTheEndUsesTheNewestLeadersEndOffset() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, (0..<100).map { "\($0)" })
            cluster.isolate(1)
            cluster.moveLeader(to: 2)
            try await ConsumerTests.fill(client, (100..<200).map { "\($0)" })
            for _ in 0..<20 {
                // A new client may contact the isolated broker first.
                let other = MillraceClient(configuration: client.core.configuration)
                let (values, isConfirmed) = try await Self.readToEnd(other)
                #expect(values == (0..<200).map { "\($0)" })
                #expect(isConfirmed)
                let topic = try await Admin(client: other).describeTopic("t")
                #expect(topic.partitions.map(\.leader) == [2])
                await other.close()
            }
        }
    }

    @Test func aNewTopicIsDescribedAlthoughSomeBrokersDoNotKnowItYet() async throws {
        try await FakeCluster.with { cluster, client in
            let admin = Admin(client: client)
            _ = try await admin.describeTopic("t")
            cluster.state.withLock { $0.laggingResponses = 3 }
            #expect(try await admin.describeTopic("t").partitions.count == 1)
        }
    }

    @Test func theEndOffsetWaitsForAPendingElection() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            cluster.isolate(1)
            async let read = Self.readToEnd(client)
            try await Task.sleep(for: .milliseconds(300))
            cluster.state.withLock { state in
                state.partitions[0].move(to: 3)
                // Another producer has written to the new leader in the meantime.
                var batch = state.partitions[0].batches[0]
                RecordBatches.setProducerState(
                    &batch, producerID: -1, producerEpoch: -1, baseSequence: -1)
                if let headers = try? RecordBatches.headers(of: batch) {
                    _ = try? state.partitions[0].append(batch, headers)
                }
            }
            let (values, isConfirmed) = try await read
            #expect(values == ["a", "a"])
            #expect(isConfirmed)
        }
    }

    @Test func withoutAControllerTheEndOffsetIsValidIfAllBrokersAgree() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a", "b"])
            cluster.state.withLock { $0.hasController = false }
            let (values, isConfirmed) = try await Self.readToEnd(client)
            #expect(values == ["a", "b"])
            #expect(!isConfirmed)
        }
    }

    @Test func anEndOffsetThatMayBeStaleFailsAfterATimeout() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a", "b"])
            cluster.isolate(1)
            await cluster.kill(2)
            await cluster.kill(3)
            let error = await #expect(throws: MillraceError.self) {
                try await Self.readToEnd(client, timeout: .milliseconds(500))
            }
            #expect(error?.code == "LEADER_NOT_AVAILABLE")
            #expect(error?.message.contains("may have newer records on another broker") == true)
        }
    }

    @Test func aReaderThatIsAtTheEndMovesToTheNewLeader() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            let consumer = try Consumer(
                client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)])
            var iterator = consumer.makeAsyncIterator()
            #expect(try await iterator.next()?.values() == ["a"])
            cluster.isolate(1)
            cluster.moveLeader(to: 2)
            let other = MillraceClient(configuration: client.core.configuration)
            try await ConsumerTests.fill(other, ["b"])
            #expect(try await iterator.next()?.values() == ["b"])
            await other.close()
        }
    }

    // MARK: Leader failures

    @Test func leaderLookupsAreFrequentAtFirstAndThenBackOff() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            await cluster.kill(1)
            let start = ContinuousClock.now
            let requested = cluster.state.withLock { $0.metadataRequests }
            async let filled: Void = ConsumerTests.fill(client, ["b"])
            try await Task.sleep(for: .seconds(2))
            let count = cluster.state.withLock { $0.metadataRequests } - requested
            // Seventeen in a burst, then five per second.
            #expect(count < Self.mostAttempts(since: start))
            cluster.moveLeader(to: 2)
            try await filled
            #expect(try cluster.values() == ["a", "b"])
        }
    }

    @Test func oneLookupServesAllPartitions() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            let requested = cluster.state.withLock { $0.metadataRequests }
            let core = client.core
            await core.run {
                let leader = core.metadata.leader(of: 0, in: "t")?.address
                for _ in 0..<200 { core.discoverNewLeaders(of: leader) }
            }
            while cluster.state.withLock({ $0.metadataRequests }) < requested + 2 {
                try await Task.sleep(for: .milliseconds(10))
            }
            try await Task.sleep(for: .milliseconds(500))
            let count = cluster.state.withLock { $0.metadataRequests } - requested
            // Seventeen, unless there was not enough time for all.
            #expect(count < 40)
        }
    }

    // MARK: Leader hints

    @Test func aRejectedClientFollowsTheLeaderHint() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            let consumer = try Consumer(
                client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)])
            var iterator = consumer.makeAsyncIterator()
            #expect(try await iterator.next()?.values() == ["a"])
            cluster.nameLeaders()
            // Only the error response names the new leader.
            cluster.state.withLock { $0.described = $0.partitions }
            cluster.moveLeader(to: 2)
            try await ConsumerTests.fill(client, ["b"])
            #expect(try await iterator.next()?.values() == ["b"])
            #expect(try cluster.values() == ["a", "b"])
        }
    }

    @Test func circularLeaderHintsCauseNoBusyLoop() async throws {
        try await FakeCluster.with(brokers: 2) { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            let start = ContinuousClock.now
            // Brokers 1 and 2 both reject requests and name each other, in the same epoch.
            cluster.nameLeaders()
            let ports = try #require(cluster.state.withLock { $0.namedLeader })
            cluster.state.withLock { state in
                state.partitions[0].move(to: nil)
                state.namedLeader = { partition in
                    var other = partition
                    other.leader = Bool.random() ? 1 : 2
                    return ports(other)
                }
            }
            async let filled: Void = ConsumerTests.fill(client, ["b"])
            try await Task.sleep(for: .milliseconds(300))
            let produces = cluster.state.withLock { $0.produces.count }
            #expect(produces < Self.mostAttempts(since: start))
            cluster.moveLeader(to: 1)
            try await filled
            #expect(try cluster.values() == ["a", "b"])
        }
    }

    // MARK: Metadata refresh

    private static let brokers = (1...5).map { BrokerAddress(host: "b", port: $0) }

    @Test func aRefreshQueriesMoreBrokersUntilOneResponseIsConfirmed() {
        var round = MetadataRefresh()
        let brokers = Self.brokers
        var requested = [round.next(of: brokers)]
        #expect(!round.isComplete)
        requested.append(round.next(of: brokers))
        round.recordResponse(brokers[0], isConfirmed: false)
        requested.append(round.next(of: brokers))
        round.recordFailure()
        requested.append(round.next(of: brokers))
        round.recordResponse(brokers[2], isConfirmed: true)
        requested.append(round.next(of: brokers))
        #expect(requested == [[brokers[0]], [], [brokers[1]], [brokers[2], brokers[3]], []])
        #expect(round.isComplete)
        #expect(round.endOffsetDecision(among: brokers) == .undecided(unreachable: []))
    }

    @Test func withoutAControllerAllBrokersMustAgree() {
        var round = MetadataRefresh()
        let brokers = Array(Self.brokers[..<2])
        #expect(round.endOffsetDecision(among: []) == .undecided(unreachable: []))
        _ = round.next(of: brokers)
        round.recordResponse(brokers[0], isConfirmed: false)
        #expect(round.endOffsetDecision(among: brokers) == .undecided(unreachable: [brokers[1]]))
        _ = round.next(of: brokers)
        round.recordResponse(brokers[1], isConfirmed: false)
        #expect(round.endOffsetDecision(among: brokers) == .agreed)
    }

    @Test func idleConsumersRefreshEveryMinuteAndIsolatedOnesEveryFewSeconds() {
        for (suspicion, expected) in [(LeaderSuspicion.idle, 60...76), (.unreachable, 880...1150)] {
            var watch = StaleLeaderDetector()
            let count = (0..<7200).count { step in
                let now = NIODeadline.uptimeNanoseconds(0) + .milliseconds(500 * Int64(step))
                return watch.shouldRefresh(because: suspicion, now: now)
            }
            #expect(expected.contains(count))
        }
        var watch = StaleLeaderDetector()
        let refreshesWithoutSuspicion = watch.shouldRefresh(because: nil, now: .now())
        #expect(!refreshesWithoutSuspicion)
    }

    @Test func livenessProbesBackOffWhileIdle() {
        #expect(KeepAlivePolicy.interval(afterIdle: .milliseconds(100)) == nil)
        var requested: [TimeAmount] = []
        // Check every half second for an hour.
        for step in 0..<7200 {
            let quiet = TimeAmount.milliseconds(500 * Int64(step))
            guard let interval = KeepAlivePolicy.interval(afterIdle: quiet) else { continue }
            if requested.last.map({ $0 + interval <= quiet }) ?? true { requested.append(quiet) }
        }
        #expect(requested.first == .milliseconds(500))
        #expect(requested.count { $0 <= .seconds(20) } > 10)
        #expect(requested.count < 3600 / 8 + 20)
        let pauses = zip(requested, requested.dropFirst()).map { $1 - $0 }
        #expect(pauses == pauses.sorted() && pauses.last == .seconds(8))
    }

    // MARK: Helpers

    /// Allows a burst of forty plus ten per elapsed second, because a sleep may take much longer than requested.
    private static func mostAttempts(since start: ContinuousClock.Instant) -> Int {
        let elapsed: Duration = ContinuousClock.now - start
        return 40 + Int(elapsed / Duration.milliseconds(100))
    }

    private static func readToEnd(
        _ client: MillraceClient, timeout: Duration = .seconds(60)
    ) async throws -> (values: [String], isConfirmed: Bool) {
        var configuration = ConsumerConfiguration()
        configuration.stopsAtEnd = true
        configuration.endTimeout = timeout
        let consumer = try Consumer(
            client: client, partitions: [ConsumerAssignment(topic: "t", partition: 0)],
            configuration: configuration)
        var values: [String] = []
        for try await records in consumer { values += try records.values() }
        return (values, consumer.isEndConfirmed)
    }
}
