import Configuration
import Essentials
import NIOCore
import Replication
import Storage

/// Makes a replica's log durable, as its `flush.policy` requires.
///
/// `FlushPipeline` decides when a flush starts. Each covers everything that is not durable yet, so they may complete in
/// any order. The shard submits the flushes, and the rest of the replica sees only `Replica.madeDurable`.
struct ReplicaFlusher: ReplicaComponent {
    struct State {
        /// Whether the shard calls `takeScheduled` at the end of this turn of the event loop.
        fileprivate var isScheduled = false
        var pipeline = FlushPipeline()
        /// Whether a flush was requested while another one was running, and has not started yet.
        fileprivate var needsAnotherFlush = false
        fileprivate var isRetryScheduled = false
        fileprivate var hasAcknowledgedUnsynced = false
        fileprivate var waiters: [(end: Offset, body: () -> Void)] = []
        /// When the last flush started, from which `flush.policy=interval` counts.
        fileprivate var intervalStart = MonotonicTime.zero
        /// The end offset of the last flush that started.
        fileprivate var requestedEnd: Offset = 0
    }

    let replica: Replica

    /// Whether `flush.policy` has ever let this replica confirm records before they were durable.
    var hasAcknowledgedUnsynced: Bool { replica.flushState.hasAcknowledgedUnsynced }

    func logOpened(_ log: Log) {
        replica.flushState.intervalStart = shard.now
        replica.flushState.requestedEnd = log.durableOffset
    }

    /// Prepares for `settings`, which are about to replace the replica's.
    func willApply(_ settings: ReplicaSettings) {
        if settings.flushPolicy == .interval, replica.settings.flushPolicy != .interval {
            replica.flushState.intervalStart = shard.now
        }
        if settings.flushPolicy != .commit { replica.flushState.hasAcknowledgedUnsynced = true }
    }

    // MARK: Requesting flushes

    /// Starts a flush at the end of this turn of the event loop, or as soon as the running flushes allow.
    ///
    /// The flushes of all partitions of the loop are submitted together, so that they wake one thread.
    func schedule() {
        guard !replica.flushState.isScheduled else { return }
        replica.flushState.isScheduled = true
        shard.flushSoon(replica)
    }

    /// Schedules a flush after an append, if the flush policy requires one now.
    func recordsAppended() {
        switch replica.settings.flushPolicy {
        case .commit: schedule()
        case .interval:
            guard let log else { return }
            // A truncation also removes flushed records.
            let requestedEnd = min(replica.flushState.requestedEnd, log.logEndOffset)
            replica.flushState.requestedEnd = requestedEnd
            if log.logEndOffset - requestedEnd >= replica.settings.flushMessages { schedule() }
        case .os: break
        }
    }

    /// Whether records are waiting for the flush interval to elapse.
    var needsTimer: Bool {
        guard replica.settings.flushPolicy == .interval, let log else { return false }
        return log.durableOffset < log.logEndOffset
    }

    func tick(now: MonotonicTime) {
        if needsTimer, now - replica.flushState.intervalStart > replica.settings.flushInterval {
            schedule()
        }
    }

    // MARK: Running flushes

    /// Returns the flush to submit; `nil` without a log, or if it has to wait for a running flush.
    func takeScheduled() -> (ticket: FlushTicket, disk: ReplicaDisk)? {
        replica.flushState.isScheduled = false
        guard let opened = replica.inService, mayStartFlush(of: opened.log) else { return nil }
        let ticket = opened.log.prepareFlush(keepsCache: expectsReaders)
        replica.flushState.pipeline.started(isLarge: ticket.isLarge, now: shard.now)
        replica.flushState.intervalStart = shard.now
        replica.flushState.requestedEnd = ticket.end
        return (ticket, opened.disk)
    }

    /// Returns whether a flush may start now; if not, schedules it again when that may have changed.
    private func mayStartFlush(of log: Log) -> Bool {
        let now = shard.now
        let decision = replica.flushState.pipeline.decide(
            hasNewRecords: log.logEndOffset > replica.flushState.requestedEnd, now: now)
        replica.flushState.needsAnotherFlush = decision != .start
        if case .waitUntil(let time) = decision, !replica.flushState.isRetryScheduled {
            replica.flushState.isRetryScheduled = true
            eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds((time - now).nanoseconds)) {
                replica.flushState.isRetryScheduled = false
                if replica.flushState.needsAnotherFlush { schedule() }
            }
        }
        return decision == .start
    }

    /// Whether the records are likely to be read soon: by consumers, followers or the cleaner.
    private var expectsReaders: Bool {
        guard let follower = replica.follower, replica.settings.compaction == nil else {
            return true
        }
        return follower.lastClientRead.map { shard.now - $0 < Self.readerIdleTime } ?? false
    }

    /// How long after its last client read a follower keeps new records in the page cache.
    private static let readerIdleTime = Duration.seconds(60)

    func completed(_ ticket: FlushTicket, _ result: Result<Void, LogError>) {
        eventLoop.preconditionInEventLoop()
        replica.flushState.pipeline.completed(now: shard.now)
        guard let log else { return }
        if case .failure(let error) = result {
            // P1, S6: after a failed fsync the page cache may never reach the disk, so none of it counts as durable.
            replica.storageFailed(error, during: .flush)
            return
        }
        let durableEnd = log.completeFlush(ticket)
        replica.madeDurable(to: durableEnd)
        if replica.flushState.needsAnotherFlush { schedule() }
        releaseWaiters(upTo: durableEnd)
    }

    // MARK: Waiting for flushes

    /// Calls `body` once the log is durable below `end`, or the role ends, or the log is truncated.
    func whenDurable(to end: Offset, _ body: @escaping () -> Void) {
        replica.flushState.waiters.append((end, body))
    }

    /// Calls the waiters that need no more than `durableEnd`; by default, all of them.
    func releaseWaiters(upTo durableEnd: Offset = .max) {
        guard !replica.flushState.waiters.isEmpty else { return }
        let due = replica.flushState.waiters.filter { $0.end <= durableEnd }
        replica.flushState.waiters.removeAll { $0.end <= durableEnd }
        for waiter in due { waiter.body() }
    }
}
