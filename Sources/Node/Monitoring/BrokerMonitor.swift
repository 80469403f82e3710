import BrokerServices
import Configuration
import Controller
import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
import Replicas
import Storage
import Telemetry

/// A broker's health checks and metrics.
final class BrokerMonitor: Monitor {
    private let configuration: NodeConfiguration
    private let node: NodeMetricsCollector
    private let lifecycle: BrokerLifecycle
    private let metadata: BrokerMetadata
    private let replicas: ReplicaManager
    private let load: LoadReporter
    private let groups: GroupLags
    private let shareGroups: ShareGroupRegistry
    /// Returns the last known leader of the metadata quorum.
    private let controller: @Sendable () async -> NodeID?

    init(
        _ configuration: NodeConfiguration, node: NodeMetricsCollector, lifecycle: BrokerLifecycle,
        metadata: BrokerMetadata, replicas: ReplicaManager, load: LoadReporter,
        groups: GroupLags, shareGroups: ShareGroupRegistry,
        controller: @escaping @Sendable () async -> NodeID?
    ) {
        self.configuration = configuration
        self.node = node
        self.lifecycle = lifecycle
        self.metadata = metadata
        self.replicas = replicas
        self.load = load
        self.groups = groups
        self.shareGroups = shareGroups
        self.controller = controller
    }

    func readiness() async -> HealthStatus { currentReadiness }

    private var currentReadiness: HealthStatus {
        let membership = self.membership
        guard membership == .healthy, let readiness = lifecycle.readiness,
            readiness.readyBrokers[configuration.nodeID] == nil
        else { return membership }
        return .unhealthy(reason: readiness.reason)
    }

    /// Whether this broker is unfenced, and in contact with the active controller.
    private var membership: HealthStatus {
        let status = lifecycle.status
        if lifecycle.hasEnded { return .unhealthy(reason: "the broker is stopping") }
        if status.isFenced {
            return .unhealthy(
                reason:
                    "the broker is fenced: the active controller has not unfenced it yet, or has fenced it "
                    + "again; see the broker's log")
        }
        guard status.staleness == .zero else {
            return .unhealthy(
                reason: "heartbeats to the active controller have failed for "
                    + "\(status.stalenessMilliseconds) ms; see `millrace quorum status`")
        }
        return .healthy
    }

    func safeToStopStatus() async -> HealthStatus {
        // Without heartbeats, this broker's metadata may be stale.
        if !lifecycle.isFenced, case .unhealthy(let reason) = membership {
            return .unhealthy(reason: "the current ISRs are unknown: " + reason)
        }
        return metadata.current.safeToStopStatus(
            of: configuration.nodeID, ready: lifecycle.readiness?.readyBrokers)
    }

    func measure(into samples: inout MetricSamples) async {
        node.measure(into: &samples)
        samples.add(NodeMetrics.ready, currentReadiness == .healthy ? 1 : 0)
        samples.add(NodeMetrics.metadataOffset, metadata.appliedOffset.rawValue)
        samples.add(NodeMetrics.knowsLeader, await controller() == nil ? 0 : 1)
        add(await measureReplicas(), to: &samples)
        addTraffic(to: &samples)
        add(replicas.cleaner.status, to: &samples)
        shareGroups.measure(into: &samples)
        replicas.environment.limits.measure(into: &samples)
        await addDirectories(to: &samples)
        let lags = await groups.current()
            .sorted { ($0.key.group, $0.key.topic) < ($1.key.group, $1.key.topic) }
        for (subject, lag) in lags {
            let labels: MetricSamples.Labels = [
                ("group", subject.group), ("topic", subject.topic),
            ]
            samples.add(NodeMetrics.groupLag, lag.records, labels)
            samples.add(NodeMetrics.groupLagTime, lag.time, labels)
        }
    }

    private func measureReplicas() async -> ReplicaMetrics {
        let futures = replicas.shards.enumerated().map { index, shard in
            let submittedAt = SystemClock.now
            return shard.eventLoop.submit {
                let delay = max(.zero, shard.now - submittedAt)
                var replicaMetrics = shard.measure()
                replicaMetrics.loopDelays[index] = delay
                return replicaMetrics
            }
        }
        var all = ReplicaMetrics()
        for future in futures {
            // This fails only when the broker is shutting down.
            if let replicaMetrics = try? await future.get() { all += replicaMetrics }
        }
        return all
    }

