package import Essentials
import HashTreeCollections
import Metadata

/// A broker's observations and configuration, sent with each heartbeat.
package struct BrokerReport: Equatable, Sendable {
    /// The result of the last attempt to reach another broker at its advertised address.
    package struct Probe: Equatable, Sendable {
        package var epoch: BrokerEpoch
        package var isReached: Bool

        package init(epoch: BrokerEpoch, isReached: Bool) {
            self.epoch = epoch
            self.isReached = isReached
        }
    }

    /// A broker whose first probe has no result yet is left out.
    package var probes: [NodeID: Probe] = [:]
    /// Whether the last heartbeat response listed this broker as ready.
    package var wasReady = false
    /// Whether one of its data event loops makes no progress.
    package var hasStalledLoop = false
    /// The replication factor of internal topics, if the broker's configuration has one.
    package var internalReplicationFactor: Int?
    package var internalSegmentBytes: Int?
    /// The size of the largest batch that it can receive; `nil` from release 0.9.0.
    package var maxBatchBytes: Int?

    package init() {}
}

/// Which brokers are ready; part of a heartbeat response.
package struct ReadinessReport: Equatable, Sendable {
    package var readyBrokers: [NodeID: BrokerEpoch]
    /// Why the broker that receives the report is not ready; empty if it is.
    package var reason: String

    package init(readyBrokers: [NodeID: BrokerEpoch], reason: String) {
        self.readyBrokers = readyBrokers
        self.reason = reason
    }
}

/// Decides from the brokers' probes of each other which of them are ready (C16); in memory only.
///
/// A broker starts as `stabilizing`, and does so again whenever it was fenced. It becomes `ready` once all its peers
/// have reached it for `broker.stabilization.ms`. From either status it becomes `unreachable` when more than half of
/// them have failed to reach it for a session, and it is `stabilizing` again when they no longer do. It takes all peers
/// to become ready and a majority to lose that, so that one peer with a bad network does not make the others unready.
///
/// Readiness only orders the candidates of an election. A broker that is not ready still leads where no other can.
struct BrokerReadiness: Sendable {
    private enum Status: Equatable {
        /// `since`: when all peers had reached the broker; `nil` while some have not.
        case stabilizing(since: MonotonicTime?)
        case ready
        case unreachable
    }

    private struct Entry {
        var epoch: BrokerEpoch
        var status: Status
        /// `nil` for a release that does not probe.
        var report: BrokerReport?
        /// When more than half of its peers began failing to reach it.
        var failingSince: MonotonicTime?
        /// When some of its peers, but no more than half, began failing to reach it.
        var partlyFailingSince: MonotonicTime?
        /// The peers that have not reached it, by id.
        var missingPeers: [NodeID] = []
        /// Whether it became ready while it was the only active broker, and no peer has reached it since.
        var isUnprobed = false
    }

    /// A broker's suitability as a leader, best first.
    enum Rank: Comparable {
        case ready
        case unproven
        case failing
    }

    /// How long a minority of peers can keep a broker from becoming ready; longer than DNS keeps an old address.
    private static let maxWaitForMinority = Duration.seconds(120)

    private var entries: [NodeID: Entry] = [:]

    // MARK: Heartbeats

    /// Records a heartbeat's report and re-evaluates the broker that sent it.
    ///
    /// - Parameters:
    ///   - broker: its registration before the heartbeat.
    ///   - image: the metadata after the heartbeat.
    mutating func update(
        _ broker: BrokerRegistration, report: BrokerReport?, image: MetadataImage,
        stabilization: Duration, sessionTimeout: Duration, now: MonotonicTime
    ) {
        var entry = Entry(epoch: broker.epoch, status: .stabilizing(since: nil))
        if broker.isActive, image.isActive(broker.id) {
            if let known = entries[broker.id], known.epoch == broker.epoch {
                entry = known
            } else if report?.wasReady ?? true {
                // An earlier controller has unfenced it. A controller failover must not make every broker unready.
                entry.status = .ready
            }
        }
        entry.report = report
        defer { entries[broker.id] = entry }
        guard image.isActive(broker.id) else { return }

        let peers = image.activeBrokers.filter { $0.id != broker.id }
        let results = results(of: peers, for: broker, expectsReports: report != nil)
        entry.missingPeers = results.filter { $0.isReached != true }.map(\.peer)
        if results.contains(where: { $0.isReached == true }) { entry.isUnprobed = false }
        let failures = results.count { $0.isReached == false }
        entry.failingSince = failures * 2 > results.count ? entry.failingSince ?? now : nil
        if let since = entry.failingSince, now - since >= sessionTimeout {
            entry.status = .unreachable
        } else if entry.status == .unreachable {
            entry.status = .stabilizing(since: nil)
        }
        let isPartlyFailing =
            failures > 0 && failures == entry.missingPeers.count && entry.failingSince == nil
        entry.partlyFailingSince = isPartlyFailing ? entry.partlyFailingSince ?? now : nil
        guard case .stabilizing(let start) = entry.status else { return }
        // The fault may be the peer's, as with a broken resolver. Waiting forever would also block the peer's restart.
        if let since = entry.partlyFailingSince,
            now - since >= stabilization + Self.maxWaitForMinority
        {
            entry.status = .ready
            return
        }
        guard entry.missingPeers.isEmpty else {
            // A peer that has just joined has no result yet, which must not restart the stabilization period.
            if failures > 0 { entry.status = .stabilizing(since: nil) }
            return
        }
        // Waiting gains nothing where no other broker could do the work, or where no broker's release probes.
        let isExempt = peers.isEmpty || (report == nil && results.isEmpty)
        entry.isUnprobed = peers.isEmpty
        let since = start ?? now
        entry.status =
            isExempt || now - since >= stabilization ? .ready : .stabilizing(since: since)
    }

