import Controller
import Essentials
import NIOCore
import Replicas
import Storage

/// Periodically reports this broker's partition load and disk usage to the active controller.
///
/// Only significant changes are sent. A new controller gets a full report, as does any controller after a failure.
final class LoadReporter: @unchecked Sendable {
    // Sendable: mutable state is confined to the control loop.

    /// Sends a report on the control loop; the result is whether the controller requests a full report.
    typealias Send =
        @Sendable (
            LoadReport, _ completion: @escaping @Sendable (Result<Bool, Failure>) -> Void
        ) -> Void

    /// The limit per request, so that a report blocks neither node's event loop.
    private static let maxPartitions = 10_000
    /// Idle replicas are also checked at this interval, because retention shrinks them.
    private static let pollsPerFullScan = 60

    private let replicas: ReplicaManager
    private let directoryIDs: [String: DirectoryID]
    private let interval: Duration
    private let send: Send
    private var timer: RepeatedTask?
    /// The last measured space of each log directory, by path.
    private(set) var diskSpace: [String: DiskSpace] = [:]
    /// The forecast of when each log directory will be full, by path.
    private(set) var forecasts: [String: DiskFullForecast] = [:]
    /// The directories with a space check in progress.
    private var pendingChecks: Set<String> = []
    private var isReporting = false
    private var pollCount = 0
    private var needsFullReport = true

    /// - Parameter directoryIDs: the ids of the log directories, by path.
    init(
        replicas: ReplicaManager, directoryIDs: [String: DirectoryID] = [:],
        interval: Duration = .seconds(5), send: @escaping Send
    ) {
        self.replicas = replicas
        self.directoryIDs = directoryIDs
        self.interval = interval
        self.send = send
    }

    private var control: any EventLoop { replicas.controlLoop }

    func start() {
        control.preconditionInEventLoop()
        checkDiskSpace()
        let delay = TimeAmount.nanoseconds(interval.nanoseconds)
        timer = control.scheduleRepeatedTask(initialDelay: delay, delay: delay) { [weak self] _ in
            self?.poll()
        }
    }

    func stop() {
        control.preconditionInEventLoop()
        timer?.cancel()
        timer = nil
    }

    private func poll() {
        checkDiskSpace()
        guard !isReporting, replicas.brokerEpoch != .none else { return }
        isReporting = true
        pollCount += 1
        let isComplete = needsFullReport
        let isFullScan = isComplete || pollCount % Self.pollsPerFullScan == 0
        let shardLoads = replicas.shards.map { [gap = interval / 2] shard in
            shard.eventLoop.submit {
                shard.collectLoads(
                    isComplete: isComplete, includingIdle: isFullScan, minInterval: gap)
            }
        }
        EventLoopFuture.whenAllSucceed(shardLoads, on: control).whenComplete { [self] result in
            // Fails only when the broker is stopping.
            guard case .success(let loads) = result, timer != nil else { return }
            var partitions = Array(loads.joined())
            if partitions.count > Self.maxPartitions {
                // The largest partitions are reported first.
                partitions.sort { $0.load.size > $1.load.size }
            }
            report(partitions[...], isComplete: isComplete)
        }
    }

    private func report(_ partitions: ArraySlice<LoadReport.Partition>, isComplete: Bool) {
        let report = LoadReport(
            broker: replicas.options.nodeID, epoch: replicas.brokerEpoch, isComplete: isComplete,
            disks: diskSpace.sorted { $0.key < $1.key }.map(\.value),
            partitions: Array(partitions.prefix(Self.maxPartitions)))
        let rest = partitions.dropFirst(Self.maxPartitions)
        send(report) { [self] result in
            switch result {
            case .success(let wantsFullReport):
                needsFullReport = wantsFullReport
                if !wantsFullReport, !rest.isEmpty, timer != nil {
                    return self.report(rest, isComplete: false)
                }
            case .failure:
                needsFullReport = true
            }
            isReporting = false
        }
    }

    /// Checks the free space on each disk's own threads, so that a hung disk blocks nothing else.
    private func checkDiskSpace() {
        for disk in replicas.disks.disks {
            let directory = disk.directory
            let path = directory.path
            guard pendingChecks.insert(path).inserted else { continue }
            let id = directoryIDs[path] ?? .zero
            disk.threads.run { [self] in
                let space = disk.hasFailed ? nil : try? directory.fileSystem.space(at: path)
                control.execute { [self] in
                    pendingChecks.remove(path)
                    if let space {
                        forecasts[path, default: DiskFullForecast()].record(
                            free: Int64(clamping: space.free), now: SystemClock.now)
                    }
                    diskSpace[path] = space.map { space in
                        DiskSpace(
                            directory: id, total: Int64(clamping: space.total),
                            free: Int64(clamping: space.free))
                    }
                }
            }
        }
    }
}
