import Configuration
import Essentials
import Glibc
import Logging
import Metadata
import NIOCore
import Storage
import Synchronization

/// Periodically compacts a broker's logs, dirtiest first.
///
/// Owned by the control loop. Compaction runs on the cleaner's threads, and changes to a log on the log's event loop.
package final class LogCleaner: @unchecked Sendable {
    // Sendable: `timer` and `isStopped` are confined to `controlLoop`; the rest is immutable or locked.

    package struct Options: Equatable, Sendable {
        package let isEnabled: Bool
        var threads: Int
        /// The interval between checks for logs to compact.
        var backoff: Duration
        /// The size of the offset maps, across all threads.
        var dedupeBufferBytes: Int
        /// The limit on reads plus writes; `nil` for none.
        var maxBytesPerSecond: Int64?
        /// How long the state of an idle producer is retained.
        var producerRetention: Duration
    }

    private let currentOptions: Mutex<Options>
    private let shards: [ReplicaShard]
    /// Returns milliseconds since 1970.
    private let wallClock: @Sendable () -> Int64
    private let controlLoop: any EventLoop
    private let logger: Logger
    private let pool: WorkerPool
    private let throttle: IOThrottle
    private let state = Mutex(State())
    private var timer: RepeatedTask?
    private var isStopped = false

    private struct State: Sendable {
        var status = CleanerStatus()
        /// Whether a round is in progress.
        var isBusy = false
        /// The logs whose last compaction failed, with the health finding, the retry time and the failure count.
        var failures: [TopicPartition: (finding: String, retryAt: MonotonicTime, count: Int)] =
            [:]
        /// The time of the round's start or its last I/O.
        var progressedAt = MonotonicTime.zero
    }

    init(
        options: Options, shards: [ReplicaShard], controlLoop: any EventLoop, pool: WorkerPool,
        wallClock: @escaping @Sendable () -> Int64, logger: Logger
    ) {
        currentOptions = Mutex(options)
        self.shards = shards
        self.wallClock = wallClock
        self.controlLoop = controlLoop
        self.logger = logger
        self.pool = pool
        throttle = IOThrottle(bytesPerSecond: options.maxBytesPerSecond)
    }

    var options: Options { currentOptions.withLock { $0 } }

    package var status: CleanerStatus { state.withLock { $0.status } }

    /// A round that neither reads nor writes for this long is stuck.
    private static let maxStall = Duration.seconds(60)
    /// Starts low, because a disk that was full for a moment should not stop compaction for minutes.
    private static let retryBackoff = Backoff(initial: .seconds(10), limit: .seconds(300))

    /// Returns the health findings for failed or stalled compactions.
    func problems(now: MonotonicTime) -> [String] {
        state.withLock { state in
            let idle = now - state.progressedAt
            let stall =
                "the log cleaner has made no progress for \(idle.components.seconds) s; check the disks in "
                + "`millrace cluster`, and restart this broker if they are healthy"
            return state.failures.values.map(\.finding).sorted()
                + (state.isBusy && idle >= Self.maxStall ? [stall] : [])
        }
    }

    /// Applies new options: the rate limit at once, and the others from the next round or log on.
    func update(_ new: Options) {
        guard new != options else { return }
        pool.grow(to: new.threads)
        currentOptions.withLock { $0 = new }
        throttle.setRate(new.maxBytesPerSecond)
        start()
    }

    /// Starts or restarts the timer.
    func start() {
        guard options.isEnabled else { return }
        let interval = TimeAmount.nanoseconds(options.backoff.nanoseconds)
        controlLoop.execute { [self] in
            guard !isStopped else { return }
            timer?.cancel()
            timer = controlLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) {
                [unowned self] _ in startRound()
            }
        }
    }

    /// Aborts running compactions and starts no more; shut down the pool to wait for them.
    func stop() async {
        throttle.stop()
        await withCheckedContinuation { continuation in
            controlLoop.execute { [self] in
                isStopped = true
                timer?.cancel()
                timer = nil
                continuation.resume()
            }
        }
    }

    // MARK: Rounds

    private func startRound() {
        let isFirst = state.withLock { state in
            defer { state.isBusy = true }
            if !state.isBusy { state.progressedAt = SystemClock.now }
            return !state.isBusy
        }
        guard isFirst, !isStopped else { return }
        let wallClock = wallClock()
        let found = shards.map { shard in
            shard.eventLoop.submit {
                shard.replicas.values.compactMap { $0.compactionCandidate(wallClock: wallClock) }
            }
        }
        EventLoopFuture.whenAllSucceed(found, on: controlLoop).whenComplete { [self] result in
            let candidates = (try? result.get())?.flatMap { $0 } ?? []
            pool.run { [self] in
                let due = dueCandidates(candidates, wallClock: wallClock)
                let queue = CleanerQueue(due, workers: min(due.count, options.threads))
                guard !due.isEmpty else { return endRound() }
                for _ in 0..<queue.workers {
                    pool.run { [self] in
                        while !throttle.isStopping, let candidate = queue.next() {
                            clean(candidate)
                        }
                        if queue.workerEnded() { endRound() }
                    }
                }
            }
        }
    }

    private func endRound() {
        state.withLock { $0.isBusy = false }
    }

    /// Returns the candidates that are due for compaction, most urgent first.
    private func dueCandidates(
        _ candidates: [CompactionCandidate], wallClock: Int64
    ) -> [CompactionCandidate] {
        let now = SystemClock.now
        let waiting = state.withLock { $0.failures.filter { $0.value.retryAt > now } }
        let present = Set(candidates.map(\.replica.id))
        var due: [(candidate: CompactionCandidate, backlog: CompactionBacklog)] = []
        var backlogs: [TopicPartition: CompactionBacklog] = [:]
        for var candidate in candidates {
            let id = candidate.replica.id
            do throws(LogError) {
                let backlog = try candidate.snapshot.backlog(by: candidate.policy, now: wallClock)
                backlogs[id] = backlog
                if !backlog.isDue(by: candidate.policy) { state.withLock { $0.failures[id] = nil } }
                guard backlog.isDue(by: candidate.policy), waiting[id] == nil else { continue }
                due.append((candidate, backlog))
            } catch {
                compactionFailed(candidate, error)
            }
        }
        state.withLock { state in
            state.status.backlogs = backlogs
            state.failures = state.failures.filter { present.contains($0.key) }
        }
        due.sort { left, right in
            if left.backlog.isOverdue != right.backlog.isOverdue { return left.backlog.isOverdue }
            return left.backlog.dirtyRatio > right.backlog.dirtyRatio
        }
        return due.map(\.candidate)
    }

    // MARK: One log

    private func clean(_ candidate: CompactionCandidate) {
        let id = candidate.replica.id
        let startTime = SystemClock.now
        state.withLock { $0.status.running[id] = 0 }
        defer { state.withLock { $0.status.running[id] = nil } }
        do throws(LogError) {
            let summary = try compact(candidate)
            state.withLock { $0.failures[id] = nil }
            guard let summary else { return }
            let duration = SystemClock.now - startTime
            state.withLock { $0.status.ended(id, summary, duration: duration) }
            log(summary, of: candidate.replica, duration: duration)
        } catch {
            compactionFailed(candidate, error)
        }
    }

    /// Compacts a log; returns `nil` if there was nothing to do, or a concurrent change invalidated the result.
    private func compact(
        _ candidate: CompactionCandidate
    ) throws(LogError) -> CompactionSummary? {
        let replica = candidate.replica
        var options = CompactionOptions(now: wallClock())
        options.offsetMapBytes = self.options.dedupeBufferBytes / max(1, self.options.threads)
        options.producerRetention = self.options.producerRetention
        options.purgeLimit = candidate.purgeLimit
        options.throttle = { [self, id = replica.id] bytes, fraction throws(LogError) in
            throttle.wait(for: bytes)
            if throttle.isStopping { throw .closed }
            state.withLock { state in
                state.status.running[id] = fraction
                state.progressedAt = SystemClock.now
            }
        }
        var compaction = try LogCompaction(
            candidate.snapshot, policy: candidate.policy, options: options)
        guard try compaction.prepare() else { return nil }
        while let segment = try compaction.next() {
            let retired = onLoop(of: replica) { replica.install(segment) } ?? nil
            // Also needed if the segment was not installed, to roll back the swap.
            try segment.finalizeSwap()
            guard let retired else { return nil }
            onLoop(of: replica) { replica.retention.delete(retired) }
        }
        guard try compaction.finish() else { return nil }
        let (end, snapshot) = (compaction.endOffset, candidate.snapshot)
        onLoop(of: replica) { replica.compacted(to: end, snapshot) }
        return compaction.summary
    }

    /// Runs `body` on the replica's event loop and waits for it; returns `nil` if the loop has shut down.
    @discardableResult
    private func onLoop<Value: Sendable>(
        of replica: Replica, _ body: @escaping @Sendable () -> Value
    ) -> Value? {
        try? replica.eventLoop.submit(body).wait()
    }

    private func compactionFailed(_ candidate: CompactionCandidate, _ error: LogError) {
        guard !throttle.isStopping else { return }
        let replica = candidate.replica
        let snapshot = candidate.snapshot
        guard onLoop(of: replica, { replica.compactionFailed(snapshot, error) }) == true else {
            return
        }
        state.withLock { state in
            let count = (state.failures[replica.id]?.count ?? 0) + 1
            state.status.failedRuns += 1
            let finding =
                "\(replica.name) cannot be compacted and keeps growing: \(error); compaction is retried at least every "
                + "five minutes, and `millrace log verify` checks the files of a stopped broker"
            state.failures[replica.id] = (
                finding, SystemClock.now + Self.retryBackoff.delay(after: count), count
            )
        }
        logger.error(
            "log compaction failed; retrying",
            metadata: ["partition": "\(replica.name)", "error": "\(error)"])
    }

    private func log(_ summary: CompactionSummary, of replica: Replica, duration: Duration) {
        logger.info(
            "compacted",
            metadata: [
                "partition": "\(replica.name)", "upTo": "\(summary.endOffset)",
                "bytesBefore": "\(summary.bytesBefore)", "bytesAfter": "\(summary.bytesAfter)",
                "segmentsBefore": "\(summary.segmentsBefore)",
                "segmentsAfter": "\(summary.segmentsAfter)", "kept": "\(summary.keptRecords)",
                "superseded": "\(summary.supersededRecords)",
                "aborted": "\(summary.abortedRecords)",
                "withoutKey": "\(summary.keylessRecords)",
                "tombstonesRemoved": "\(summary.removedTombstones)",
                "markersRemoved": "\(summary.removedMarkers)",
                "milliseconds": "\(duration.milliseconds)",
            ])
    }
}

