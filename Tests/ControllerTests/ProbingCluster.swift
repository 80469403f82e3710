import Essentials
import HashTreeCollections
import Metadata

@testable import Controller

/// A `TestCluster` whose brokers probe each other, and send the results with their heartbeats.
struct ProbingCluster {
    var cluster = TestCluster()
    var running: [NodeID] = []
    /// Whether the first broker fails to reach the second.
    var isUnreachable: (NodeID, NodeID) -> Bool = { _, _ in false }
    /// Brokers whose probes have no result yet.
    var pendingProbes: Set<NodeID> = []
    /// Brokers of a release that does not probe.
    var outdated: Set<NodeID> = []
    var stalled: Set<NodeID> = []
    var internalReplicationFactor: Int?
    /// What each broker received with its last heartbeat response.
    private(set) var received: [NodeID: ReadinessReport] = [:]

    /// Brokers 1 to `brokers`, all of them ready.
    init(brokers: Int32) throws {
        for id in 1...brokers { try start(NodeID(id)) }
        try cluster.raiseLevel(to: MetadataFeatures.supported.upperBound)
        try run(for: .seconds(12))
    }

    var problems: [String] { cluster.state.problems(now: cluster.now).map(\.text) }

    /// The ready brokers, as the first running broker knows them.
    var ready: [NodeID] { running.first.flatMap { received[$0] }?.readyBrokers.keys.sorted() ?? [] }

    mutating func start(_ id: NodeID) throws {
        try cluster.register(cluster.request(id))
        running = (running + [id]).sorted()
        received[id] = nil
        try heartbeat(id)
    }

    mutating func kill(_ id: NodeID) {
        cluster.kill(id)
        running.removeAll { $0 == id }
    }

    /// Time passes with heartbeats, and the controller does its periodic work.
    mutating func run(for duration: Duration) throws {
        let end = cluster.now + duration
        while cluster.now < end {
            cluster.now = cluster.now + .milliseconds(500)
            for id in running { try heartbeat(id) }
            cluster.commit(cluster.state.replaceUnreachableLeaders(limit: 100))
            cluster.commit(cluster.state.balanceLeaders(limit: 100, now: cluster.now))
            _ = cluster.state.balanceProblem(now: cluster.now)
            if let result = cluster.state.repairInternalConfigs() { cluster.commit(result) }
            if let result = cluster.state.growInternalTopics(now: cluster.now) {
                cluster.commit(result)
            }
        }
    }

    /// Every replica of the topic catches up.
    mutating func catchUp(_ topic: String) throws {
        for number in 0..<Int32(cluster.image.topic(named: topic)?.partitions.count ?? 0) {
            let replicas = try cluster.partition(topic, number).replicas
            cluster.commit(try cluster.alter(topic, number, isr: replicas))
        }
    }

    private mutating func heartbeat(_ id: NodeID) throws {
        var report = BrokerReport()
        for peer in cluster.image.activeBrokers
        where peer.id != id && !pendingProbes.contains(peer.id) {
            report.probes[peer.id] = .init(
                epoch: peer.epoch, isReached: !isUnreachable(id, peer.id))
        }
        report.wasReady = received[id]?.readyBrokers[id] != nil
        report.hasStalledLoop = stalled.contains(id)
        report.internalReplicationFactor = internalReplicationFactor
        report.internalSegmentBytes = 4_096
        var request = HeartbeatRequest(
            broker: id, epoch: cluster.epoch(id), appliedOffset: cluster.image.nextOffset,
            wantsFence: report.hasStalledLoop)
        request.report = outdated.contains(id) ? nil : report
        let result = try cluster.state.heartbeat(request, now: cluster.now)
        received[id] = cluster.commit(result).readiness
    }
}
