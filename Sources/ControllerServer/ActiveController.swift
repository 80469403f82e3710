package import Controller
package import Essentials
import HashTreeCollections
package import Logging
package import Metadata
package import NIOCore
package import Quorum

/// The part of the quorum that the controller writes its changes to.
package protocol ProposalLog: AnyObject {
    /// Appends one atomic batch, not yet committed, and returns its last offset.
    func propose(_ records: [[UInt8]], epoch: LeaderEpoch) throws(QuorumError) -> Offset
    var logEndOffset: Offset { get }
    /// Completes with the commit offset once a majority, asked after this call, has confirmed that this node leads.
    func read(_ completion: @escaping (Result<Offset, QuorumError>) -> Void)
}

extension QuorumNode: ProposalLog {}

/// Maintains the committed metadata image, and runs commands while this node is the active controller.
///
/// States: *standby*; *active*, from `startedLeading` to `stoppedLeading`. A command sees the speculative image, and
/// its records are proposed immediately. Its response, even an error, waits until everything that it was based on is
/// committed. A response without records also waits until a majority confirms the leadership. When the leadership ends,
/// the speculative state is dropped and pending responses fail.
package final class ActiveController: QuorumListener, @unchecked Sendable {
    // Sendable: all state is confined to `eventLoop`.

    /// A response that waits until the log is committed up to `end`.
    fileprivate struct Pending {
        let end: Offset
        /// Whether records were proposed, which may still commit after the leadership ends.
        let hasRecords: Bool
        let complete: (Failure?) -> Void
    }

    final class Leadership {
        let epoch: LeaderEpoch
        var state: ControllerState
        fileprivate var pending: [Pending] = []
        /// Reads that wait for confirmation of the leadership.
        var unconfirmedReads: [UInt64: (Failure?) -> Void] = [:]
        var lastReadID: UInt64 = 0
        /// Confirmed reads that wait until the image reaches their offset.
        var reads: [(offset: Offset, complete: (Failure?) -> Void)] = []
        /// Whether a balancing plan is being computed.
        var isBalancing = false
        var nextBalance = MonotonicTime.zero

        init(epoch: LeaderEpoch, state: ControllerState) {
            self.epoch = epoch
            self.state = state
        }

        var hasPendingChanges: Bool { !pending.isEmpty }
    }

    /// The limit on pending responses and reads.
    private static let maxPending = 20_000

    let eventLoop: any EventLoop
    private let local: NodeID
    /// While this node leads, the leadership's state has a copy that must be updated too.
    var options: ControllerOptions
    let logger: Logger
    let log: () -> (any ProposalLog)?
    private let leaderAddress: () -> String?
    package var committed = MetadataImage() {
        didSet { onCommitted?(committed) }
    }
    /// The append time of the last committed batch, in milliseconds since 1970.
    var committedTimestamp: Int64 = -1
    /// For the timeline, since records name topics by id.
    private(set) var deletedNames = DeletedTopicNames()
    private(set) var leadership: Leadership?
    /// Whether a committed record could not be applied; `committed` then no longer changes.
    private(set) var hasFailed = false

    /// The first records of a new cluster, written when this controller was formatted.
    package var bootstrapRecords: () -> [[UInt8]] = { [] }

    package var onActive: (() -> Void)?
    /// Called when the known quorum leader changes, also to none.
    package var onLeaderChange: (() -> Void)?
    /// Called with each new committed image.
    package var onCommitted: ((MetadataImage) -> Void)?
    /// Called with committed partition leader elections.
    package var onElections: (([Election]) -> Void)?
    /// Called with the committed image when its configs may have changed.
    package var onConfigsChanged: ((MetadataImage) -> Void)?
    /// Called when this controller must stop, because continuing would give a wrong image.
    package var onFailure: ((any Error) -> Void)?

    /// - Parameters:
    ///   - log: the quorum, once it exists.
    ///   - leaderAddress: the quorum leader's id and address for error messages, if known.
    package init(
        local: NodeID, options: ControllerOptions, eventLoop: any EventLoop, logger: Logger,
        log: @escaping () -> (any ProposalLog)?, leaderAddress: @escaping () -> String?
    ) {
        self.local = local
        self.options = options
        self.eventLoop = eventLoop
        self.logger = logger
        self.log = log
        self.leaderAddress = leaderAddress
    }

    package var isActive: Bool { leadership != nil }

    /// Returns the `NOT_CONTROLLER` error, which names the active controller if it is known.
    func notController() -> Failure {
        Failure(
            .notController,
            "controller \(local) is not the active controller; "
                + (leaderAddress().map { "send the request to \($0)" }
                    ?? "an election is in progress, retry shortly"))
    }

    // MARK: Commands

    /// Runs a command, proposes its records, and completes once they are committed.
    func submit<Reply: Sendable>(
        _ command: (inout ControllerState, MonotonicTime) throws(Failure) ->
            ControllerResult<Reply>,
        completion: @escaping (Result<Reply, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard let leadership, let log = log() else {
            return completion(.failure(notController()))
        }
        if let refusal = overloadError(leadership) { return completion(.failure(refusal)) }
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        do throws(Failure) {
            let result = try command(&leadership.state, SystemClock.now)
            guard result.isEmpty else { return perform(result, completion: completion) }
            // Without records, no commit proves that this node still leads; a newer leader might respond differently.
            perform(result) { [weak self] outcome in
                guard let self, case .success = outcome else { return completion(outcome) }
                confirmLeadership { completion($0.map { .failure($0) } ?? outcome) }
            }
        } catch {
            refuse(error) { [weak self] outcome in
                guard let self else { return completion(outcome) }
                confirmLeadership { completion($0.map { .failure($0) } ?? outcome) }
            }
        }
    }

    /// Returns an error if too many requests are pending.
    func overloadError(_ leadership: Leadership) -> Failure? {
        let count =
            leadership.pending.count + leadership.unconfirmedReads.count + leadership.reads.count
        guard count >= Self.maxPending else { return nil }
        return Failure(
            status: .resourceExhausted, code: .throttlingQuotaExceeded,
            "\(count) requests are waiting for the metadata quorum; try again later")
    }

    /// Renews a broker's session.
    ///
    /// A commit backlog must not fence live brokers, so heartbeats are exempt from `maxPending`, and a response that
    /// only reflects committed state is sent immediately.
    func heartbeat(
        _ request: HeartbeatRequest,
        completion: @escaping (Result<HeartbeatReply, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard let leadership, let log = log() else {
            return completion(.failure(notController()))
        }
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        do throws(Failure) {
            let result = try leadership.state.heartbeat(request, now: SystemClock.now)
            if result.isEmpty, !request.wantsShutdown,
                let broker = committed.brokers[request.broker], broker.epoch == request.epoch,
                broker.fenced == result.reply.isFenced
            {
                return completion(.success(result.reply))
            }
            perform(result, completion: completion)
        } catch {
            refuse(error, completion: completion)
        }
    }

    /// R23: an error may be based on uncommitted changes, so it waits for them too.
    private func refuse<Reply: Sendable>(
        _ error: Failure, completion: @escaping (Result<Reply, Failure>) -> Void
    ) {
        awaitCommit(hasRecords: false) { completion(.failure($0 ?? error)) }
    }

    private func perform<Reply: Sendable>(
        _ result: ControllerResult<Reply>,
        completion: @escaping (Result<Reply, Failure>) -> Void
    ) {
        guard let leadership, let log = log() else {
            return completion(.failure(notController()))
        }
        if !result.isEmpty {
            var last: Offset?
            do throws(QuorumError) {
                for batch in result.batches {
                    last = try log.propose(
                        batch.map { $0.encoded() }, epoch: leadership.epoch)
                }
                leadership.state.applySpeculatively(result)
                invariant(
                    leadership.state.image.nextOffset == last.map { $0 + 1 },
                    "the speculative image ends at \(leadership.state.image.nextOffset), but the last appended offset is "
                        + "\(last.map(String.init) ?? "none")")
            } catch {
                if let last {
                    if case .batchTooLarge = error {
                        invariant(false, "a batch after offset \(last) is too large: \(error)")
                    }
                    // The leadership is ending. The batches already appended may still be committed.
                    logger.debug(
                        "metadata change was only partly appended", metadata: ["after": "\(last)"])
                    return completion(.failure(leadershipLostError(hasRecords: true)))
                }
                if case .batchTooLarge = error {
                    logger.error("metadata change is too large", metadata: ["error": "\(error)"])
                    return completion(.failure(Failure(.recordListTooLarge, "\(error)")))
                }
                logger.debug("proposal refused", metadata: ["error": "\(error)"])
                return completion(.failure(notController()))
            }
        }
        awaitCommit(hasRecords: !result.isEmpty) { [weak self] error in
            if let error { return completion(.failure(error)) }
            self?.logElections(result.elections)
            if !result.elections.isEmpty { self?.onElections?(result.elections) }
            completion(.success(result.reply))
        }
    }

    /// Calls `complete` once all records behind the speculative image are committed.
    ///
    /// R23: commit before effect. Command results wait here, so nothing uncommitted leaves the controller.
    private func awaitCommit(hasRecords: Bool, _ complete: @escaping (Failure?) -> Void) {
        // The leadership may have ended while its last record was being appended.
        guard let leadership else { return complete(leadershipLostError(hasRecords: hasRecords)) }
        let end = leadership.state.image.nextOffset
        if end <= committed.nextOffset, leadership.pending.isEmpty {
            complete(nil)
        } else {
            leadership.pending.append(
                Pending(end: end, hasRecords: hasRecords, complete: complete))
        }
    }

    // MARK: Timers

    /// Fences brokers whose sessions have expired; call it at least every `options.maxCheckGap`.
    package func checkSessions() {
        eventLoop.preconditionInEventLoop()
        guard let leadership, let log = log() else { return }
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        while let result = leadership.state.expireSessions(now: SystemClock.now) {
            var isProposed = true
            perform(result) { if case .failure = $0 { isProposed = false } }
            // A failed proposal most likely means that the quorum is about to call `stoppedLeading`.
            guard isProposed, self.leadership === leadership else { return }
        }
    }

    /// Moves leaderships off unreachable brokers, or else back to preferred replicas, unless a change is pending.
    package func balanceLeaders(limit: Int) {
        eventLoop.preconditionInEventLoop()
        guard let leadership, !leadership.hasPendingChanges, let log = log() else { return }
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        var result = leadership.state.replaceUnreachableLeaders(limit: limit)
        if result.isEmpty {
            result = leadership.state.balanceLeaders(limit: limit, now: SystemClock.now)
        }
        if !result.isEmpty { perform(result) { _ in } }
    }

    /// Elects leaders by comparing logs, where no replica is certain to have all committed records.
    package func electByLogComparison() {
        eventLoop.preconditionInEventLoop()
        guard let leadership, let log = log() else { return }
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        let result = leadership.state.electByLogComparison(now: SystemClock.now)
        if !result.isEmpty { perform(result) { _ in } }
    }

    /// Fences a broker whose process is known to be dead.
    func fenceDeadBroker(_ broker: NodeID, epoch: BrokerEpoch) {
        eventLoop.preconditionInEventLoop()
        guard let leadership, let log = log() else { return }
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        if let result = leadership.state.fenceDeadBroker(broker, epoch: epoch) {
            perform(result) { _ in }
        }
    }

    // MARK: QuorumListener

    package func committed(_ batch: CommittedBatch) {
        eventLoop.preconditionInEventLoop()
        guard !hasFailed else { return }
        var offset = batch.baseOffset
        var records: [MetadataRecord] = []
        var hasConfigs = false
        let before = committed
        // R22: the batch is applied to a copy, so the image never shows part of one.
        var image = committed
        do {
            for bytes in batch.records {
                let record = try MetadataRecord(decoding: bytes)
                if case .removeTopic(let id) = record, let topic = image.topics[id] {
                    deletedNames.add(topic.name, of: id)
                }
                try image.apply(record, at: offset)
                if case .config = record { hasConfigs = true }
                if leadership != nil { records.append(record) }
                offset += 1
            }
        } catch {
            logger.critical(
                "cannot apply a committed metadata record; stopping this controller",
                metadata: ["offset": "\(offset)", "error": "\(error)"])
            hasFailed = true
            if let leadership { stoppedLeading(epoch: leadership.epoch) }
            onFailure?(error)
            return
        }
        image.advance(to: batch.nextOffset, epoch: batch.epoch)
        committed = image
        committedTimestamp = batch.appendTimestamp
        if hasConfigs { onConfigsChanged?(committed) }
        guard let leadership else { return }
        logRecords(records, before: before)
        let due = leadership.pending.prefix { $0.end <= committed.nextOffset }
        leadership.pending.removeFirst(due.count)
        for pending in due { pending.complete(nil) }
        completeReads()
    }

    package func leaderChanged(_ leader: NodeID?, epoch: LeaderEpoch) { onLeaderChange?() }

    /// Stops this controller if the cluster's metadata level is below the supported range.
    ///
    /// Only a new leader can check this, having applied the whole committed log. A follower's image may predate the
    /// upgrade, and its high watermark does not reveal that.
    private func checkMetadataLevel() {
        let (level, lowest) = (committed.featureLevel, MetadataFeatures.supported.lowerBound)
        guard !hasFailed, level > 0, level < lowest else { return }
        let error = Failure(
            .unsupportedVersion,
            "the cluster is at millrace.metadata.version \(level), and this release needs \(lowest) or higher; "
                + "start this node with release 0.9.0, run `millrace cluster upgrade`, and then upgrade again"
        )
        logger.critical("unsupported metadata level", metadata: ["error": "\(error)"])
        hasFailed = true
        onFailure?(error)
    }

    package func startedLeading(epoch: LeaderEpoch) {
        eventLoop.preconditionInEventLoop()
        checkMetadataLevel()
        // This node is about to stop. No active controller is better than one that acts on a wrong image.
        guard !hasFailed else { return }
        logger.info(
            "now the active controller",
            metadata: [
                "epoch": "\(epoch)", "topics": "\(committed.topics.count)",
                "brokers": "\(committed.brokers.count)",
            ])
        options.initialMetadataLevel = initialMetadataLevel
        leadership = Leadership(
            epoch: epoch,
            state: ControllerState(
                image: committed, options: options, now: SystemClock.now,
                generator: SeededGenerator(seed: .random(in: .min ... .max))))
        submit { state, _ in
            state.activate()
        } completion: { _ in
        }
        onActive?()
    }

    package func stoppedLeading(epoch: LeaderEpoch) {
        eventLoop.preconditionInEventLoop()
        guard let ended = leadership else { return }
        // R23: dropping the leadership discards all speculative state.
        leadership = nil
        logger.info("no longer the active controller", metadata: ["epoch": "\(epoch)"])
        for pending in ended.pending {
            pending.complete(leadershipLostError(hasRecords: pending.hasRecords))
        }
        failReads(of: ended)
    }

    /// Returns the error for a command whose leadership ended before its records were known to be committed.
    private func leadershipLostError(hasRecords: Bool) -> Failure {
        guard hasRecords else { return notController() }
        return Failure(
            .requestTimedOut,
            "controller \(local) lost the leadership before it knew whether the change was "
                + "committed; check whether it took effect before retrying")
    }
}
