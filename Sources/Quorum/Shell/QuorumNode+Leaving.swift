internal import Essentials
internal import Logging
internal import NIOCore
internal import Raft
internal import Storage

/// Leaving the quorum, for a moment or for good, and coming back.
extension QuorumNode {
    /// How long the replica stays away before it opens its log again.
    private static let retryDelay = TimeAmount.seconds(1)
    /// How long it waits once more when something that was begun on the disk has not ended yet.
    private static let reopenPause = TimeAmount.milliseconds(100)

    /// The log could not be written or read: what the state machine believes of it is not true any more.
    ///
    /// The state machine is dropped, and another one made from what is on disk, now and again until that
    /// works. A voter does so only when it is certain that nothing was lost.
    ///
    /// - Parameter origin: the participation in which this was begun.
    func storageFailed(_ error: LogError, in origin: Participation) {
        let verdict = MetadataLogVerdict(error, storageFacts)
        switch phase {
        case .running(let running) where running === origin:
            logger.error(
                "the metadata log can't be used; this node leaves the quorum until it can",
                metadata: ["error": "\(error)"])
            switch verdict {
            case .comeBack:
                let election = ElectionState(
                    epoch: running.raft.election.epoch, leader: running.raft.leader)
                leave(running, backTo: options.isController ? nil : election)
            case .refetch(let reason): awaitRefetch(after: reason)
            case .giveUp(let reason): giveUp(reason)
            }
        case .running, .away, .corrupt:
            // That state machine is gone, but the next one would rely on the same disk.
            if case .giveUp(let reason) = verdict { giveUp(reason) }
        case .created, .stopping, .ended: break
        }
    }

    var storageFacts: MetadataLogVerdict.Facts {
        MetadataLogVerdict.Facts(
            isController: options.isController, directoryFailure: directory?.health.failure,
            folder: metadataFolder, offset: deliveredOffset)
    }

    var damagedLog: QuorumError { .damagedLog(path: metadataFolder, at: deliveredOffset) }

    /// Everything below is known to be committed, from now or from before the last start.
    func committedOffset(of participation: Participation) -> Offset {
        // Not the directory's own note, which is locked while it is written.
        max(deliveredOffset, participation.log.committedOffset)
    }

    func committedRecords(of participation: Participation) -> CommittedRecords {
        // A controller that refetches its log has applied more than the log holds, as an observer may have.
        CommittedRecords(
            end: committedOffset(of: participation),
            isController: options.isController && participation.raft.lostEnd == nil)
    }

    /// A leader's log contradicts what this replica knows to be committed.
    func contradicted(_ finding: String) {
        options.isController ? giveUp(.diverged(finding)) : refuseLeader(finding)
    }

    /// Leaves the quorum for a moment.
    ///
    /// - Parameter election: what an observer goes back to; `nil` to look for a leader as after a start.
    func leave(_ running: Participation, backTo election: ElectionState?) {
        end(running, .away(QuorumPhase.Absence(previous: running, election: election)))
        if election == nil { listener?.leaderChanged(nil, epoch: lastKnown.epoch) }
        reopen(after: Self.retryDelay)
    }

    /// Leaves the quorum for good: nothing that happens can make this replica safe again.
    func giveUp(_ error: QuorumError) {
        switch phase {
        case .running(let running):
            logger.critical("this node stays out of the quorum: \(error)")
            end(running, .ended)
        case .away, .corrupt:
            logger.critical("this node stays out of the quorum: \(error)")
            phase = .ended
        case .created, .stopping, .ended: return
        }
        listener?.leaderChanged(nil, epoch: lastKnown.epoch)
        onFailure?(error)
    }

    /// Ends a participation whose log can't be relied on.
    func end(_ running: Participation, _ next: QuorumPhase) {
        lastKnown = LastKnown(running.raft)
        phase = next
        sayGoodbye(running)
        finish(
            running, requests: .unavailable,
            callers: .unknownOutcome("this controller can't use its disk at present; ask again"))
        closeSnapshots(running)
        try? running.log.close(clean: false)
    }

    /// Tells everybody who waits for something of a participation that it is over.
    func finish(
        _ last: Participation, requests refusal: PendingRequest.Refusal, callers error: QuorumError
    ) {
        last.timer?.scheduled.cancel()
        last.timer = nil
        last.unwrittenElection = nil
        last.deliveries = DeliveryQueue()
        let requests = last.requests
        last.requests = [:]
        for request in requests.values { request.refuse(refusal) }
        if let leading = last.leading { stoppedLeading(leading, in: last) }
        failCallers(error, of: last)
    }

    /// Lets the others know that they need another leader, if it was this one.
    private func sayGoodbye(_ last: Participation) {
        guard case .leader = last.raft.role else { return }
        for effect in last.raft.step(.resign, now: now) {
            switch effect {
            case .send(let request, let peer, let id): send(request, to: peer, id: id, in: last)
            case .answer(let token, let response): answer(token, response, in: last)
            // Everything else would need the disk, or is void with this participation.
            case .persistElectionState, .answerFetch, .refuse, .appendLeaderChange,
                .appendProposed, .appendFetched, .appendVoters, .truncateLog, .resetLog,
                .advanceLogStart, .loadSnapshot, .appendSnapshotChunk, .discardSnapshotDownload,
                .answerSnapshot, .advanceHighWatermark, .leaderChanged, .startedLeading,
                .stoppedLeading, .votersChanged, .readConfirmed, .readRefused, .transferred,
                .recovered, .halt:
                break
            }
        }
    }

    // MARK: Coming back

    private func reopen(after delay: TimeAmount) {
        eventLoop.scheduleTask(in: delay) { [weak self] in self?.handle(.timer(.reopen)) }
    }

    func reopen() {
        guard case .away(let absence) = phase else { return }
        // What was begun before must not end after what is read now.
        guard !absence.previous.isUsingDisk else { return reopen(after: Self.reopenPause) }
        if let failure = directory?.health.failure { return giveUp(.storage(failure)) }
        do throws(QuorumError) {
            try open(backTo: absence.election)
        } catch {
            switch MetadataLogVerdict(opening: error, storageFacts) {
            case .comeBack:
                logger.error("the metadata log can't be opened", metadata: ["error": "\(error)"])
                return reopen(after: Self.retryDelay)
            case .refetch(let reason): return awaitRefetch(after: reason)
            case .giveUp(let reason): return giveUp(reason)
            }
        }
        logger.info("the metadata log is open again")
        step(.timePassed)
    }
}
