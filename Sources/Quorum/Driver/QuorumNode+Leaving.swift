import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// Leaving the quorum, temporarily or permanently, and rejoining it.
extension QuorumNode {
    /// The delay before the log is reopened.
    private static let retryDelay = TimeAmount.seconds(1)
    /// The additional delay while a disk operation is still in progress.
    private static let diskBusyBackoff = TimeAmount.milliseconds(100)

    /// Handles a failed read or write, after which the state machine no longer matches the log.
    ///
    /// The state machine is discarded and rebuilt from disk, with retries. A voter does so only if it is certain that
    /// nothing was lost.
    ///
    /// - Parameter origin: the session that started the operation.
    func storageFailed(_ error: LogError, in origin: QuorumSession) {
        let action = MetadataLogFailureAction(error, failureContext)
        switch phase {
        case .running(let running) where running === origin:
            logger.error(
                "metadata log I/O failed; leaving the quorum until the log is usable",
                metadata: ["error": "\(error)"])
            switch action {
            case .reopen:
                let election = ElectionState(
                    epoch: running.raft.election.epoch, leader: running.raft.leader)
                leave(running, resumingWith: options.isController ? nil : election)
            case .refetch(let reason): awaitRefetch(after: reason)
            case .fail(let reason): failPermanently(reason)
            }
        case .running, .reopening, .corrupt:
            // That state machine is gone, but the next one would use the same disk.
            if case .fail(let reason) = action { failPermanently(reason) }
        case .created, .stopping, .ended: break
        }
    }

    var failureContext: MetadataLogFailureAction.Context {
        MetadataLogFailureAction.Context(
            isController: options.isController, directoryFailure: directory?.health.failure,
            folder: metadataFolder, offset: deliveredOffset)
    }

    var corruptLogError: QuorumError { .corruptLog(path: metadataFolder, at: deliveredOffset) }

    /// Returns the highest known high watermark, including the one from before the last start.
    func committedOffset(of session: QuorumSession) -> Offset {
        // Avoid the directory's checkpoint, which is locked while it is written.
        max(deliveredOffset, session.log.committedOffset)
    }

    func committedRecords(of session: QuorumSession) -> CommittedRecords {
        // A controller that refetches its log has applied more than the log holds, as an observer may have.
        CommittedRecords(
            end: committedOffset(of: session),
            isController: options.isController && session.raft.lostAcknowledgedEnd == nil)
    }

    /// Handles a leader whose log contradicts records known to be committed.
    func handleDivergence(_ finding: String) {
        options.isController ? failPermanently(.diverged(finding)) : rejectLeader(finding)
    }

    /// Leaves the quorum temporarily.
    ///
    /// - Parameter election: the state that an observer resumes with; `nil` to rediscover the leader.
    func leave(_ running: QuorumSession, resumingWith election: ElectionState?) {
        endSession(
            running, .reopening(QuorumPhase.ReopenState(previous: running, election: election)))
        if election == nil { listener?.leaderChanged(nil, epoch: lastKnown.epoch) }
        reopen(after: Self.retryDelay)
    }

    /// Leaves the quorum permanently, after an unrecoverable error.
    func failPermanently(_ error: QuorumError) {
        switch phase {
        case .running(let running):
            logger.critical("this node stays out of the quorum: \(error)")
            endSession(running, .ended)
        case .reopening, .corrupt:
            logger.critical("this node stays out of the quorum: \(error)")
            phase = .ended
        case .created, .stopping, .ended: return
        }
        listener?.leaderChanged(nil, epoch: lastKnown.epoch)
        onFailure?(error)
    }

    /// Ends a session whose log is unusable.
    func endSession(_ running: QuorumSession, _ next: QuorumPhase) {
        lastKnown = LastKnown(running.raft)
        phase = next
        announceResignation(running)
        failPendingRequests(
            running, requests: .unavailable,
            callers: .unknownOutcome("this controller's disk is currently unusable; try again"))
        closeSnapshots(running)
        try? running.log.close(clean: false)
    }

    /// Fails all pending requests and callers of a session.
    func failPendingRequests(
        _ last: QuorumSession, requests refusal: PendingRequest.Refusal, callers error: QuorumError
    ) {
        last.timer?.scheduled.cancel()
        last.timer = nil
        last.unwrittenElection = nil
        last.deliveries = DeliveryQueue()
        let requests = last.requests
        last.requests = [:]
        for request in requests.values { request.refuse(refusal) }
        if let leading = last.leadingEpoch { stoppedLeading(leading, in: last) }
        failCallers(error, of: last)
    }

    /// Sends EndQuorumEpoch if this node was the leader.
    private func announceResignation(_ last: QuorumSession) {
        guard case .leader = last.raft.role else { return }
        for effect in last.raft.step(.resign, now: now) {
            switch effect {
            case .send(let request, let peer, let id): send(request, to: peer, id: id, in: last)
            case .respond(let token, let response): sendResponse(token, response, in: last)
            // All other effects need the disk, or end with this session.
            case .persistElectionState, .respondToFetch, .refuse, .appendLeaderChange,
                .appendProposed, .appendFetched, .appendVoters, .truncateLog, .resetLog,
                .advanceLogStart, .loadSnapshot, .appendSnapshotChunk, .discardSnapshotDownload,
                .respondToFetchSnapshot, .advanceHighWatermark, .leaderChanged, .startedLeading,
                .stoppedLeading, .votersChanged, .readConfirmed, .readRefused, .transferred,
                .recovered, .halt:
                break
            }
        }
    }

    // MARK: Rejoining

    private func reopen(after delay: TimeAmount) {
        eventLoop.scheduleTask(in: delay) { [weak self] in self?.handle(.timer(.reopen)) }
    }

    func reopen() {
        guard case .reopening(let reopenState) = phase else { return }
        // Earlier disk operations must complete before the log is read again.
        guard !reopenState.previous.isUsingDisk else { return reopen(after: Self.diskBusyBackoff) }
        if let failure = directory?.health.failure { return failPermanently(.storage(failure)) }
        do throws(QuorumError) {
            try open(resumingWith: reopenState.election)
        } catch {
            switch MetadataLogFailureAction(opening: error, failureContext) {
            case .reopen:
                logger.error("the metadata log can't be opened", metadata: ["error": "\(error)"])
                return reopen(after: Self.retryDelay)
            case .refetch(let reason): return awaitRefetch(after: reason)
            case .fail(let reason): return failPermanently(reason)
            }
        }
        logger.info("the metadata log is open again")
        step(.timePassed)
    }
}
