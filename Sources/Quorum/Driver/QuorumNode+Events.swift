import Essentials
import Logging
import NIOCore
import Raft

/// Event dispatch.
extension QuorumNode {
    /// Traces every event of this node, in processing order.
    ///
    /// Proposals and voter changes bypass `handle`, because they return a result synchronously.
    func trace(_ event: QuorumEvent) {
        eventLoop.preconditionInEventLoop()
        logger.trace("quorum event", metadata: ["event": "\(event)"])
    }

    func handle(_ event: QuorumEvent) {
        trace(event)
        switch event {
        case .request(let request, let token): handleRequest(request, token)
        case .response(let result, let context): handleResponse(result, to: context)
        case .addressUnknown(let context): handleUnknownAddress(context)
        case .connectionLost(let peer): step(.connectionLost(to: peer))
        case .probeResponse(let response): handleProbeResponse(response)
        case .disk(let report, let number): handleDiskReport(report, number)
        case .commitWritten: commit.endWriting()
        case .timer(let timer): handleTimer(timer)
        case .caller(let call): handleCall(call)
        }
    }

    private func handleTimer(_ timer: QuorumTimer) {
        switch timer {
        case .stateMachine:
            running?.timer = nil
            step(.timePassed)
        case .reopen: reopen()
        case .checkpoint:
            if options.isController { writeCheckpoint() } else { writeCommit() }
        case .everySecond:
            reportOwnAddress()
            maybeTakeSnapshot()
            logElectionStall()
            continueAwaitingRefetch()
        }
    }

    private func handleCall(_ call: QuorumCall) {
        switch call {
        case .read(let token): step(.read(token))
        case .transferLeadership(let successor, let token):
            step(.transfer(to: successor, token))
        case .resign: step(.resign)
        // Reached only when events are replayed, so no caller waits for the result.
        case .propose(let records, let epoch): _ = try? append(records, epoch: epoch)
        case .changeVoters(let change): _ = try? append(change)
        }
    }

    // MARK: Disk completions

    /// Passes a disk completion from a worker thread to the event loop.
    func report(_ report: DiskReport, for number: Int) {
        eventLoop.execute { self.handle(.disk(report, session: number)) }
    }

    private func handleDiskReport(_ report: DiskReport, _ number: Int) {
        guard let session = session(number) else { return }
        switch report {
        case .electionWritten(let write, let error):
            electionWritten(write, error, session)
        case .flushed(let ticket, let truncations, let error):
            flushed(ticket, truncations: truncations, error, session)
        case .checkpointWritten(let checkpoint):
            session.diskWork.remove(.checkpoint)
            if let checkpoint, isRunning(session) {
                session.log.completeCheckpoint(checkpoint)
            }
        case .snapshotTaken(let id, let result, let ticket, let begun):
            snapshotTaken(id, result, ticket, begun: begun, session)
        case .snapshotVerified(let id, let result):
            snapshotVerified(id, result, session)
        case .servedSnapshotChecked(let error):
            session.diskWork.remove(.snapshotCheck)
            if let error, error.requiresRefetch { servedCorruptData(error, in: session) }
        case .snapshotLoaded(let id, let result, let begun):
            snapshotLoaded(id, result, begun: begun, session)
        case .logStartCheckpointed(let ticket, let error):
            logStartCheckpointed(ticket, error, session)
        case .segmentsRemoved(let error):
            segmentsRemoved(error, session)
        }
    }

    /// Returns the session with this number, unless a newer one has started.
    private func session(_ number: Int) -> QuorumSession? {
        let last: QuorumSession?
        switch phase {
        case .running(let running), .stopping(let running): last = running
        case .reopening(let reopenState): last = reopenState.previous
        case .corrupt(let corrupt): last = corrupt.previous
        case .created, .ended: return nil
        }
        return last?.number == number ? last : nil
    }
}
