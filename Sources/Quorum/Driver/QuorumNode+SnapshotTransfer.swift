import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// Fetching and serving snapshots.
extension QuorumNode {
    private static let maxServedFiles = 2

    // MARK: Fetching

    /// Appends a chunk to the partial snapshot, and starts verification after the last one.
    func appendSnapshot(
        _ bytes: ByteBuffer, of id: SnapshotID, at position: Int64, isLast: Bool,
        in running: QuorumSession
    ) {
        do throws(FileError) {
            var partial = try partialSnapshot(id, from: position, in: running)
            try partial.file.write(bytes, at: Int(position))
            partial.position += Int64(bytes.readableBytes)
            if isLast {
                verify(partial, in: running)
            } else {
                running.snapshots.download = .receiving(partial)
            }
        } catch {
            logger.error(
                "a fetched metadata snapshot can't be written",
                metadata: ["snapshot": "\(id)", "error": "\(error)"])
            discardDownload(running)
            // Reentrant step: the current effect is still being performed.
            step(.snapshotFailed(id))
        }
    }

    /// Returns the partial file for the chunk at `position`.
    private func partialSnapshot(
        _ id: SnapshotID, from position: Int64, in running: QuorumSession
    ) throws(FileError) -> PartialSnapshot {
        if case .verifying = running.snapshots.download {
            throw FileError(.write, "a snapshot while another one is verified", code: 16)
        }
        if position == 0 {
            discardDownload(running)
            let path = "\(metadataFolder)/\(SnapshotFile.partName(of: id))"
            let partial = PartialSnapshot(
                id: id, path: path, file: try fileSystem.open(path, .create))
            running.snapshots.download = .receiving(partial)
            return partial
        }
        guard case .receiving(let partial) = running.snapshots.download, partial.id == id,
            partial.position == position
        else { throw FileError("resume", "a partial snapshot", code: 2) }
        return partial
    }

    func discardDownload(_ running: QuorumSession) {
        switch running.snapshots.download {
        case .none: break
        case .receiving(let partial):
            running.snapshots.download = .none
            try? fileSystem.remove(partial.path)
        case .verifying(let id, let bytes, _):
            running.snapshots.download = .verifying(id, bytes: bytes, isWanted: false)
        }
    }

    /// Syncs and verifies a fetched snapshot, and only then renames it to its final name (R21).
    private func verify(_ partial: PartialSnapshot, in running: QuorumSession) {
        let id = partial.id
        running.snapshots.download = .verifying(
            id, bytes: Int(partial.position), isWanted: true)
        let number = running.number
        threads.snapshots.submit { [self, metadataFolder] _ in
            let result = Result<VoterSet?, any Error> {
                do {
                    try partial.file.sync()
                    var reader = try SnapshotReader(id, path: partial.path, fileSystem: fileSystem)
                    try reader.finish()
                    try SnapshotWriter.publish(id, in: metadataFolder, fileSystem)
                    return reader.voters
                } catch {
                    try? fileSystem.remove(partial.path)
                    throw error
                }
            }
            report(.snapshotVerified(id, result), for: number)
        }
    }

    func snapshotVerified(
        _ id: SnapshotID, _ result: Result<VoterSet?, any Error>, _ origin: QuorumSession
    ) {
        guard case .verifying(_, let bytes, let isWanted) = origin.snapshots.download else {
            return
        }
        origin.snapshots.download = .none
        // A verified snapshot stays on disk until the log start passes it, even if unwanted; the next start may use it.
        guard isWanted, isRunning(origin) else { return }
        do {
            let voters = try result.get()
            origin.snapshots.setNewest(id, bytes: bytes)
            logger.info(
                "fetched a metadata snapshot",
                metadata: ["snapshot": "\(id)", "bytes": "\(bytes)"])
            step(.snapshotInstalled(id, voters: voters))
        } catch {
            logger.error(
                "a fetched metadata snapshot is corrupt; refetching it",
                metadata: ["snapshot": "\(id)", "error": "\(error)"])
            step(.snapshotFailed(id))
        }
    }

    /// Replaces the log with a snapshot that is on disk.
    func resetLog(to id: SnapshotID, in running: QuorumSession) throws(LogError) {
        if let rejectionReason = committedRecords(of: running).rejectionReason(toReplacementBy: id)
        {
            return handleDivergence(rejectionReason)
        }
        logger.info("replacing the metadata log", metadata: ["snapshot": "\(id)"])
        try running.log.reset(to: id)
        running.snapshots.logStart = nil
        running.deliveries.dropLog()
        removeObsoleteSnapshots(running)
    }

    // MARK: Serving

    func respondToFetchSnapshot(
        _ token: RequestToken, _ id: SnapshotID, position: Int64, maxBytes: Int,
        in running: QuorumSession
    ) {
        guard let pending = running.requests.removeValue(forKey: token) else { return }
        var bytes = ByteBuffer()
        var outcome = FetchSnapshotResponse.Outcome.positionOutOfRange
        do throws(FileError) {
            let served = try open(id, in: running)
            if position == 0 { checkServed(id, in: running) }
            if position >= 0, position < Int64(served.size) {
                let most = min(maxBytes, options.snapshotChunkBytes, max(1, pending.maxBytes))
                let count = min(most, served.size - Int(position))
                bytes = ByteBufferAllocator().buffer(capacity: count)
                try served.file.read(into: &bytes, count: count, at: Int(position))
                outcome =
                    bytes.readableBytes == 0
                    ? .unavailable
                    : .chunk(
                        position: position, count: Int64(bytes.readableBytes),
                        size: Int64(served.size))
            }
        } catch {
            logger.warning(
                "a metadata snapshot can't be read", metadata: ["error": "\(error)"])
            running.snapshots.servedFiles.removeAll { $0.id == id }
            outcome = .notFound
        }
        let response = FetchSnapshotResponse(
            epoch: running.raft.election.epoch, leader: options.local, outcome: outcome)
        respond(to: pending, .fetchSnapshot(response), bytes: bytes, in: running)
    }

    /// Verifies a snapshot that a replica starts to fetch, because the replica would reject a corrupt one forever.
    private func checkServed(_ id: SnapshotID, in running: QuorumSession) {
        guard running.diskWork.insert(.snapshotCheck).inserted else { return }
        let number = running.number
        threads.snapshots.submit { [self] _ in
            var failure: QuorumError?
            do throws(QuorumError) {
                var reader = try SnapshotReader(path: path(of: id), fileSystem: fileSystem)
                try reader.finish()
            } catch {
                failure = error
            }
            report(.servedSnapshotChecked(failure), for: number)
        }
    }

    private func open(
        _ id: SnapshotID, in running: QuorumSession
    ) throws(FileError) -> ServedSnapshot {
        if let known = running.snapshots.servedFiles.first(where: { $0.id == id }) { return known }
        let file = try fileSystem.open(path(of: id), .readOnly)
        let served = ServedSnapshot(id: id, file: file, size: try file.size())
        running.snapshots.servedFiles.append(served)
        if running.snapshots.servedFiles.count > Self.maxServedFiles {
            running.snapshots.servedFiles.removeFirst()
        }
        return served
    }

    /// Releases the snapshot files of an ended session.
    func closeSnapshots(_ last: QuorumSession) {
        discardDownload(last)
        last.snapshots.servedFiles = []
    }
}
