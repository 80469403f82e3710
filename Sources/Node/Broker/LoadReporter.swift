import Controller
import Essentials
import NIOCore
import Replicas
import Storage

/// Tells the active controller every few seconds what this broker's partitions cost, and how full its disks are.
///
/// Only what has changed noticeably is told, and everything to a controller that has not heard it. What gets lost does
/// no harm, since all is told anew after a failure.
final class LoadReporter: @unchecked Sendable {
    // Sendable: the constants are, and all else is touched on the control loop only.

    /// Asks the active controller, on the control loop; the answer is whether it wants to be told everything.
    typealias Send =
        @Sendable (
            LoadReport, _ completion: @escaping @Sendable (Result<Bool, Failure>) -> Void
        ) -> Void

    /// The most in one request, so that neither loop is held up by it.
    private static let maxPartitions = 10_000
    /// So often also replicas without traffic are looked at: retention makes them smaller.
    private static let looksBetweenWalks = 60

    private let replicas: ReplicaManager
    private let directoryIDs: [String: DirectoryID]
    private let interval: Duration
    private let send: Send
    private var timer: RepeatedTask?
    /// How much room there was in each log directory when that was last seen, by path.
    private(set) var rooms: [String: DiskRoom] = [:]
    /// When each will be full, as far as can be told.
    private(set) var forecasts: [String: FillForecast] = [:]
    /// The directories whose disks have yet to answer.
    private var asked: Set<String> = []
    private var isReporting = false
    private var looks = 0
    /// The controller is to be told everything.
    private var isNew = true

    /// - Parameter directoryIDs: those of the log directories, by path.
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
        askDisks()
        let delay = TimeAmount.nanoseconds(interval.nanoseconds)
        timer = control.scheduleRepeatedTask(initialDelay: delay, delay: delay) { [weak self] _ in
            self?.look()
        }
    }

    func stop() {
        control.preconditionInEventLoop()
        timer?.cancel()
        timer = nil
    }

    private func look() {
        askDisks()
        guard !isReporting, replicas.brokerEpoch != .none else { return }
        isReporting = true
        looks += 1
        let isComplete = isNew
        let isWalk = isComplete || looks % Self.looksBetweenWalks == 0
        let shares = replicas.shards.map { [gap = interval / 2] shard in
            shard.eventLoop.submit {
                shard.takeLoads(isComplete: isComplete, ofAll: isWalk, atLeast: gap)
            }
        }
        EventLoopFuture.whenAllSucceed(shares, on: control).whenComplete { [self] result in
            // The loops end when the broker does.
            guard case .success(let loads) = result, timer != nil else { return }
            var partitions = Array(loads.joined())
            if partitions.count > Self.maxPartitions {
                // What matters most is told first.
                partitions.sort { $0.load.size > $1.load.size }
            }
            report(partitions[...], isComplete: isComplete)
        }
    }

    private func report(_ partitions: ArraySlice<LoadReport.Partition>, isComplete: Bool) {
        let report = LoadReport(
            broker: replicas.options.nodeID, epoch: replicas.brokerEpoch, isComplete: isComplete,
            disks: rooms.sorted { $0.key < $1.key }.map(\.value),
            partitions: Array(partitions.prefix(Self.maxPartitions)))
        let rest = partitions.dropFirst(Self.maxPartitions)
        send(report) { [self] result in
            switch result {
            case .success(let wantsAll):
                isNew = wantsAll
                if !wantsAll, !rest.isEmpty, timer != nil {
                    return self.report(rest, isComplete: false)
                }
            case .failure:
                isNew = true
            }
            isReporting = false
        }
    }

    /// Looks how much room there is; a disk that hangs holds up nothing else.
    private func askDisks() {
        for disk in replicas.disks.disks {
            let directory = disk.directory
            let path = directory.path
            guard asked.insert(path).inserted else { continue }
            let id = directoryIDs[path] ?? .zero
            disk.threads.run { [self] in
                let space = disk.hasFailed ? nil : try? directory.fileSystem.space(at: path)
                control.execute { [self] in
                    asked.remove(path)
                    if let space {
                        forecasts[path, default: FillForecast()].see(
                            free: Int64(clamping: space.free), now: SystemClock.now)
                    }
                    rooms[path] = space.map { space in
                        DiskRoom(
                            directory: id, total: Int64(clamping: space.total),
                            free: Int64(clamping: space.free))
                    }
                }
            }
        }
    }
}