    private func add(_ replicaMetrics: ReplicaMetrics, to samples: inout MetricSamples) {
        let states = [
            ("leader", replicaMetrics.leading), ("follower", replicaMetrics.following),
            ("offline", replicaMetrics.offline), ("waiting", replicaMetrics.others),
        ]
        for (state, count) in states {
            samples.add(NodeMetrics.replicas, count, [("state", state)])
        }
        samples.add(NodeMetrics.pendingProduceRequests, replicaMetrics.waitingWrites)
        samples.add(NodeMetrics.pendingFetchRequests, replicaMetrics.waitingFetches)
        samples.add(NodeMetrics.isrShrinks, replicaMetrics.replication.isrShrinks)
        samples.add(NodeMetrics.isrExpansions, replicaMetrics.replication.isrExpansions)
        samples.add(NodeMetrics.replicationReceived, replicaMetrics.replication.receivedBytes)
        samples.add(NodeMetrics.replicationSent, replicaMetrics.replication.sentBytes)
        samples.add(NodeMetrics.producers, replicaMetrics.producers)
        samples.add(NodeMetrics.lastStableOffsetLag, replicaMetrics.lastStableOffsetLag)
        for (index, delay) in replicaMetrics.loopDelays.sorted(by: { $0.key < $1.key }) {
            samples.add(NodeMetrics.loopDelay, delay, [("loop", "\(index)")])
        }
        // Followers without lag are reported too, so that a graph shows zero and not a gap.
        for broker in metadata.current.brokers.keys.sorted() where broker != configuration.nodeID {
            let lag = replicaMetrics.followers[broker] ?? ReplicaMetrics.Lag()
            let labels: MetricSamples.Labels = [("follower", "\(broker)")]
            samples.add(NodeMetrics.followerLag, lag.records, labels)
            samples.add(NodeMetrics.followerLagTime, lag.time, labels)
        }
        for (topic, size) in replicaMetrics.topicSizes.sorted(by: { $0.key < $1.key }) {
            samples.add(NodeMetrics.topicSize, size, [("topic", topic)])
        }
    }

    private func add(_ cleaner: CleanerStatus, to samples: inout MetricSamples) {
        samples.add(NodeMetrics.compactions, cleaner.runs, [("result", "success")])
        samples.add(NodeMetrics.compactions, cleaner.failedRuns, [("result", "failure")])
        samples.add(NodeMetrics.maxDirtyRatio, cleaner.backlogs.values.map(\.dirtyRatio).max() ?? 0)
    }

    private func addTraffic(to samples: inout MetricSamples) {
        var topics: [String: TopicTraffic.Counts] = [:]
        for shard in replicas.shards {
            topics.merge(shard.topicTraffic.counts, uniquingKeysWith: +)
        }
        for (topic, counts) in topics.sorted(by: { $0.key < $1.key }) {
            let labels: MetricSamples.Labels = [("topic", topic)]
            samples.add(NodeMetrics.topicReceived, counts.received, labels)
            samples.add(NodeMetrics.topicSent, counts.sent, labels)
            samples.add(NodeMetrics.topicReceivedRecords, counts.receivedRecords, labels)
            samples.add(NodeMetrics.topicSentRecords, counts.sentRecords, labels)
            samples.add(NodeMetrics.topicRequests, counts.requests, labels)
        }
    }

    private func addDirectories(to samples: inout MetricSamples) async {
        let known = try? await replicas.controlLoop.submit { [load] in
            (diskSpace: load.diskSpace, forecasts: load.forecasts)
        }.get()
        for directory in replicas.disks.unusable {
            samples.add(NodeMetrics.directoryState, 0, [("path", directory.path)])
        }
        for disk in replicas.disks.disks {
            let labels: MetricSamples.Labels = [("path", disk.directory.path)]
            samples.add(
                NodeMetrics.directoryState, disk.hasFailed || disk.isFull ? 0 : 1, labels)
            samples.add(NodeMetrics.flushTime, disk.syncTimes, labels)
            guard let space = known?.diskSpace[disk.directory.path] else { continue }
            samples.add(NodeMetrics.directorySize, space.total, labels)
            samples.add(NodeMetrics.directoryFree, space.free, labels)
            let forecast = known?.forecasts[disk.directory.path]?.timeUntilFull
            samples.add(
                NodeMetrics.directoryTimeToFull,
                forecast.map { Double($0.nanoseconds) / 1e9 } ?? .infinity, labels)
        }
    }
}
