import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// Persisting the election state, the log and the checkpoints.
extension QuorumNode {
    /// The minimum interval between flushes that have no new records.
    private static let idleFlushInterval = Duration.seconds(1)

    // MARK: The election state

    /// Writes the newest election state, one write at a time.
    func writeElection(_ running: QuorumSession) {
        guard isRunning(running), !running.diskWork.contains(.election),
            let (state, write) = running.unwrittenElection
        else { return }
        running.unwrittenElection = nil
        running.diskWork.insert(.election)
        let number = running.number
        threads.writer.submit { [self, stateFile, options] _ in
            var failure: LogError?
            do throws(LogError) {
                try stateFile.write(state, clusterID: options.clusterID)
            } catch {
                failure = error
            }
            report(.electionWritten(write: write, failure), for: number)
        }
    }

    func electionWritten(_ write: UInt64, _ error: LogError?, _ origin: QuorumSession) {
        origin.diskWork.remove(.election)
        if let error { return storageFailed(error, in: origin) }
        guard isRunning(origin) else { return }
        step(.electionStatePersisted(write: write))
        writeElection(origin)
    }

    // MARK: The log

    /// Flushes the appended records, unless a flush is in progress.
    func flushIfNeeded(_ running: QuorumSession) {
        // The quorum does not rely on an observer's log.
        guard options.isController, isRunning(running), !running.diskWork.contains(.flush),
            let ticket = running.log.prepareFlush()
        else { return }
        let hasRecords = running.log.durableOffset < running.log.endOffset
        // Without new records only auxiliary files are pending, which may fail until the disk has free space.
        if !hasRecords, let time = running.nextIdleFlush, now < time { return }
        running.nextIdleFlush = hasRecords ? nil : now + Self.idleFlushInterval
        running.diskWork.insert(.flush)
        let number = running.number
        let truncations = running.raft.log.truncations
        let end =
            running.raft.lostAcknowledgedEnd == nil
            ? EpochEnd(
                epoch: running.raft.log.epoch(before: ticket.end), endOffset: ticket.end) : nil
        let acknowledged = running.acknowledged
        let generation = acknowledged?.generation ?? 0
        threads.flusher.submit(ticket) { [self] result in
            var failure: LogError?
            switch result {
            case .success:
                // R11: checkpoint the end on this thread, before the flush is acknowledged to any peer.
                if let end { acknowledged?.raise(to: end, generation: generation) }
            case .failure(let error): failure = error
            }
            report(.flushed(ticket, truncations: truncations, failure), for: number)
        }
    }

    func flushed(
        _ ticket: FlushTicket, truncations: Int, _ error: LogError?, _ origin: QuorumSession
    ) {
        origin.diskWork.remove(.flush)
        if let error { return storageFailed(error, in: origin) }
        switch phase {
        case .running: break
        case .stopping: return origin.log.completeFlush(ticket)
        // The log is closed.
        case .created, .reopening, .corrupt, .ended: return
        }
        origin.log.completeFlush(ticket)
        step(.logDurable(end: ticket.end, truncations: truncations))
        advanceLogStart(origin)
        flushIfNeeded(origin)
    }

    /// Checkpoints the recovery point and the high watermark for the next start.
    func writeCheckpoint() {
        guard let running, !running.diskWork.contains(.checkpoint),
            let (directory, checkpoint) = running.log.newCheckpoint(highWatermark: highWatermark)
        else { return }
        running.diskWork.insert(.checkpoint)
        let number = running.number
        threads.writer.submit { [self] _ in
            var written: LogCheckpoint?
            do throws(LogError) {
                try directory.checkpoint([MetadataLog.folder: checkpoint])
                written = checkpoint
            } catch {
                logger.warning("failed to checkpoint the metadata log's recovery point: \(error)")
            }
            report(.checkpointWritten(written), for: number)
        }
    }

    // MARK: The observer's commit checkpoint

    /// Whether this observer has a commit checkpoint, which every leader that it follows must match.
    ///
    /// Without one, the node is new, or an operator made it accept another quorum. The metadata may then be from a
    /// backup, and older than the state that this node last acted on.
    package var hasCommitCheckpoint: Bool { !commit.isNew }

    /// Defers the first checkpoint until `allowCommitCheckpoint`; call it before `start`.
    ///
    /// A checkpoint implies that this node has finished reconciling its logs with metadata that is new to it.
    package func deferCommitCheckpoint() { commit.isDeferred = true }

    package func allowCommitCheckpoint() {
        eventLoop.preconditionInEventLoop()
        guard commit.isDeferred else { return }
        commit.isDeferred = false
        writeCommit()
    }

    /// Restores the commit checkpoint from disk, unless a commit is already known.
    func restoreCommit(_ snapshot: SnapshotID?) {
        guard !options.isController, commit.latest == nil else { return }
        do throws(FileError) {
            commit.restore(try ObservedCommit.read(from: options.directoryPath, fileSystem))
        } catch {
            // The snapshot, if any, still gives a lower bound.
            logger.warning(
                "failed to read this broker's metadata commit checkpoint",
                metadata: ["error": "\(error)"])
        }
        if let snapshot { recordCommit(ObservedCommit(snapshot)) }
    }

    func recordCommit(_ new: ObservedCommit) {
        guard !options.isController, commit.raise(to: new) else { return }
        // The first checkpoint is written immediately, later ones every few seconds.
        if commit.isNew { writeCommit() }
    }

    /// Writes the commit checkpoint on another thread, if it has changed.
    func writeCommit() {
        guard let next = commit.beginWriting() else { return }
        threads.writer.submit { [self] _ in
            do throws(FileError) {
                try next.write(to: options.directoryPath, fileSystem)
            } catch {
                // The next checkpoint is still attempted.
                logger.warning(
                    "failed to write the commit checkpoint", metadata: ["error": "\(error)"])
            }
            eventLoop.execute { self.handle(.commitWritten) }
        }
    }
}
