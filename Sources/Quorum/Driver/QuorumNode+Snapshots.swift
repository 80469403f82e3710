import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// Taking snapshots, and deleting the log prefix that they cover.
extension QuorumNode {
    /// The backoff after a failed snapshot.
    private static let retryInterval = Duration.seconds(5)

    func path(of id: SnapshotID) -> String { "\(metadataFolder)/\(SnapshotFile.name(of: id))" }

    /// Takes a snapshot if enough bytes or time have accumulated since the last one.
    func maybeTakeSnapshot() {
        guard let running, !running.deliveries.isLoading, !running.diskWork.contains(.snapshot),
            deliveredOffset > running.snapshots.newest?.endOffset ?? 0
        else { return }
        if let time = running.snapshots.notBefore, now < time { return }
        let isLarge = running.snapshots.bytesSinceLast >= options.snapshotBytes
        let isDue =
            options.snapshotInterval > .zero
            && now - running.snapshots.lastTime >= options.snapshotInterval
        guard isLarge || isDue, let source = listener?.snapshot(),
            source.endOffset > running.snapshots.newest?.endOffset ?? 0,
            // An observer that lost its log may have delivered more than it has refetched.
            source.endOffset >= running.raft.log.startOffset,
            source.endOffset <= running.raft.log.endOffset
        else { return }
        // R20: a snapshot contains only delivered records, which are committed.
        invariant(
            source.endOffset <= deliveredOffset,
            "a snapshot at \(source.endOffset) of a log handed out to \(deliveredOffset)")
        takeSnapshot(source, in: running)
    }

    private func takeSnapshot(_ source: QuorumSnapshotSource, in running: QuorumSession) {
        let id = SnapshotID(
            endOffset: source.endOffset, epoch: running.raft.log.epoch(before: source.endOffset))
        let voters = running.raft.voters.set(before: id.endOffset)
        running.diskWork.insert(.snapshot)
        running.snapshots.bytesSinceLast = 0
        let number = running.number
        let begun = now
        // The log start may advance only over durable records, and an observer has not flushed its log yet.
        let ticket = options.isController ? nil : running.log.prepareFlush()
        threads.snapshots.submit { [self, metadataFolder] _ in
            let result = Result<Int, any Error> {
                var writer = try SnapshotWriter(
                    id, in: metadataFolder, voters: voters, timestamp: source.appendTimestamp,
                    fileSystem: fileSystem)
                do {
                    try source.records { try writer.append($0) }
                    try ticket?.perform()
                    try writer.finish()
                } catch {
                    writer.abandon()
                    throw error
                }
                return writer.size
            }
            report(.snapshotTaken(id, result, ticket, begun: begun), for: number)
        }
    }

    func snapshotTaken(
        _ id: SnapshotID, _ result: Result<Int, any Error>, _ ticket: FlushTicket?,
        begun: MonotonicTime, _ origin: QuorumSession
    ) {
        origin.diskWork.remove(.snapshot)
        guard isRunning(origin) else { return }
        origin.snapshots.lastTime = now
        switch result {
        case .success(let bytes):
            if let ticket { origin.log.completeFlush(ticket) }
            logger.info(
                "took a metadata snapshot",
                metadata: [
                    "snapshot": "\(id)", "bytes": "\(bytes)",
                    "milliseconds": "\((now - begun).milliseconds)",
                ])
            origin.snapshots.notBefore = nil
            // A snapshot fetched in the meantime may be newer.
            guard id > origin.snapshots.newest ?? BootstrapSnapshot.id else {
                return removeObsoleteSnapshots(origin)
            }
            origin.snapshots.setNewest(id, bytes: bytes)
            step(.snapshotTaken(id))
            maybeTakeSnapshot()
        case .failure(let error):
            logger.error(
                "a metadata snapshot can't be written; the log is kept as it is",
                metadata: ["snapshot": "\(id)", "error": "\(error)"])
            origin.snapshots.notBefore = now + Self.retryInterval
            // Keep the snapshot due.
            origin.snapshots.bytesSinceLast += options.snapshotBytes
        }
    }

    // MARK: The log start offset

    /// Advances the log start offset to the older of the two newest snapshots, once the log is durable there.
    ///
    /// The event loop never blocks: the new start is checkpointed, then applied, and then the segments are deleted.
    func advanceLogStart(_ running: QuorumSession) {
        guard isRunning(running), !running.diskWork.contains(.logStart),
            let start = running.snapshots.logStart, running.log.durableOffset >= start
        else { return }
        running.snapshots.logStart = nil
        let ticket: LogStartTicket
        do throws(LogError) {
            guard let prepared = try running.log.prepareLogStartAdvance(at: start) else { return }
            ticket = prepared
        } catch {
            return storageFailed(error, in: running)
        }
        running.diskWork.insert(.logStart)
        let number = running.number
        threads.writer.submit { [self] _ in
            var failure: LogError?
            do throws(LogError) {
                try ticket.perform()
            } catch {
                failure = error
            }
            report(.logStartCheckpointed(ticket, failure), for: number)
        }
    }

    func logStartCheckpointed(_ ticket: LogStartTicket, _ error: LogError?, _ origin: QuorumSession)
    {
        origin.diskWork.remove(.logStart)
        if let error { return storageFailed(error, in: origin) }
        guard isRunning(origin) else { return }
        if let retired = origin.log.completeLogStartAdvance(ticket) { remove(retired, in: origin) }
        if origin.log.startOffset >= ticket.start {
            removeObsoleteSnapshots(origin)
        } else if origin.snapshots.logStart == nil {
            // The log was truncated in the meantime, so the start must be checkpointed again.
            origin.snapshots.logStart = ticket.start
        }
        advanceLogStart(origin)
    }

    private func remove(_ retired: RetiredSegments, in running: QuorumSession) {
        running.diskWork.insert(.logStart)
        let number = running.number
        threads.snapshots.submit { [self] _ in
            var failure: LogError?
            do throws(LogError) {
                try retired.removeDurably()
            } catch {
                failure = error
            }
            report(.segmentsRemoved(failure), for: number)
        }
    }

    func segmentsRemoved(_ error: LogError?, _ origin: QuorumSession) {
        origin.diskWork.remove(.logStart)
        if let error { return storageFailed(error, in: origin) }
        advanceLogStart(origin)
    }

    /// Deletes the snapshots that end below the log start offset.
    func removeObsoleteSnapshots(_ running: QuorumSession) {
        let start = running.log.startOffset
        guard start > 0 else { return }
        running.snapshots.servedFiles.removeAll { $0.id.endOffset < start }
        threads.snapshots.submit { [self, metadataFolder] _ in
            do throws(FileError) {
                for id in try SnapshotFile.all(in: metadataFolder, fileSystem)
                where id.endOffset < start {
                    try fileSystem.remove(path(of: id))
                }
            } catch {
                logger.warning(
                    "an old metadata snapshot was not removed", metadata: ["error": "\(error)"])
            }
        }
    }
}
