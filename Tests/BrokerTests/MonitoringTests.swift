import Configuration
import Essentials
import Logging
import Metadata
import NIOCore
import Records
import Testing

@testable import Node
@testable import NodeCore
@testable import Replicas

@Suite("Health checks and metrics")
struct MonitoringTests {
    /// Topic `t` with one partition on brokers 1, 2 and 3.
    private func image(isr: [NodeID], leader: NodeID?) throws -> MetadataImage {
        var image = MetadataImage()
        let id = TopicID.random()
        let state = PartitionState(replicas: [1, 2, 3], isr: isr, leader: leader)
        try image.apply(.topic(id: id, name: "t"), at: 0)
        try image.apply(.partition(TopicPartition(topic: id, partition: 0), state), at: 1)
        return image
    }

    @Test func aBrokerMayStopWhileEnoughOthersAreInSync() throws {
        #expect(try image(isr: [1, 2, 3], leader: 1).safeToStopStatus(of: 1) == .healthy)
        #expect(try image(isr: [2, 3], leader: 2).safeToStopStatus(of: 1) == .healthy)
        guard
            case .unhealthy(let reason) = try image(isr: [1, 2], leader: 1).safeToStopStatus(of: 1)
        else {
            Issue.record("min ISR is 2, so broker 1 must not be safe to stop")
            return
        }
        #expect(reason.contains("t-0"))
    }

    @Test("C16") func onlyReadyBrokersMakeAnotherSafeToStop() throws {
        var image = try image(isr: [1, 2, 3], leader: 1)
        for id in [1, 2, 3] as [NodeID] {
            let broker = BrokerRegistration(
                id: id, incarnation: .random(), epoch: 9, host: "h", port: 1, fenced: false)
            try image.apply(.registerBroker(broker), at: image.nextOffset)
        }
        #expect(image.safeToStopStatus(of: 1, ready: [2: 9, 3: 9]) == .healthy)
        #expect(image.safeToStopStatus(of: 1, ready: [1: 9, 2: 9]) != .healthy)
        // Broker 3 was ready before its restart.
        #expect(image.safeToStopStatus(of: 1, ready: [1: 9, 2: 9, 3: 4]) != .healthy)
    }

    @Test func copiesAreStalledWhenNoLagDecreases() {
        let (first, second) = (
            TopicPartition(topic: .zero, partition: 0), TopicPartition(topic: .zero, partition: 1)
        )
        var copies = StalledReassignments()
        var now = MonotonicTime.zero
        func stalled(after lags: StalledReassignments.Lags) -> [NodeID] {
            now = now + StalledReassignments.timeout
            copies.update(lags, now: now)
            return copies.stalled(now: now).map(\.broker)
        }
        #expect(stalled(after: [4: [first: 90, second: 90], 5: [first: 90]]).isEmpty)
        #expect(stalled(after: [4: [first: 80, second: 99], 5: [first: 99]]) == [5])
        #expect(stalled(after: [4: [second: 99], 5: [first: 95]]) == [5])
        #expect(stalled(after: [4: [second: 99]]) == [4])
    }

    @Test func withAnEmptyISRNoReplicaIsSafeToStop() throws {
        #expect(try image(isr: [], leader: nil).safeToStopStatus(of: 3) != .healthy)
        #expect(try image(isr: [], leader: nil).safeToStopStatus(of: 4) == .healthy)
    }

    @Test func unhealthyPartitionsAreCounted() throws {
        let one = ClusterHealth(try image(isr: [2], leader: 2))
        #expect(one.partitions == 1 && one.underReplicated == 1)
        #expect(one.underMinISR == 1 && one.offline == 0)
        #expect(ClusterHealth(try image(isr: [], leader: nil)).offline == 1)
        #expect(one.atMinISR == 0 && one.withoutPreferredLeader == 1)
        #expect(ClusterHealth(try image(isr: [1, 2], leader: 1)).atMinISR == 1)
    }

    @Test func anISRChangeCountsEachReplica() {
        var counts = ReplicationCounts()
        counts.recordISRChange(from: [1, 2, 3], to: [3, 2, 1])
        counts.recordISRChange(from: [1, 2, 3], to: [1, 4])
        #expect(counts.isrShrinks == 2 && counts.isrExpansions == 1)
    }

    @Test func markersAreNotCountedAsRecords() {
        var builder = RecordBatchBuilder()
        for _ in 0..<3 { builder.append(key: nil, value: ByteBuffer(string: "v"), timestamp: 0) }
        let records = builder.finish()
        let marker = TransactionMarker(.commit, coordinatorEpoch: 0)
            .batch(producerID: 1, producerEpoch: 0, timestamp: 0)
        var batches = ByteBuffer()
        for batch in [records, marker, records] { batches.writeImmutableBuffer(batch) }
        #expect(RecordBatches.recordCount(of: batches) == 6)
    }

    @Test func timeUntilFullFollowsTheRecentFillRate() throws {
        func time(_ second: Int) -> MonotonicTime {
            MonotonicTime(nanoseconds: Int64(second) * 1_000_000_000)
        }
        var forecast = DiskFullForecast()
        var free: Int64 = 1_000_000_000
        for second in stride(from: 0, through: 1_200, by: 5) {
            free -= 1_000_000
            forecast.record(free: free, now: time(second))
            if second < 60 { #expect(forecast.timeUntilFull == nil) }
        }
        let left = try #require(forecast.timeUntilFull)
        // 200 kB a second.
        #expect(abs(left.components.seconds - free / 200_000) < 60)
        for second in stride(from: 1_205, through: 20_000, by: 5) {
            forecast.record(free: free, now: time(second))
        }
        free += 1_000_000_000
        forecast.record(free: free, now: time(20_005))
        #expect(forecast.timeUntilFull == nil)
    }

    @Test func topicsBeyondTheLimitShareOneLabel() {
        let names = MetricLabelLimiter(limit: 1)
        #expect(names.label(of: "a") == "a")
        #expect(names.label(of: "b") == MetricLabelLimiter.others)
        #expect(names.label(of: "a") == "a")
        names.forget("a")
        #expect(names.label(of: "c") == "c")
    }

    @Test func existingLoggersSeeLevelChanges() {
        let thresholds = LogThresholds(.init(.warning, [.replicas: .trace]))
        #expect(thresholds.level(of: nil) == .warning)
        #expect(thresholds.level(of: .replicas) == .trace)
        thresholds.update(.init(.critical, [.controller: .debug]))
        #expect(thresholds.level(of: .replicas) == .critical)
        #expect(thresholds.level(of: .controller) == .debug)
    }
}
