internal import Essentials
internal import Logging
internal import NIOCore
internal import Raft
internal import Storage

/// What this replica makes durable.
extension QuorumNode {
    /// How often a flush is tried that has no records to make durable.
    private static let idleFlushInterval = Duration.seconds(1)

    // MARK: The election state

    /// Writes the newest election state, one write at a time.
    func writeElection(_ running: Participation) {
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

    func electionWritten(_ write: UInt64, _ error: LogError?, _ origin: Participation) {
        origin.diskWork.remove(.election)
        if let error { return storageFailed(error, in: origin) }
        guard isRunning(origin) else { return }
        step(.electionStatePersisted(write: write))
        writeElection(origin)
    }

    // MARK: The log

    /// Makes durable what was appended, unless an older flush is under way.
    func flushIfNeeded(_ running: Participation) {
        // An observer's log is a copy, and nobody counts on it.
        guard options.isController, isRunning(running), !running.diskWork.contains(.flush),
            let ticket = running.log.prepareFlush()
        else { return }
        let hasRecords = running.log.durableOffset < running.log.endOffset
        // What else there is to write may have to wait until the disk has space again.
        if !hasRecords, let time = running.nextIdleFlush, now < time { return }
        running.nextIdleFlush = hasRecords ? nil : now + Self.idleFlushInterval
        running.diskWork.insert(.flush)
        let number = running.number
        let truncations = running.raft.log.truncations
        let end =
            running.raft.lostEnd == nil
            ? EpochEnd(
                epoch: running.raft.log.epoch(before: ticket.end), endOffset: ticket.end) : nil
        let acknowledged = running.acknowledged
        let generation = acknowledged?.generation ?? 0
        threads.flusher.submit(ticket) { [self] result in
            var failure: LogError?
            switch result {
            case .success:
                // Noted here, on this thread, so that it is written before anybody is told.
                if let end { acknowledged?.raise(to: end, generation: generation) }
            case .failure(let error): failure = error
            }
            report(.flushed(ticket, truncations: truncations, failure), for: number)
        }
    }

    func flushed(
        _ ticket: FlushTicket, truncations: Int, _ error: LogError?, _ origin: Participation
    ) {
        origin.diskWork.remove(.flush)
        if let error { return storageFailed(error, in: origin) }
        switch phase {
        case .running: break
        case .stopping: return origin.log.completeFlush(ticket)
        // The log is closed.
        case .created, .away, .corrupt, .ended: return
        }
        origin.log.completeFlush(ticket)
        step(.logDurable(end: ticket.end, truncations: truncations))
        advanceLogStart(origin)
        flushIfNeeded(origin)
    }

    /// Notes up to where the log is durable and committed, for the next start.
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
                logger.warning("the metadata log's recovery point was not noted: \(error)")
            }
            report(.checkpointWritten(written), for: number)
        }
    }

    // MARK: What an observer knows to be committed

    /// Whether this observer has noted what was committed in the quorum that it followed before.
    ///
    /// The leader that it follows has all of that, then. Without a note the metadata may be older than what this
    /// node went by when it last ran: they may have been restored from a backup, and an operator have had it accept
    /// them. So it is with a new node, too.
    package var knowsItsQuorum: Bool { !commit.isNew }

    /// Writes no first note before `noteQuorum`; call it before the start.
    ///
    /// A note says that this node has drawn its conclusions from the metadata being new to it.
    package func keepNoteBack() { commit.isKeptBack = true }

    package func noteQuorum() {
        eventLoop.preconditionInEventLoop()
        guard commit.isKeptBack else { return }
        commit.isKeptBack = false
        writeCommit()
    }

    /// Remembers what was committed before the last stop, if that is not known better.
    func recallCommit(_ snapshot: SnapshotID?) {
        guard !options.isController, commit.known == nil else { return }
        do throws(FileError) {
            commit.recall(try ObservedCommit.read(from: options.directoryPath, fileSystem))
        } catch {
            // The snapshot, if there is one, still tells something.
            logger.warning(
                "what this broker knew to be committed can't be read",
                metadata: ["error": "\(error)"])
        }
        if let snapshot { noteCommit(ObservedCommit(snapshot)) }
    }

    func noteCommit(_ new: ObservedCommit) {
        guard !options.isController, commit.raise(to: new) else { return }
        // The first note is written at once, the later ones every few seconds.
        if commit.isNew { writeCommit() }
    }

    /// Writes down what is committed, on another thread, if that has changed.
    func writeCommit() {
        guard let next = commit.beginWriting() else { return }
        threads.writer.submit { [self] _ in
            do throws(FileError) {
                try next.write(to: options.directoryPath, fileSystem)
            } catch {
                // The next note is written all the same.
                logger.warning("what is committed was not noted", metadata: ["error": "\(error)"])
            }
            eventLoop.execute { self.handle(.commitWritten) }
        }
    }
}