extension LogCleaner.Options {
    init(_ configuration: NodeConfiguration) {
        isEnabled = configuration.cleanerEnabled
        threads = configuration.cleanerThreads
        backoff = configuration.cleanerBackoff
        dedupeBufferBytes = configuration.cleanerDedupeBufferSize
        maxBytesPerSecond = configuration.cleanerMaxBytesPerSecond
        producerRetention = configuration.producerIDExpiration
    }

    /// Returns these options with the broker's dynamic configs applied.
    func overridden(by image: MetadataImage, for broker: NodeID) -> Self {
        func apply<Value>(_ setting: Setting<Value>, to option: inout Value) {
            if let value = image.value(of: setting, for: .broker(broker)) { option = value }
        }
        var options = self
        apply(Settings.all.cleanerThreads, to: &options.threads)
        apply(Settings.all.cleanerBackoff, to: &options.backoff)
        apply(Settings.all.cleanerDedupeBufferSize, to: &options.dedupeBufferBytes)
        // A map that can't be allocated would crash every broker, and again after each restart.
        let memory = sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
        options.dedupeBufferBytes = min(
            options.dedupeBufferBytes, max(dedupeBufferBytes, memory / 4))
        apply(Settings.all.cleanerMaxBytesPerSecond, to: &options.maxBytesPerSecond)
        apply(Settings.all.producerIDExpiration, to: &options.producerRetention)
        return options
    }
}
