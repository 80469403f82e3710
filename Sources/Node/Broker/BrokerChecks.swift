import BrokerServices
import Configuration
import Controller
import Essentials
import HashTreeCollections
import Logging
import Metadata
import NIOCore
import NodeCore
import Replicas

/// Periodically checks this broker's data event loops, its peers and the progress of reassignments.
///
/// Heartbeats and `DescribeNode` carry the results without waiting for a data event loop. `@unchecked Sendable`: all
/// state is confined to the control loop.
final class BrokerChecks: @unchecked Sendable {
    private static let interval = Duration.milliseconds(500)
    private static let lagCheckInterval = Duration.seconds(5)

    let watchdog: DataLoopWatchdog
    private let configuration: NodeConfiguration
    private let metadata: BrokerMetadata
    private let replicas: ReplicaManager
    private let prober: PeerProber
    private let logger: Logger
    private var timer: RepeatedTask?
    private var isStopped = false
    private var wasStalled = false
    private var reassignments = StalledReassignments()
    /// `nil` while a check is in progress.
    private var nextLagCheck: MonotonicTime? = .zero

    init(
        _ configuration: NodeConfiguration, metadata: BrokerMetadata, replicas: ReplicaManager,
        watchdog: DataLoopWatchdog, prober: PeerProber, logger: Logger
    ) {
        self.configuration = configuration
        self.metadata = metadata
        self.replicas = replicas
        self.watchdog = watchdog
        self.prober = prober
        self.logger = logger
    }

    private var control: any EventLoop { replicas.controlLoop }

    func start() {
        control.preconditionInEventLoop()
        guard !isStopped else { return }
        timer = control.scheduleRepeatedTask(
            initialDelay: .zero, delay: .nanoseconds(Self.interval.nanoseconds)
        ) { [weak self] _ in self?.check() }
    }

    func stop() {
        control.preconditionInEventLoop()
        isStopped = true
        timer?.cancel()
        timer = nil
        prober.stop()
    }

    /// The report for the next heartbeat; control loop only.
    var report: BrokerReport {
        var report = BrokerReport()
        report.probes = prober.results
        report.hasStalledLoop = watchdog.stalledLoops > 0
        report.internalReplicationFactor = configuration.internalReplicationFactor(
            in: metadata.current)
        report.internalSegmentBytes = configuration.offsetsTopicSegmentBytes
        report.maxBatchBytes = configuration.batchLimit.bytes
        return report
    }

    /// Findings for `millrace cluster health`; from any thread.
    func problems() async throws -> [String] {
        try await control.submit { self.currentProblems }.get()
    }

    private var currentProblems: [String] {
        let (now, image) = (SystemClock.now, metadata.current)
        var problems = prober.problems(now: now)
        if let stall = watchdog.finding { problems.append(stall) }
        for (broker, partitions) in reassignments.stalled(now: now) {
            problems.append(
                "the reassignment of \(image.names(of: partitions)) is stuck: the new replicas on broker "
                    + "\(broker) have made no progress for \(StalledReassignments.timeout.components.seconds) s; "
                    + "check the throttle in `millrace partition reassign --status`, or --cancel")
        }
        return problems
    }

    private func check() {
        let (now, image) = (SystemClock.now, metadata.current)
        watchdog.check(replicas.shards.map(\.eventLoop), interval: Self.interval)
        let stall = watchdog.problem
        if let stall, !wasStalled { logger.error("\(stall)") }
        if stall == nil, wasStalled { logger.notice("all data event loops are responsive again") }
        wasStalled = stall != nil
        prober.probe(image.activeBrokers, now: now)
        checkReassignments(image, now: now)
    }

    private func checkReassignments(_ image: MetadataImage, now: MonotonicTime) {
        guard !image.reassigningPartitions.isEmpty else {
            return reassignments.update([:], now: now)
        }
        guard let due = nextLagCheck, due <= now else { return }
        nextLagCheck = nil
        let shares = replicas.shards.map { shard in
            shard.eventLoop.submit { shard.addingReplicaLags(of: image.reassigningPartitions) }
        }
        EventLoopFuture.whenAllSucceed(shares, on: control).whenSuccess { [self] shares in
            var lags: StalledReassignments.Lags = [:]
            for share in shares {
                lags.merge(share) { known, more in known.merging(more) { $1 } }
            }
            reassignments.update(lags, now: now)
            nextLagCheck = now + Self.lagCheckInterval
        }
    }
}
