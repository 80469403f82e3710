import Essentials
import NIOCore
import Synchronization
import Testing

@testable internal import Millrace

@Suite(.timeLimit(.minutes(1))) struct GroupConsumerTests {
    // MARK: Reading and committing

    @Test func theNextMemberResumesWhereTheLastOneStopped() async throws {
        try await FakeCluster.with(partitions: 3) { cluster, client in
            var sent: Set<String> = []
            for round in 0..<3 {
                let values = (0..<100).map { "\(round)-\($0)" }
                try await ConsumerTests.fill(client, values)
                sent.formUnion(values)
                let consumer = try Consumer(
                    client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
                let read = try await consumer.read(100)
                #expect(Set(read) == Set(values))
                await consumer.close()
                #expect(cluster.groups.members(of: "g").isEmpty)
            }
            let ends = cluster.state.withLock { $0.partitions.map(\.end.rawValue) }
            let committed = cluster.groups.offsets(of: "g")
            #expect((0..<3).map { committed[$0] ?? 0 } == ends)
        }
    }

    @Test func unfinishedRecordsAreNotCommittedAndAreRedelivered() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            try await ConsumerTests.fill(client, ["b"])
            try await ConsumerTests.fill(client, ["c"])
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .oneBatchAtATime())
            var read: [String] = []
            for try await records in consumer {
                read += try records.values()
                if read.count == 2 { break }
            }
            #expect(read == ["a", "b"])
            for try await records in consumer {
                read += try records.values()
                // The current record is unfinished; earlier ones are finished because the loop requested the next.
                await consumer.commitProcessed()
                #expect(cluster.groups.offsets(of: "g") == [0: Int64(read.count - 2)])
                if read.count == 4 { break }
            }
            #expect(read == ["a", "b", "b", "c"])
            await consumer.close()
            #expect(cluster.groups.offsets(of: "g") == [0: 2])
        }
    }

    @Test func manualCommitsCoverConsumedOrGivenOffsets() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, (0..<10).map { "\($0)" })
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.autoCommitInterval = nil
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            let partition = NamedPartition(topic: "t", partition: 0)
            let records = try await consumer.poll(maxRecords: 4, timeout: .seconds(60))
            #expect(records.map(\.offset) == [0, 1, 2, 3])
            #expect(consumer.position(of: partition) == 4)
            #expect(consumer.lag(of: partition) == 6)
            #expect(cluster.groups.offsets(of: "g").isEmpty)

            var offset = records[1].commitOffset
            offset.metadata = "two"
            try await consumer.commit([offset])
            #expect(try await consumer.committed([partition])[partition]?.metadata == "two")
            try await consumer.commit()
            #expect(cluster.groups.offsets(of: "g") == [0: 4])

            #expect(try await consumer.poll(maxRecords: 6, timeout: .seconds(60)).count == 6)
            await consumer.close()
            #expect(cluster.groups.offsets(of: "g") == [0: 4])
        }
    }

    @Test func anAsyncCommitCallsBackOnceAccepted() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, (0..<10).map { "\($0)" })
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.autoCommitInterval = nil
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            let records = try await consumer.poll(maxRecords: 4, timeout: .seconds(60))
            try #require(records.count == 4)
            let outcomes = ReadValues()
            let recordResult: @Sendable (Result<Void, MillraceError>) -> Void = { result in
                switch result {
                case .success: outcomes.add(["taken"])
                case .failure(let error): outcomes.add(["\(error)"])
                }
            }
            try consumer.commitAsync([records[1].commitOffset], completion: recordResult)
            try await until { outcomes.all.count >= 1 }
            #expect(cluster.groups.offsets(of: "g") == [0: 2])
            try consumer.commitAsync(completion: recordResult)
            try await until { outcomes.all.count >= 2 }
            #expect(cluster.groups.offsets(of: "g") == [0: 4])
            await consumer.close()
            #expect(outcomes.all == ["taken", "taken"])
        }
    }

    @Test func commitsAreRetriedUntilTheCoordinatorAcceptsThem() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a", "b"])
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.autoCommitInterval = nil
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            #expect(try await consumer.read(2) == ["a", "b"])
            cluster.groups.rejectCommits([
                .coordinatorLoadInProgress, .staleMemberEpoch, .notCoordinator, .unknownServerError,
            ])
            // The last error is not retriable.
            await #expect(throws: MillraceError.self) { try await consumer.commit() }
            try await consumer.commit()
            #expect(cluster.groups.offsets(of: "g") == [0: 2])
            await consumer.close()
        }
    }

    @Test func aRejectedOrLateCommitLosesNoPartitions() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.groups.state.withLock { $0.treatsDisconnectAsExit = true }
            try await ConsumerTests.fill(client, ["a", "b"])
            let changes = PartitionChanges()
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .reporting(changes))
            #expect(try await consumer.read(1) == ["a"])
            cluster.groups.rejectCommits([.coordinatorNotAvailable, .coordinatorLoadInProgress])
            try await consumer.commit()
            #expect(cluster.groups.state.withLock { $0.joins } == 1)

            // A new member epoch lets the coordinator distinguish the late request from later ones.
            cluster.groups.rejectCommits([.requestTimedOut])
            #expect(try await consumer.read(1) == ["b"])
            try await consumer.commit()
            #expect(cluster.groups.state.withLock { $0.joins } == 2)
            #expect(cluster.groups.offsets(of: "g") == [0: 2])
            #expect(changes.all.count == 1)
            await consumer.close()
        }
    }

    @Test func anAutoCommitNeverRewindsAManualCommit() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, (0..<10).map { "\($0)" })
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            for try await _ in consumer { break }
            // The loop did not request more, so its records count as unfinished.
            try await consumer.commit([GroupOffset(topic: "t", partition: 0, offset: 4)])
            await consumer.close()
            #expect(cluster.groups.offsets(of: "g") == [0: 4])
        }
    }

    @Test func anErrorComesAfterTheRecordsBeforeIt() async throws {
        try await FakeCluster.with { _, client in
            try await ConsumerTests.fill(client, ["a"])
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            async let records = consumer.poll(maxRecords: 2, timeout: .seconds(60))
            try await until {
                consumer.position(of: NamedPartition(topic: "t", partition: 0)) == 1
            }
            consumer.buffer.end(with: .invalidArgument("no more"))
            #expect(try await records.map(\.offset) == [0])
            await #expect(throws: MillraceError.self) { _ = try await consumer.read(1) }
            await consumer.close()
        }
    }

    @Test func aGapIsReportedWithBothOffsets() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            let first = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            #expect(try await first.read(1) == ["a"])
            await first.close()
            for value in ["b", "c", "d"] { try await ConsumerTests.fill(client, [value]) }
            cluster.state.withLock { $0.partitions[0].start = 3 }

            let reportedGaps = Mutex<[OffsetGap]>([])
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.onGap = { gap in reportedGaps.withLock { $0.append(gap) } }
            let second = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            var iterator = second.makeAsyncIterator()
            let gap = try await iterator.next()
            #expect(try gap?.values() == [])
            #expect(gap?.gap == OffsetGap(topic: "t", partition: 0, start: 1, end: 3))
            #expect(reportedGaps.withLock { $0 } == [gap?.gap])
            let records = try await iterator.next()
            #expect(try records?.values() == ["d"])
            #expect(records?.gap == nil)
            await second.close()
        }
    }

    @Test("G9: a member commits its position after a gap, even before it reads a record")
    func recordsAfterAGapAreReadByTheNextOwner() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            func join(_ reset: OffsetReset) throws -> Consumer {
                var configuration = ConsumerConfiguration.longTimeouts
                configuration.autoOffsetReset = reset
                return try Consumer(
                    client: client, group: "g", topics: ["t"], configuration: configuration)
            }
            let first = try join(.earliest)
            #expect(try await first.read(1) == ["a"])
            await first.close()
            for value in ["b", "c"] { try await ConsumerTests.fill(client, [value]) }
            cluster.state.withLock { $0.partitions[0].start = 3 }

            let second = try join(.latest)
            var iterator = second.makeAsyncIterator()
            #expect(try await iterator.next()?.gap?.end == 3)
            try await second.commit()
            await second.close()
            #expect(cluster.groups.offsets(of: "g")[0] == 3)

            try await ConsumerTests.fill(client, ["d"])
            let third = try join(.latest)
            #expect(try await third.read(1) == ["d"])
            await third.close()
        }
    }

    @Test func aMemberThatStopsAtTheEndReadsAndCommitsEverythingFirst() async throws {
        try await FakeCluster.with(partitions: 6) { cluster, client in
            let values = (0..<50).map { "\($0)" }
            try await fill(client, partitions: 6, values)
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.stopsAtEnd = true
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            var read: [Int32: [String]] = [:]
            for try await records in consumer {
                // Everything has been fetched long before it is read.
                try await until { consumer.buffer.isEnded }
                read[records.partition, default: []] += try records.values()
            }
            #expect((0..<6).allSatisfy { read[$0] == values })
            #expect(cluster.groups.members(of: "g").isEmpty)
            #expect((0..<6).allSatisfy { cluster.groups.offsets(of: "g")[$0] == 50 })
        }
    }

    @Test func recordsAwaitingTheCoordinatorAreDeliveredBeforeTheEnd() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.stopsAtEnd = true
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            try await until { consumer.buffer.isEnded }
            consumer.buffer.setLease(until: .distantPast)
            #expect(try await consumer.poll(maxRecords: 1, timeout: .zero).isEmpty)
            consumer.buffer.setLease(until: .distantFuture)
            #expect(try await consumer.poll(maxRecords: 1, timeout: .seconds(60)).count == 1)
            #expect(try await consumer.poll(maxRecords: 1, timeout: .seconds(60)).isEmpty)
            #expect(cluster.groups.offsets(of: "g") == [0: 1])
            #expect(cluster.groups.members(of: "g").isEmpty)
        }
    }

    @Test func aFailedMemberLeavesOnceTheApplicationHasFinished() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.autoOffsetReset = .fail
            configuration.onRebalance = { consumer, change in
                guard case .assigned(let partitions) = change else { return }
                for partition in partitions { try? await consumer.seek(partition, to: .earliest) }
            }
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            #expect(try await consumer.poll(maxRecords: 1, timeout: .seconds(60)).count == 1)
            cluster.state.withLock { $0.partitions[0].start = 5 }
            try await until { consumer.buffer.isEnded }
            await #expect(throws: MillraceError.self) {
                _ = try await consumer.poll(maxRecords: 1, timeout: .seconds(60))
            }
            await consumer.close()
            #expect(cluster.groups.offsets(of: "g") == [0: 1])
            #expect(cluster.groups.members(of: "g").isEmpty)
        }
    }

    @Test func aGroupWithoutOffsetsFailsIfSoConfigured() async throws {
        try await FakeCluster.with { cluster, client in
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.autoOffsetReset = .fail
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            await #expect(throws: MillraceError.self) { _ = try await consumer.read(1) }
            try await until { cluster.groups.members(of: "g").isEmpty }
        }
    }

    // MARK: Rebalancing

    @Test func aPartitionMovesOnlyAfterTheApplicationHasFinished() async throws {
        try await FakeCluster.with(partitions: 2) { cluster, client in
            try await fill(client, partitions: 2, ["a", "b"])
            let first = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            // The application is processing records of both partitions.
            let polled = try await first.poll(maxRecords: 4, timeout: .seconds(60))
            #expect(polled.map(\.partition).sorted() == [0, 0, 1, 1])

            let second = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            try await until { cluster.groups.targets(of: "g").map(\.count) == [1, 1] }
            try await fill(client, partitions: 2, ["c"])
            #expect(cluster.groups.members(of: "g").values.contains([]))

            async let toFirst = first.poll(maxRecords: 1, timeout: .seconds(60))
            async let toSecond = second.poll(maxRecords: 1, timeout: .seconds(60))
            let read = try await toFirst + toSecond
            #expect(read.map(\.partition).sorted() == [0, 1])
            #expect(read.map(\.offset) == [2, 2])
            try await first.commit()
            try await second.commit()
            await first.close()
            await second.close()
            #expect(cluster.groups.offsets(of: "g") == [0: 3, 1: 3])
        }
    }

    @Test func aRevokedPartitionCanBeCommittedManuallyFirst() async throws {
        try await FakeCluster.with(partitions: 2) { cluster, client in
            try await fill(client, partitions: 2, ["a", "b"])
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.autoCommitInterval = nil
            let first = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            #expect(try await first.poll(maxRecords: 4, timeout: .seconds(60)).count == 4)
            let second = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            // One of the first two fetchers has stopped, because its partition is being revoked.
            try await until {
                first.buffer.withProgress { progress in
                    (1...2).contains { !progress.isDeliverable($0) }
                }
            }
            // The worst order: the event loop sees the application finish while the commit is still queued.
            let loop = first.core.eventLoop
            let committed = loop.makePromise(of: Void.self)
            try await loop.submit {
                try first.commitAsync { committed.completeWith($0.mapError { $0 as any Error }) }
                first.membership?.processingAdvanced()
            }.get()
            try await committed.futureResult.get()
            #expect(cluster.groups.offsets(of: "g") == [0: 2, 1: 2])
            try await until {
                cluster.groups.members(of: "g").values.map(\.count) == [1, 1]
            }
            await first.close()
            await second.close()
        }
    }

    @Test func recordsOfALostPartitionAreNotCommitted() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            cluster.groups.state.withLock { state in
                state.broker = 3
                state.treatsDisconnectAsExit = true
            }
            for value in ["a", "b", "c"] { try await ConsumerTests.fill(client, [value]) }
            let changes = PartitionChanges()
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .reporting(changes))
            let read = try await consumer.poll(maxRecords: 2, timeout: .seconds(60))
            try await consumer.commit()
            #expect(try await consumer.poll(maxRecords: 1, timeout: .seconds(60)).count == 1)
            await cluster.kill(3)
            try await cluster.start(3)
            try await until {
                changes.all.count == 3
                    && consumer.position(of: NamedPartition(topic: "t", partition: 0)) == 2
            }
            let old = await #expect(throws: MillraceError.self) {
                try await consumer.commit([read[0].commitOffset])
            }
            #expect(old?.code == .staleMemberEpoch)
            // The third record was not committed, so it is redelivered.
            let lost = await #expect(throws: MillraceError.self) { try await consumer.commit() }
            #expect(lost?.code == .staleMemberEpoch)
            #expect(cluster.groups.offsets(of: "g") == [0: 2])
            #expect(try await consumer.read(1) == ["c"])
            try await consumer.commit()
            #expect(cluster.groups.offsets(of: "g") == [0: 3])
            await consumer.close()
        }
    }

    @Test func exceedingMaxPollIntervalLeavesTheGroupUntilTheNextPoll() async throws {
        try await FakeCluster.with { cluster, client in
            cluster.groups.state.withLock { $0.treatsDisconnectAsExit = true }
            try await ConsumerTests.fill(client, ["a"])
            let changes = PartitionChanges()
            var configuration = ConsumerConfiguration.reporting(changes)
            configuration.autoCommitInterval = nil
            configuration.maxPollInterval = .milliseconds(200)
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            let records = try await consumer.poll(maxRecords: 1, timeout: .seconds(60))
            #expect(records.map(\.offset) == [0])
            // The application does not poll until the member has left.
            try await until { cluster.groups.members(of: "g").isEmpty }

            // The record was not committed, so it is redelivered.
            #expect(try await consumer.read(1) == ["a"])
            let all = [NamedPartition(topic: "t", partition: 0)]
            let expected: [RebalanceEvent] = [.assigned(all), .lost(all), .assigned(all)]
            #expect(Array(changes.all.prefix(3)) == expected)
            await consumer.close()
        }
    }

    @Test func joiningAndLeavingMembersReadEveryRecordOnce() async throws {
        try await FakeCluster.with(partitions: 8) { cluster, client in
            let read = ReadValues()
            let members = try (0..<4).map { _ in
                try Consumer(
                    client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
            }
            let loops = members.map { member in
                Task {
                    for try await records in member {
                        let values = try records.values()
                        await Task.yield()
                        read.add(values)
                    }
                }
            }
            var sent: [String] = []
            for (round, member) in members.enumerated() {
                let values = (0..<200).map { "\(round)-\($0)" }
                try await ConsumerTests.fill(client, values)
                sent += values
                if round < 3 { await member.close() }
            }
            try await until { read.all.count >= sent.count }
            await members[3].close()
            for loop in loops { try await loop.value }
            #expect(read.all.sorted() == sent.sorted())
        }
    }

    @Test func membersThatJoinTogetherShareAllPartitions() async throws {
        try await FakeCluster.with(partitions: 6) { cluster, client in
            for round in 0..<10 {
                let members = try (0..<3).map { _ in
                    try Consumer(
                        client: client, group: "g\(round)", topics: ["t"],
                        configuration: .longTimeouts)
                }
                try await until {
                    let assigned = cluster.groups.members(of: "g\(round)").values
                    return assigned.map(\.count) == [2, 2, 2]
                }
                for member in members { await member.close() }
            }
        }
    }

    @Test func theApplicationIsNotifiedOfAssignmentsAndMaySeek() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a", "b", "c"])
            let changes = PartitionChanges()
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.autoCommitInterval = nil
            configuration.onRebalance = { consumer, change in
                changes.add(change)
                switch change {
                case .assigned(let partitions):
                    for partition in partitions {
                        try? await consumer.seek(partition, to: .offset(1))
                    }
                case .revoked:
                    try? await consumer.commit()
                case .lost:
                    break
                }
            }
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            #expect(try await consumer.read(2) == ["b", "c"])
            await consumer.close()
            let partition = NamedPartition(topic: "t", partition: 0)
            #expect(changes.all == [.assigned([partition]), .revoked([partition])])
            #expect(cluster.groups.offsets(of: "g") == [0: 3])
        }
    }

    @Test func aConsumerThatIsDroppedLeaves() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            let leftBehind = WeakReferences()
            do {
                let consumer = try Consumer(
                    client: client, group: "g", topics: ["t"], configuration: .longTimeouts)
                leftBehind.add(consumer)
                leftBehind.add(consumer.buffer)
                if let membership = consumer.membership { leftBehind.add(membership) }
                #expect(try await consumer.read(1) == ["a"])
            }
            try await until { cluster.groups.members(of: "g").isEmpty && leftBehind.areGone }
            #expect(cluster.groups.offsets(of: "g") == [0: 1])
        }
    }

    @Test func aCustomAssignorAssignsThePartitions() async throws {
        try await FakeCluster.with(partitions: 4) { cluster, client in
            var configuration = ConsumerConfiguration.longTimeouts
            configuration.assignor = .custom("all-to-one") { members, partitions in
                members.map(\.id).max().map { [$0: partitions] } ?? [:]
            }
            let members = try (0..<3).map { _ in
                try Consumer(
                    client: client, group: "g", topics: ["t"], configuration: configuration)
            }
            try await until {
                let assigned = cluster.groups.members(of: "g")
                return assigned.count == 3
                    && assigned.max { $0.key < $1.key }?.value == [0, 1, 2, 3]
            }
            for member in members { await member.close() }
        }
    }

    @Test func aPatternFindsTopicsAndASubscriptionCanChange() async throws {
        try await FakeCluster.with { cluster, client in
            try await ConsumerTests.fill(client, ["a"])
            let consumer = try Consumer(
                client: client, group: "g", topicPattern: "[s-u]", configuration: .longTimeouts)
            #expect(try await consumer.read(1) == ["a"])
            try consumer.subscribe(to: ["another"])
            try await until { consumer.assignment.isEmpty }
            #expect(cluster.groups.offsets(of: "g") == [0: 1])
            await consumer.close()
        }
    }

    @Test func aPausedPartitionWaitsAndIsNotFetched() async throws {
        try await FakeCluster.with(partitions: 2) { cluster, client in
            let paused = NamedPartition(topic: "t", partition: 0)
            var configuration = ConsumerConfiguration.longTimeouts
            // Nothing has been fetched yet when the member receives its assignment.
            configuration.onRebalance = { consumer, change in
                if case .assigned = change { consumer.pause([paused]) }
            }
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: configuration)
            try await fill(client, partitions: 2, ["a"])
            #expect(
                try await consumer.poll(maxRecords: 1, timeout: .seconds(60)).map(\.partition)
                    == [1])
            #expect(cluster.state.withLock { $0.fetches.allSatisfy { $0.partition == 1 } })
            consumer.resume([paused])
            #expect(
                try await consumer.poll(maxRecords: 1, timeout: .seconds(60)).map(\.partition)
                    == [0])
            await consumer.close()
        }
    }

    // MARK: Coordinator failures

    @Test func aCoordinatorThatMovesIsFollowed() async throws {
        try await FakeCluster.with { cluster, client in
            let changes = PartitionChanges()
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .reporting(changes))
            for round in 0..<6 {
                try await ConsumerTests.fill(client, ["\(round)"])
                #expect(try await consumer.read(1) == ["\(round)"])
                cluster.groups.move(to: round.isMultiple(of: 2) ? 2 : 1)
                try await consumer.commit()
                #expect(cluster.groups.offsets(of: "g") == [0: Int64(round + 1)])
            }
            #expect(changes.all.count == 1)
            await consumer.close()
        }
    }

    @Test func aMemberRejoinsAfterLosingItsConnection() async throws {
        try await FakeCluster.with(brokers: 3) { cluster, client in
            cluster.groups.state.withLock { $0.broker = 3 }
            let changes = PartitionChanges()
            let consumer = try Consumer(
                client: client, group: "g", topics: ["t"], configuration: .reporting(changes))
            let partition = NamedPartition(topic: "t", partition: 0)
            for (round, isGone) in [false, true].enumerated() {
                try await ConsumerTests.fill(client, ["\(round)"])
                #expect(try await consumer.read(1) == ["\(round)"])
                try await consumer.commit()
                cluster.groups.state.withLock { $0.treatsDisconnectAsExit = isGone }
                await cluster.kill(3)
                try await cluster.start(3)
            }
            try await ConsumerTests.fill(client, ["2"])
            #expect(try await consumer.read(1) == ["2"])
            // The coordinator waited for the member the first time, and fenced it the second time.
            #expect(
                changes.all == [
                    .assigned([partition]), .lost([partition]), .assigned([partition]),
                ])
            await consumer.close()
        }
    }

    // MARK: Helpers

    private func fill(_ client: MillraceClient, partitions: Int32, _ values: [String]) async throws
    {
        let producer = try Producer(client: client)
        for partition in 0..<partitions {
            for value in values {
                _ = try await producer.send(
                    ProducerRecord(topic: "t", partition: partition, value: value))
            }
        }
        await producer.close()
    }
}

