import Configuration
import Essentials
import Logging
import Metadata
import NIOCore
import NIOPosix
import Testing

@testable import BrokerServices
@testable import NodeCore
@testable import Quorum
@testable import Replicas

/// How leaders choose the preferred read replica.
@Suite struct ReplicaSelectionTests {
    private func selection(
        _ policy: ReplicaSelectorPolicy, served: [NodeID: Int64] = [:]
    ) -> ReplicaSelection {
        let racks: [(NodeID, String?)] = [(1, "a"), (2, "b"), (3, "b"), (4, nil)]
        let all = racks.map { id, rack in
            ReplicaSelection.Candidate(id: id, rack: rack, servedBytes: served[id] ?? 0)
        }
        return ReplicaSelection(policy: policy, leader: all[0], followers: Array(all[1...]))
    }

    /// Returns how many of 1,000 readers each broker gets.
    private func shares(_ selection: ReplicaSelection, _ rack: String) -> [NodeID: Int] {
        (0..<1000).reduce(into: [:]) { counts, reader in
            counts[selection.selectReplica(for: rack, reader: UInt64(reader)), default: 0] += 1
        }
    }

    @Test func consumersAreSentToReplicasInTheirRack() {
        for policy in [ReplicaSelectorPolicy.rackAware, .adaptive] {
            #expect(shares(selection(policy), "a") == [1: 1000])
            #expect(shares(selection(policy), "elsewhere") == [1: 1000])
            let b = shares(selection(policy), "b")
            #expect(b.keys.sorted() == [2, 3])
            #expect(b.values.allSatisfy { $0 > 400 })
        }
        #expect(shares(selection(.leader), "b") == [1: 1000])
    }

    @Test func theBusierReplicaGetsFewerReadersButKeepsMostOfThem() {
        let before = selection(.adaptive)
        let after = selection(.adaptive, served: [2: 48_000_000])
        // 16 of 80 parts.
        #expect((150..<250).contains(shares(after, "b")[2] ?? 0))
        for reader in 0..<1000 as Range<UInt64>
        where before.selectReplica(for: "b", reader: reader) == 3 {
            #expect(
                after.selectReplica(for: "b", reader: reader) == 3,
                "no reader moves to the busier one")
        }
    }

    @Test func anOverloadedLeaderSendsReadersToOtherRacks() {
        let served: [NodeID: Int64] = [1: 500_000_000]
        let spread = shares(selection(.adaptive, served: served), "elsewhere")
        #expect(spread.count == 4)
        #expect((spread[1] ?? 0) < 50)
        #expect(shares(selection(.rackAware, served: served), "elsewhere") == [1: 1000])
    }

    @Test func servedBytesIsAMovingAverage() {
        let start = MonotonicTime(nanoseconds: 1_000_000_000_000)
        let served = ServedBytes(now: start)
        var rates: [Int64] = []
        for second in 1...20 {
            if second <= 10 { served.add(1000) }
            rates.append(served.rate(now: start + .seconds(second)))
        }
        #expect(rates[0] == 300 && (950...1000).contains(rates[9]) && rates[19] < 50)
        #expect(rates[..<10].sorted() == Array(rates[..<10]))
        served.add(60_000)
        #expect(served.rate(now: start + .seconds(80)) == 1000)
    }

    @Test func onlyReadersThatSendTheirRackGetAPreferredReplica() async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t")
            _ = try await cluster.produce(["first"], to: "t", at: 1)
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            let metadata = BrokerMetadata(logger: logger)
            metadata.setHighWatermarkSource { 0 }
            var next: Int64 = 0
            func commit(_ records: [MetadataRecord]) {
                let end = next + Int64(records.count)
                metadata.committed(
                    CommittedBatch(
                        baseOffset: Offset(next), nextOffset: Offset(end), epoch: 1,
                        appendTimestamp: 0, records: records.map { $0.encoded() }))
                next = end
            }
            let brokers = [("a", 1), ("b", 2), ("c", 3)] as [(String, NodeID)]
            commit(
                brokers.enumerated().map { index, broker in
                    .registerBroker(
                        BrokerRegistration(
                            id: broker.1, incarnation: .random(),
                            epoch: BrokerEpoch(Int64(index)), host: "h", port: 1, rack: broker.0,
                            fenced: false))
                } + [
                    .topic(id: topic, name: "t"),
                    .partition(
                        TopicPartition(topic: topic, partition: 0),
                        PartitionState(replicas: [1, 2, 3], isr: [1, 2, 3], leader: 1)),
                ])
            let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
            let service = PartitionService(
                local: 1, metadata: metadata, replicas: try cluster.manager(1),
                peers: BrokerPeers(eventLoop: eventLoop, logger: logger), maxFetchBytes: 5000)
            func fetch(_ rack: String, from offset: Offset = 0) async throws -> FetchOutcome {
                var request = FetchRecordsRequest(
                    partition: PartitionName(topic: "t", partition: 0), offset: offset)
                request.rack = rack
                return try await withCheckedContinuation { continuation in
                    eventLoop.execute { [request] in
                        service.perform(
                            request,
                            ServiceCall(from: ServiceCallTests.caller, on: eventLoop) {
                                continuation.resume(returning: $0)
                            })
                    }
                }.get()
            }
            for (rack, replica) in [("b", 2), ("c", 3)] as [(String, NodeID)] {
                // A leader prefers only followers with recent contact.
                try await cluster.eventually("a replica in rack \(rack) is named") {
                    let outcome = try await fetch(rack)
                    guard outcome.preferredReplica != nil else { return false }
                    #expect(outcome.preferredReplica == replica)
                    #expect(outcome.end == nil && outcome.highWatermark == 1)
                    return true
                }
            }
            for rack in ["", "a", "d"] {
                let outcome = try await fetch(rack)
                #expect(outcome.preferredReplica == nil && outcome.end == 1)
            }
            await #expect(throws: Failure.self) { try await fetch("b", from: 7) }
            commit([
                .config(
                    ConfigChange(
                        resource: .clusterDefault, name: "replica.selector", value: "leader"))
            ])
            #expect(try await fetch("b").end == 1)
            commit([
                .config(
                    ConfigChange(resource: .broker(1), name: "replica.selector", value: "adaptive"))
            ])
            try await cluster.eventually("a replica is named again") {
                try await fetch("b").preferredReplica == 2
            }
            // The follower is still in sync, but has had no contact for some time.
            await cluster.stop(2)
            try await cluster.eventually("readers stay") { try await fetch("b").end == 1 }
        }
    }
}
