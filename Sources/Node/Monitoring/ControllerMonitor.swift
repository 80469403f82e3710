import AdminProtos
import Configuration
import Controller
import ControllerServer
import CoreMetrics
import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
import Quorum
import RPC
import Raft
import Telemetry

/// A controller's health checks and metrics.
///
/// `@unchecked Sendable`: the quorum, the controller and `activeSince` are confined to `eventLoop`; the rest is
/// constant.
final class ControllerMonitor: Monitor, @unchecked Sendable {
    private let configuration: NodeConfiguration
    private let node: NodeMetricsCollector
    private let eventLoop: any EventLoop
    private let quorum: any QuorumControl
    private let controller: ActiveController
    private let forwarder: ActiveControllerForwarder
    /// When this controller last became active, in milliseconds since the Unix epoch.
    var activeSince: Int64?

    private static let timeout = Duration.seconds(3)

    init(
        _ configuration: NodeConfiguration, node: NodeMetricsCollector, eventLoop: any EventLoop,
        quorum: any QuorumControl, controller: ActiveController,
        forwarder: ActiveControllerForwarder
    ) {
        self.configuration = configuration
        self.node = node
        self.eventLoop = eventLoop
        self.quorum = quorum
        self.controller = controller
        self.forwarder = forwarder
    }

    func readiness() async -> HealthStatus {
        let leader = try? await eventLoop.submit { self.quorum.view().leader }.get()
        guard leader != nil else {
            return .unhealthy(
                reason:
                    "this controller knows of no metadata quorum leader; see `millrace quorum status`"
            )
        }
        return .healthy
    }

    func safeToStopStatus() async -> HealthStatus {
        do {
            let known = try await eventLoop.submit { self.quorum.describe() }.get()
            var response = WireDescribeQuorumResponse(known)
            if known.leading == nil {
                response = try await forwarder.call(
                    MethodPath.describeQuorum, WireDescribeQuorumRequest(),
                    timeout: Self.timeout)
            }
            return Self.safeToStopStatus(
                of: configuration.nodeID, in: response,
                fetchTimeout: configuration.quorumFetchTimeout
            )
        } catch {
            return .unhealthy(
                reason: "failed to get the quorum's status from its leader: \(error)")
        }
    }

    /// Returns whether a caught-up majority of voters would remain; a voter that is refetching its log cannot vote.
    static func safeToStopStatus(
        of controller: NodeID, in quorum: WireDescribeQuorumResponse, fetchTimeout: Duration
    ) -> HealthStatus {
        let voters = quorum.voters
        guard voters.contains(where: { $0.id == controller.rawValue }) else { return .healthy }
        // The leader's own entry holds the current time on the leader's clock, which all these timestamps use.
        let now = voters.filter(\.hasLastFetchTimestamp).map(\.lastFetchTimestamp).max() ?? 0
        let others = voters.filter { voter in
            voter.id != controller.rawValue && voter.hasLastCaughtUpTimestamp
                && now - voter.lastCaughtUpTimestamp <= fetchTimeout.milliseconds
        }
        let majority = voters.count / 2 + 1
        guard others.count >= majority else {
            return .unhealthy(
                reason: "without controller \(controller) the quorum would have \(others.count) of "
                    + "\(voters.count) voters, and needs \(majority) of them; "
                    + (voters.count < 3
                        ? "add voters with `millrace quorum add-voter`"
                        : "start the other controllers first, or wait for them to catch up"))
        }
        return .healthy
    }

    // MARK: Metrics

    private struct View: Sendable {
        var quorum: QuorumDescription
        var isActive: Bool
        var activeSince: Int64?
        var image: MetadataImage
    }

    func measure(into samples: inout MetricSamples) async {
        node.measure(into: &samples)
        let view = try? await eventLoop.submit {
            View(
                quorum: self.quorum.describe(), isActive: self.controller.isActive,
                activeSince: self.activeSince,
                image: self.controller.committed)
        }.get()
        // This fails only when the controller is shutting down.
        guard let view else { return }
        let knowsLeader = view.quorum.leader == nil ? 0 : 1
        samples.add(NodeMetrics.ready, knowsLeader)
        samples.add(NodeMetrics.knowsLeader, knowsLeader)
        samples.add(NodeMetrics.metadataOffset, view.image.nextOffset.rawValue)
        samples.add(NodeMetrics.activeController, view.isActive ? 1 : 0)
        if let epoch = view.quorum.epoch { samples.add(NodeMetrics.quorumEpoch, epoch.rawValue) }
        if let leading = view.quorum.leading {
            add(leading, since: view.isActive ? view.activeSince : nil, to: &samples)
        }
        if view.isActive { add(view.image, to: &samples) }
    }

    private func add(
        _ leading: QuorumDescription.Leading, since: Int64?, to samples: inout MetricSamples
    ) {
        let now = SystemClock.unixMilliseconds
        samples.add(NodeMetrics.voters, leading.voters.count)
        for voter in leading.voters {
            let labels: MetricSamples.Labels = [("voter", "\(voter.id)")]
            let isMismatched = leading.directoryMismatches.contains { $0.id == voter.id }
            samples.add(NodeMetrics.voterDirectoryMismatch, isMismatched ? 1 : 0, labels)
            if let end = voter.logEndOffset {
                samples.add(NodeMetrics.voterLag, max(0, leading.logEndOffset - end), labels)
            }
            // A new leader has had no contact with the failed leader that it replaced.
            if let time = voter.lastFetchTimestamp ?? since {
                samples.add(
                    NodeMetrics.voterLastContact, Duration.milliseconds(max(0, now - time)), labels)
            }
        }
    }

    private func add(_ image: MetadataImage, to samples: inout MetricSamples) {
        let active = image.brokers.values.count { !$0.fenced }
        samples.add(NodeMetrics.brokers, active, [("state", "active")])
        samples.add(NodeMetrics.brokers, image.brokers.count - active, [("state", "fenced")])
        let health = ClusterHealth(image)
        samples.add(NodeMetrics.partitions, health.partitions)
        samples.add(NodeMetrics.underReplicated, health.underReplicated)
        samples.add(NodeMetrics.underMinISR, health.underMinISR)
        samples.add(NodeMetrics.offline, health.offline)
        samples.add(NodeMetrics.atMinISR, health.atMinISR)
        samples.add(NodeMetrics.reassigning, health.reassigning)
        samples.add(NodeMetrics.withoutPreferredLeader, health.withoutPreferredLeader)
        samples.add(NodeMetrics.topics, image.topics.count)
    }
}

extension MetricsRegistry {
    /// Creates the counters, so that Prometheus sees the first election as a change from 0.
    func registerElectionCounters() {
        for reason in ElectionReason.allCases {
            _ = counter(NodeMetrics.elections, [("reason", "\(reason)")])
        }
    }

    func count(_ elections: [Election]) {
        for (reason, some) in Dictionary(grouping: elections, by: \.reason) {
            counter(NodeMetrics.elections, [("reason", "\(reason)")]).increment(by: some.count)
        }
    }
}