/// Disambiguates from the type in `Essentials`, which identifies topics by id.
typealias NamedPartition = Millrace.TopicPartition

extension Consumer {
    /// Returns the values of the next `count` records, and marks them as finished.
    func read(_ count: Int) async throws -> [String] {
        var values: [String] = []
        while values.count < count {
            values += try await poll(maxRecords: count - values.count, timeout: .seconds(60)).map {
                $0.value.map { String(buffer: $0) } ?? ""
            }
            if buffer.isEnded { break }
        }
        buffer.withProgress { $0.finishOutstanding() }
        return values
    }
}

extension ConsumerConfiguration {
    /// A configuration with long timeouts, for machines that stall for many seconds.
    static var longTimeouts: ConsumerConfiguration {
        var configuration = ConsumerConfiguration()
        configuration.sessionTimeout = .seconds(60)
        return configuration
    }

    /// A configuration that fetches one batch per request.
    static func oneBatchAtATime() -> ConsumerConfiguration {
        var configuration = ConsumerConfiguration.longTimeouts
        configuration.fetchBytes = 1
        return configuration
    }

    static func reporting(_ changes: PartitionChanges) -> ConsumerConfiguration {
        var configuration = ConsumerConfiguration.longTimeouts
        configuration.onRebalance = { _, change in changes.add(change) }
        return configuration
    }
}

/// What several consumers have read.
final class ReadValues: Sendable {
    private let values = Mutex<[String]>([])

    var all: [String] { values.withLock { $0 } }

    func add(_ new: [String]) { values.withLock { $0 += new } }
}

/// The assignment changes reported to a consumer.
final class PartitionChanges: Sendable {
    private let changes = Mutex<[RebalanceEvent]>([])

    var all: [RebalanceEvent] { changes.withLock { $0 } }

    func add(_ change: RebalanceEvent) { changes.withLock { $0.append(change) } }
}
