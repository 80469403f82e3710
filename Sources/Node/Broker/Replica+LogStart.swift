import Configuration
import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// What is going on with a replica's log start.
struct StartMoves {
    struct Request {
        var start: Offset
        var done: (Result<Void, LogError>) -> Void
    }

    /// Whether a storage thread finds out what is too old.
    var isSurveying = false
    /// The requests for which the log start is being moved; `nil` while it isn't.
    var underWay: [Request]?
    /// The requests that come next, all at once.
    var requested: [Request] = []
    /// After a failure the leader's start is not followed before this.
    var retryAt = MonotonicTime.zero
    /// Called when no move is under way any more.
    var waiters: [() -> Void] = []

    /// Whether the log has to stay where it is.
    var isBusy: Bool { isSurveying || underWay != nil }
}

/// Moving the log start: by retention and on request as the leader, behind the leader as a follower.
///
/// One move at a time. Each begins when all below the new start is durable; the new start is noted on a
/// storage thread, takes effect here, and then the files are removed, again on a storage thread.
extension Replica {
    /// Follows the leader's log start, as far as that is committed here.
    ///
    /// - Returns: whether the log start is on its way; see `afterFlushAndStartMove`.
    func followStart(_ leadersStart: Offset) -> Bool {
        guard let log, let follower else { return false }
        let start = min(leadersStart, follower.highWatermark)
        guard start > log.logStartOffset, shard.now >= startMoves.retryAt else { return false }
        moveStart(to: start)
        return true
    }

    /// Calls `body` once what was appended is durable, if the leader waits for that, and the log start has
    /// moved.
    func afterFlushAndStartMove(_ body: @escaping () -> Void) {
        let afterFlush: () -> Void = { [self] in
            if startMoves.underWay != nil { startMoves.waiters.append(body) } else { body() }
        }
        guard let follower, settings.flushPolicy == .commit,
            follower.core.durableEnd < follower.core.logEndOffset
        else { return afterFlush() }
        whenDurable(to: follower.core.logEndOffset, afterFlush)
    }

    /// Moves the log start up to `start`, which is committed, and removes what lies below.
    func moveStart(
        to start: Offset, _ done: @escaping (Result<Void, LogError>) -> Void = { _ in }
    ) {
        startMoves.requested.append(StartMoves.Request(start: start, done: done))
        if startMoves.underWay == nil { beginMove() }
    }

    private func beginMove() {
        guard let start = startMoves.requested.map(\.start).max() else { return }
        startMoves.underWay = startMoves.requested
        startMoves.requested = []
        guard let log, log.durableOffset < start else { return noteStart(start) }
        // If the log started above what is durable, a loss of records would go unnoticed after a crash.
        whenDurable(to: start) { [self] in noteStart(start) }
        flushSoon()
    }

    private func noteStart(_ start: Offset) {
        guard let inService else { return endMove(.failure(.closed)) }
        let log = inService.log
        // What was committed when the move was asked for may have been lost since, by an unclean election.
        let committed = leader?.highWatermark ?? follower?.highWatermark ?? highWatermark
        guard start <= committed else {
            return endMove(
                .failure(
                    .offsetOutOfRange(
                        start, valid: log.logStartOffset...max(committed, log.logStartOffset))))
        }
        let ticket: LogStartTicket?
        do throws(LogError) {
            ticket = try log.prepareStart(start)
        } catch {
            storageFailed(error)
            return endMove(.failure(error))
        }
        guard let ticket else { return endMove(.success(())) }
        inService.disk.threads.run { [self] in
            let result: Result<Void, LogError>
            do throws(LogError) {
                result = .success(try ticket.perform())
            } catch {
                result = .failure(error)
            }
            eventLoop.execute { self.startNoted(ticket, result) }
        }
    }

    private func startNoted(_ ticket: LogStartTicket, _ result: Result<Void, LogError>) {
        guard let log else { return endMove(.failure(.closed)) }
        if case .failure(let error) = result {
            storageFailed(error, during: .note)
            return endMove(result)
        }
        let old = log.logStartOffset
        let retired = log.completeStart(ticket)
        // Otherwise the log was truncated meanwhile, and starts where the truncation left it.
        guard log.logStartOffset > old else { return endMove(.failure(.closed)) }
        highWatermark = max(highWatermark, log.logStartOffset)
        leader?.startMoved(to: log.logStartOffset)
        follower?.core.startMoved(to: log.logStartOffset)
        environment.logger.info(
            "the log starts later",
            metadata: [
                "partition": "\(name)", "from": "\(old)", "to": "\(log.logStartOffset)",
                "segments": "\(retired?.count ?? 0)", "bytes": "\(retired?.byteCount ?? 0)",
            ])
        leader?.wakeFollowers()
        if let retired { remove(retired) }
        endMove(.success(()))
    }

    private func endMove(_ result: Result<Void, LogError>) {
        let ended = startMoves.underWay ?? []
        startMoves.underWay = nil
        if case .failure(let error) = result, !isClosed, offlineReason == nil {
            // The leader's log start comes with each of its answers, and is not to be tried each time.
            startMoves.retryAt = shard.now + Self.startRetryDelay
            askForStartLater()
            environment.logger.warning(
                "the log start could not be moved",
                metadata: ["partition": "\(name)", "error": "\(error)"])
        }
        for move in ended { move.done(result) }
        // Whoever was told may have begun the next one.
        if startMoves.underWay == nil { beginMove() }
        guard startMoves.underWay == nil else { return }
        let waiters = startMoves.waiters
        startMoves.waiters = []
        for waiter in waiters { waiter() }
    }

    private static let startRetryDelay = Duration.seconds(1)

    /// Has the leader tell its log start once more: where nothing else happens it tells it once.
    private func askForStartLater() {
        eventLoop.scheduleTask(in: .nanoseconds(Self.startRetryDelay.nanoseconds)) { [self] in
            guard let follower else { return }
            environment.fetchers.moved(id, leader: follower.leader, to: follower.position)
        }
    }

    /// Renames the files now and removes them a little later, when whoever reads them has finished.
    func remove(_ retired: RetiredSegments) {
        let environment = environment
        let run: @Sendable (@escaping @Sendable () -> Void) -> Void =
            inService?.disk.threads.run ?? environment.onPool
        // A full disk needs the room at once; whoever still reads these files has to begin anew.
        let isUrgent = inService?.disk.isFull ?? false
        let delay = TimeAmount.nanoseconds(isUrgent ? 0 : settings.fileDeleteDelay.nanoseconds)
        let name = name
        let eventLoop = eventLoop
        let attempt: @Sendable (String, () throws(LogError) -> Void) -> Void = { what, body in
            do throws(LogError) {
                try body()
            } catch {
                // The next start finishes it.
                environment.logger.error(
                    "can't \(what) old segments",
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