    /// Returns each probing peer's result for `broker`; `nil` where the peer has none for this epoch.
    ///
    /// - Parameter expectsReports: whether to wait for peers that have not sent this controller a heartbeat yet.
    private func results(
        of peers: [BrokerRegistration], for broker: BrokerRegistration, expectsReports: Bool
    ) -> [(peer: NodeID, isReached: Bool?)] {
        var results: [(peer: NodeID, isReached: Bool?)] = []
        var isolated: [(peer: NodeID, isReached: Bool?)] = []
        for peer in peers {
            guard let entry = entries[peer.id] else {
                if expectsReports { results.append((peer.id, nil)) }
                continue
            }
            guard let probes = entry.report?.probes else { continue }
            let probe = probes[broker.id].flatMap { $0.epoch == broker.epoch ? $0 : nil }
            if probes.count > 1, !probes.values.contains(where: \.isReached) {
                isolated.append((peer.id, probe?.isReached))
            } else {
                results.append((peer.id, probe?.isReached))
            }
        }
        // A peer that reaches none of several brokers is itself at fault, and counts only if all peers are like that.
        return results.isEmpty ? isolated : results
    }

    mutating func forget(_ broker: NodeID) { entries[broker] = nil }

    // MARK: Results

    /// Ranks an active broker; a fenced one keeps its last rank until its next heartbeat.
    func rank(of broker: NodeID) -> Rank {
        guard let entry = entries[broker] else { return .unproven }
        if entry.failingSince != nil { return .failing }
        // C16: being the first to return after an outage does not prove that it can be reached.
        if entry.isUnprobed, !entry.missingPeers.isEmpty { return .unproven }
        return entry.status == .ready ? .ready : .unproven
    }

    /// Whether the broker may take over partitions that another broker could keep leading.
    func mayLead(_ broker: NodeID, in image: MetadataImage) -> Bool {
        image.isActive(broker) && rank(of: broker) == .ready
    }

    func isUnreachable(_ broker: NodeID) -> Bool { entries[broker]?.status == .unreachable }

    /// The first of the replicas with the best rank.
    func best(of replicas: [NodeID]) -> NodeID? {
        replicas.min { rank(of: $0) < rank(of: $1) }
    }

    /// The first leader of a new partition: the preferred replica, unless its peers fail to reach it.
    func firstLeader(of isr: [NodeID]) -> NodeID? {
        isr.first { rank(of: $0) != .failing } ?? isr.first
    }

    /// The last report of this registration; `nil` if it has sent none.
    func report(of broker: BrokerRegistration) -> BrokerReport? {
        entries[broker.id].flatMap { $0.epoch == broker.epoch ? $0.report : nil }
    }

    func report(for broker: NodeID, in image: MetadataImage) -> ReadinessReport {
        var ready: [NodeID: BrokerEpoch] = [:]
        for (id, entry) in entries where entry.status == .ready && image.isActive(id) {
            ready[id] = entry.epoch
        }
        return ReadinessReport(
            readyBrokers: ready, reason: ready[broker] == nil ? reason(broker, in: image) : "")
    }

    /// Explains why a broker is not ready, as a clause.
    func reason(_ id: NodeID, in image: MetadataImage) -> String {
        guard let broker = image.brokers[id], broker.isActive else {
            return "broker \(id) is fenced or shutting down"
        }
        guard let missing = entries[id]?.missingPeers, !missing.isEmpty else {
            return "broker \(id) has not been reachable for broker.stabilization.ms yet"
        }
        return "broker \(id) has not been reached at \(broker.host):\(broker.port) by broker "
            + missing.map { "\($0)" }.joined(separator: ", ")
            + "; if this lasts, check its advertised.listeners, DNS and firewall"
    }
}
