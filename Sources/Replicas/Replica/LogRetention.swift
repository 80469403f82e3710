import Configuration
package import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// A DeleteRecords request that waits until the new log start offset has reached all in-sync replicas.
struct PendingDeletion {
    var start: Offset
    var deadline: MonotonicTime
    var completion: (Result<Offset, Failure>) -> Void
}

/// Advances the log start offset: on a leader by retention or DeleteRecords, on a follower to match the leader.
///
/// One advance runs at a time. It waits until the log is durable up to the new start, checkpoints the start on a
/// storage thread, applies it on the event loop, and then deletes the segments on a storage thread.
package struct LogRetention: ReplicaComponent {
    fileprivate struct Request {
        var start: Offset
        var completion: (Result<Void, LogError>) -> Void
    }

    struct State {
        /// Whether a storage thread is scanning for expired segments.
        fileprivate var isScanning = false
        /// The requests that the running advance serves; empty if none is running.
        fileprivate var running: [Request] = []
        /// The requests that the next advance serves together.
        fileprivate var queued: [Request] = []
        /// After a failure, a follower ignores the leader's log start offset until this time.
        fileprivate var retryAt = MonotonicTime.zero
        fileprivate var idleWaiters: [() -> Void] = []
    }

    private static let retryDelay = Duration.seconds(1)

    let replica: Replica

    /// Whether a storage thread may be using the log's files, so that the log must not be moved or truncated.
    var isBusy: Bool { replica.retentionState.isScanning || isAdvancing }

    private var isAdvancing: Bool { !replica.retentionState.running.isEmpty }

    // MARK: Retention

    /// Deletes the segments that exceed the topic's retention limits at `wallClock`, in milliseconds since 1970.
    func enforce(wallClock: Int64) {
        eventLoop.preconditionInEventLoop()
        do throws(LogError) {
            try log?.rollByWallClock(now: wallClock)
        } catch {
            replica.storageFailed(error)
        }
        guard let opened = replica.inService, let leader, !replica.retentionState.isScanning,
            let policy = replica.settings.retention, !policy.removesNothing
        else { return }
        // S10: retention removes only segments below the high watermark.
        let scan = opened.log.retentionSnapshot(below: leader.highWatermark)
        guard !scan.isEmpty else { return }
        replica.retentionState.isScanning = true
        opened.disk.threads.run {
            var scan = scan
            let result = Result { () throws(LogError) in
                try scan.logStartOffset(by: policy, now: wallClock)
            }
            eventLoop.execute { [scan] in scanCompleted(scan, result) }
        }
    }

    private func scanCompleted(_ scan: RetentionSnapshot, _ result: Result<Offset?, LogError>) {
        replica.retentionState.isScanning = false
        // If another broker leads by now, it enforces retention itself.
        guard let log, leader != nil else { return }
        do throws(LogError) {
            guard let found = try result.get(),
                let start = try log.revalidateLogStart(found, by: scan)
            else { return }
            advanceStart(to: start)
        } catch {
            // The scanned files may have been removed meanwhile.
            if !log.isOutdated(scan) { replica.storageFailed(error) }
            guard replica.offlineReason == nil else { return }
            environment.logger.warning(
                "the retention check failed; retrying later",
                metadata: ["partition": "\(name)", "error": "\(error)"])
        }
    }

    // MARK: Deleting records

    /// Deletes the records below `offset`, or all committed ones, from every in-sync replica.
    ///
    /// `completion` receives the new log start offset, on the replica's event loop.
    package func deleteRecords(
        before offset: Offset?, timeout: Duration,
        completion: @escaping (Result<Offset, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        let start: Offset
        do throws(Failure) {
            start = try deletionStart(offset)
        } catch {
            return completion(.failure(error))
        }
        let pending = PendingDeletion(
            start: start, deadline: shard.now + timeout, completion: completion)
        advanceStart(to: start) { result in
            if case .failure(let error) = result {
                let message = "the records of \(name) were not deleted: \(error)"
                return completion(.failure(Failure(error.code, message)))
            }
            guard let leader else { return completion(.failure(replica.unavailable())) }
            leader.deletions.append(pending)
            replica.timer.arm()
            confirmDeletions()
        }
    }

    private func deletionStart(_ offset: Offset?) throws(Failure) -> Offset {
        guard let log, leader != nil else { throw replica.unavailable() }
        guard replica.settings.retention != nil else {
            throw Failure(
                .policyViolation,
                "the cleanup.policy of '\(replica.topic)' is compact only; records can be deleted only if"
                    + " it includes delete")
        }
        let latest = try replica.latestOffset()
        let start = offset ?? latest
        guard start >= 0, start <= latest else {
            throw Failure(
                .offsetOutOfRange,
                "\(name) has committed offsets up to \(latest); records before \(start) can't be"
                    + " deleted")
        }
        return max(start, log.logStartOffset)
    }

    /// Completes the deletions whose log start offset has reached every in-sync replica.
    func confirmDeletions() {
        guard let leader, !leader.deletions.isEmpty else { return }
        let reached = leader.core.lowWatermark
        for deletion in takeDeletions(of: leader, where: { $0.start <= reached }) {
            deletion.completion(.success(leader.core.logStartOffset))
        }
    }

    func failOverdueDeletions(of leader: LeadingReplica, now: MonotonicTime) {
        for deletion in takeDeletions(of: leader, where: { $0.deadline <= now }) {
            let error = Failure(
                .requestTimedOut,
                "the records of \(name) are deleted on the leader, but not yet on every in-sync replica;"
                    + " the deletion continues in the background")
            deletion.completion(.failure(error))
        }
    }

    /// Fails the deletions of a leader epoch that has ended.
    func failDeletions(of leader: LeadingReplica) {
        for deletion in takeDeletions(of: leader, where: { _ in true }) {
            deletion.completion(.failure(replica.unavailable()))
        }
    }

    private func takeDeletions(
        of leader: LeadingReplica, where matches: (PendingDeletion) -> Bool
    ) -> [PendingDeletion] {
        let taken = leader.deletions.filter(matches)
        if !taken.isEmpty { leader.deletions.removeAll(where: matches) }
        return taken
    }

    // MARK: The log start offset

    /// Adopts the leader's log start offset, up to this follower's high watermark (P18).
    ///
    /// - Returns: whether an advance was requested; see `whenLogStartAdvanced`.
    func follow(leaderStart: Offset) -> Bool {
        guard let log, let follower = replica.follower else { return false }
        let start = min(leaderStart, follower.highWatermark)
        guard start > log.logStartOffset, shard.now >= replica.retentionState.retryAt else {
            return false
        }
        advanceStart(to: start)
        return true
    }

    /// Calls `body` once no advance of the log start offset is running.
    func whenLogStartAdvanced(_ body: @escaping () -> Void) {
        if isAdvancing { replica.retentionState.idleWaiters.append(body) } else { body() }
    }

    private func advanceStart(
        to start: Offset, _ completion: @escaping (Result<Void, LogError>) -> Void = { _ in }
    ) {
        replica.retentionState.queued.append(Request(start: start, completion: completion))
        startNextAdvance()
    }

    private func startNextAdvance() {
        let requests = replica.retentionState.queued
        guard !isAdvancing, let start = requests.map(\.start).max() else { return }
        replica.retentionState.running = requests
        replica.retentionState.queued = []
        guard let log, log.durableOffset < start else { return checkpoint(start) }
        // If the log started above its durable end, a loss of records would go unnoticed after a crash.
        replica.flusher.whenDurable(to: start) { checkpoint(start) }
        replica.flusher.schedule()
    }

    private func checkpoint(_ start: Offset) {
        guard let opened = replica.inService else { return endAdvance(.failure(.closed)) }
        let (log, committed) = (opened.log, replica.highWatermark)
        // P18: an unclean election may have lowered the high watermark since the request.
        guard start <= committed else {
            let valid = log.logStartOffset...max(committed, log.logStartOffset)
            return endAdvance(.failure(.offsetOutOfRange(start, valid: valid)))
        }
        do throws(LogError) {
            guard let ticket = try log.prepareLogStartAdvance(start) else {
                return endAdvance(.success(()))
            }
            opened.disk.threads.run {
                let result = Result { () throws(LogError) in try ticket.perform() }
                eventLoop.execute { checkpointCompleted(ticket, result) }
            }
        } catch {
            replica.storageFailed(error)
            endAdvance(.failure(error))
        }
    }

    private func checkpointCompleted(_ ticket: LogStartTicket, _ result: Result<Void, LogError>) {
        guard let log else { return endAdvance(.failure(.closed)) }
        if case .failure(let error) = result {
            replica.storageFailed(error, during: .checkpoint)
            return endAdvance(result)
        }
        let old = log.logStartOffset
        let retired = log.completeLogStartAdvance(ticket)
        // Otherwise the log was truncated meanwhile, and starts where the truncation left it.
        guard log.logStartOffset > old else { return endAdvance(.failure(.closed)) }
        replica.logStartAdvanced(to: log.logStartOffset)
        environment.logger.info(
            "advanced the log start offset",
            metadata: [
                "partition": "\(name)", "from": "\(old)", "to": "\(log.logStartOffset)",
                "segments": "\(retired?.count ?? 0)", "bytes": "\(retired?.byteCount ?? 0)",
            ])
        leader?.wakeFollowers()
        if let retired { delete(retired) }
        endAdvance(.success(()))
    }

    private func endAdvance(_ result: Result<Void, LogError>) {
        let ended = replica.retentionState.running
        replica.retentionState.running = []
        if case .failure(let error) = result, !replica.isClosed, replica.offlineReason == nil {
            // Every fetch response carries the leader's log start offset; do not retry on each one.
            replica.retentionState.retryAt = shard.now + Self.retryDelay
            // P18: on an idle partition, the leader sends it again only if the follower reports its position.
            eventLoop.scheduleTask(in: .nanoseconds(Self.retryDelay.nanoseconds)) {
                replica.reportFetchPosition()
            }
            environment.logger.warning(
                "failed to advance the log start offset",
                metadata: ["partition": "\(name)", "error": "\(error)"])
        }
        for request in ended { request.completion(result) }
        startNextAdvance()
        guard !isAdvancing else { return }
        let waiters = replica.retentionState.idleWaiters
        replica.retentionState.idleWaiters = []
        for waiter in waiters { waiter() }
    }

    /// Renames the files of retired segments now, and deletes them after a delay that lets reads finish.
    func delete(_ retired: RetiredSegments) {
        let (environment, eventLoop, name) = (self.environment, self.eventLoop, self.name)
        let disk = replica.inService?.disk
        let run: @Sendable (@escaping @Sendable () -> Void) -> Void =
            disk?.threads.run ?? environment.onStorageThread
        // A full disk needs the space at once; reads of these files have to start over.
        let delay = TimeAmount.nanoseconds(
            disk?.isFull == true ? 0 : replica.settings.fileDeleteDelay.nanoseconds)
        let attempt: @Sendable (String, () throws(LogError) -> Void) -> Void = { action, body in
            do throws(LogError) {
                try body()
            } catch {
                // Recovery removes the files at the next start.
                environment.logger.error(
                    "failed to \(action) old segments",
                    metadata: ["partition": "\(name)", "error": "\(error)"])
            }
        }
        run {
            attempt("rename") { () throws(LogError) in try retired.rename() }
            eventLoop.scheduleTask(in: delay) {
                run {
                    attempt("remove") { () throws(LogError) in try retired.remove() }
                }
            }
        }
    }
}
