import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// Performing the state machine's effects.
extension QuorumNode {
    /// Steps the state machine and performs its effects.
    ///
    /// - Parameter fetched: the payload of the response in `input`.
    func step(_ input: RaftInput, fetched: ByteBuffer? = nil) {
        guard let running else { return }
        perform(running.raft.step(input, now: now), fetched: fetched, in: running)
    }

    /// Performs effects in order; effects of reentrant steps are queued behind them.
    func perform(_ new: [RaftEffect], fetched: ByteBuffer?, in running: QuorumSession) {
        for effect in new { running.effects.append((effect, fetched)) }
        guard !running.isPerforming else { return }
        running.isPerforming = true
        var next = 0
        // Stop if the state machine was discarded in the meantime.
        while next < running.effects.count, isRunning(running) {
            let (effect, fetched) = running.effects[next]
            next += 1
            do throws(LogError) {
                try perform(effect, fetched, in: running)
            } catch {
                storageFailed(error, in: running)
            }
        }
        running.effects = []
        running.isPerforming = false
        flushIfNeeded(running)
        armTimer(running)
    }

    private func perform(
        _ effect: RaftEffect, _ fetched: ByteBuffer?, in running: QuorumSession
    ) throws(LogError) {
        switch effect {
        case .persistElectionState(let state, let write):
            guard options.isController else {
                // An observer persists no election state: it relearns the epoch from its peers.
                return step(.electionStatePersisted(write: write))
            }
            running.unwrittenElection = (state, write)
            writeElection(running)
        case .send(let request, let peer, let id):
            send(request, to: peer, id: id, in: running)
        case .respond(let token, let response):
            sendResponse(token, response, in: running)
        case .respondToFetch(let token, let plan):
            respondToFetch(token, plan, in: running)
        case .refuse(let token):
            running.requests.removeValue(forKey: token)?.refuse(.tooMany)
        case .appendLeaderChange(let change):
            try running.log.append(
                QuorumBatches.leaderChange(change), epoch: change.epoch, at: change.offset)
        case .appendProposed(let span):
            invariant(!running.proposals.isEmpty, "nothing was proposed at \(span.baseOffset)")
            try running.log.append(
                running.proposals.removeFirst(), epoch: span.epoch, at: span.baseOffset)
        case .appendFetched(let spans):
            guard let fetched else { break }
            try running.log.appendFetched(fetched)
            invariant(
                running.log.endOffset == spans.last.map { $0.lastOffset + 1 },
                "the log ends at \(running.log.endOffset) after \(spans)")
        case .truncateLog(let offset):
            try truncateLog(to: offset, in: running)
        case .appendVoters(let set, let offset, let epoch):
            try running.log.append(QuorumBatches.voters(set), epoch: epoch, at: offset)
        case .resetLog(let id):
            try resetLog(to: id, in: running)
        case .advanceLogStart(let id):
            running.snapshots.logStart = id.endOffset
            advanceLogStart(running)
        case .loadSnapshot(let id):
            deliver(.load(id), in: running)
        case .advanceHighWatermark(let offset):
            deliver(.batches(below: offset), in: running)
            changesCommitted(below: offset, in: running)
        case .leaderChanged(let leader, let epoch):
            leaderChanged(leader, epoch: epoch)
        case .startedLeading(let epoch):
            running.supportedLevels = [:]
            deliver(.startedLeading(epoch), in: running)
        case .stoppedLeading(let epoch):
            deliver(.stoppedLeading(epoch), in: running)
            changesInterrupted(epoch, in: running)
        case .votersChanged(let set):
            votersChanged(set)
        case .appendSnapshotChunk(let id, let position, let isLast):
            appendSnapshot(
                fetched ?? ByteBuffer(), of: id, at: position, isLast: isLast, in: running)
        case .discardSnapshotDownload:
            discardDownload(running)
        case .respondToFetchSnapshot(let token, let id, let position, let maxBytes):
            respondToFetchSnapshot(
                token, id, position: position, maxBytes: Int(maxBytes), in: running)
        case .readConfirmed(let token):
            readConfirmed(token, in: running)
        case .readRefused(let token):
            readRefused(token, in: running)
        case .transferred(let token, let outcome):
            transferred(token, outcome, in: running)
        case .recovered:
            recovered(running)
        case .halt(let reason):
            handleDivergence("this node has halted: \(reason)")
        }
    }

    /// Truncates the records from `offset` on, which diverge from the leader's log.
    private func truncateLog(
        to offset: Offset, in running: QuorumSession
    ) throws(LogError) {
        // R10: never truncate committed records, including those committed before the last start.
        if let rejectionReason = committedRecords(of: running).rejectionReason(
            toTruncationAt: offset)
        {
            return handleDivergence(rejectionReason)
        }
        logger.info("truncating the metadata log", metadata: ["offset": "\(offset)"])
        if let acknowledged = running.acknowledged {
            let end = EpochEnd(epoch: running.raft.log.epoch(before: offset), endOffset: offset)
            do throws(FileError) {
                try acknowledged.restart(at: end)
            } catch {
                throw .io(error)
            }
        }
        try running.log.truncate(to: offset)
    }

    private func leaderChanged(_ leader: NodeID?, epoch: LeaderEpoch) {
        logger.info(
            "quorum leader",
            metadata: [
                "leader": "\(leader.map { $0.description } ?? "none")", "epoch": "\(epoch)",
            ])
        lastLeader = leader ?? lastLeader
        verification.leaderChanged(isKnown: leader != nil, now: now)
        listener?.leaderChanged(self.leader, epoch: epoch)
        completeTransfers()
        reportOwnAddress()
    }

    func votersChanged(_ set: VoterSet?) {
        let voters = set?.voters ?? []
        addresses.updateVoters(voters)
        logger.info("quorum voters", metadata: ["voters": "\(voters)"])
        listener?.votersChanged(voters)
        reportOwnAddress()
    }

    func stoppedLeading(_ epoch: LeaderEpoch, in running: QuorumSession) {
        guard running.leadingEpoch == epoch else { return }
        running.leadingEpoch = nil
        listener?.stoppedLeading(epoch: epoch)
    }

    private func armTimer(_ running: QuorumSession) {
        guard isRunning(running) else { return }
        let deadline = running.raft.nextDeadline
        if let timer = running.timer {
            if timer.deadline == deadline { return }
            timer.scheduled.cancel()
        }
        let scheduled = eventLoop.scheduleTask(
            deadline: .uptimeNanoseconds(UInt64(clamping: deadline.nanoseconds))
        ) { [weak self] in
            guard let self else { return }
            handle(.timer(.stateMachine))
        }
        running.timer = (scheduled, deadline)
    }
}
