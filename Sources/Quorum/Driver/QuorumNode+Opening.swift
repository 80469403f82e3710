import Essentials
import Logging
import Raft
import Storage

/// Building a replica from the state on disk.
extension QuorumNode {
    /// The segment size range; small enough that a snapshot frees most segments.
    private static let segmentBytes = (64 << 10)...(64 << 20)

    /// The folder of the log and its snapshots.
    var metadataFolder: String { "\(options.directoryPath)/\(MetadataLog.folder)" }

    private var raftConfig: RaftConfig {
        var config = RaftConfig()
        config.electionTimeout = options.electionTimeout
        config.fetchTimeout = options.fetchTimeout
        config.maxFetchWait = min(config.maxFetchWait, options.fetchTimeout / 4)
        config.requestTimeout = max(config.maxFetchWait * 2, .milliseconds(500))
        config.isDurable = options.isController
        #if DEBUG
            config.brokenRule = PlantedBug.rule()
        #endif
        return config
    }

    /// Opens the log and joins the quorum.
    ///
    /// - Parameter election: an observer's state from before it temporarily left the quorum.
    func open(resumingWith election: ElectionState?) throws(QuorumError) {
        let config = raftConfig
        if let problem = config.problem { throw .invalidOptions(problem) }
        let stored = options.isController ? try storedElection() : election
        let loaded = try MetadataLog.open(
            directory: directory, path: options.directoryPath,
            segmentBytes: min(
                max(options.snapshotBytes / 2, Self.segmentBytes.lowerBound),
                Self.segmentBytes.upperBound), fileSystem: fileSystem)
        guard !options.bootstrapServers.isEmpty || loaded.voters.current != nil else {
            throw .invalidOptions(
                "controller.quorum.bootstrap.servers must name at least one controller")
        }
        if options.isController, let stored, stored != .initial, stored != .unknown,
            !loaded.hasSnapshot, loaded.state.endOffset == 0
        {
            // A new directory has a bootstrap snapshot, so the folder was deleted. R11: with an empty log, this replica
            // would vote for a candidate that lacks records that it acknowledged.
            throw .missingSnapshot(folder: metadataFolder, logStart: 0)
        }
        bootstrapRecords = loaded.bootstrapRecords
        restoreCommit(loaded.snapshot)
        let local = ReplicaKey(id: options.local, directory: options.directory)
        let raft = RaftNode(
            local: local, voters: loaded.voters, bootstrap: addresses.bootstrapIDs, config: config,
            election: stored ?? .initial, log: loaded.state,
            acknowledged: minCandidateLogEnd(stored),
            snapshot: loaded.snapshot,
            generator: SeededGenerator(seed: .random(in: .min ... .max)), now: now)
        if raft.lostAcknowledgedEnd != nil {
            logger.error(
                "this controller has lost metadata that it had acknowledged; refetching it",
                metadata: ["from": "\(raft.log.endOffset)"])
        } else if options.isController, !raft.isVoter {
            logger.notice(
                "this controller is not a voter; it observes until `millrace quorum add-voter`",
                metadata: ["replica": "\(local)"])
        }
        verification.beginSearch(now: now)
        sessionCount += 1
        let running = QuorumSession(
            number: sessionCount, raft: raft, log: loaded.log,
            acknowledged: openAcknowledgedEnd(raft),
            snapshots: SnapshotState(newest: loaded.snapshot, now: now))
        phase = .running(running)
        if let snapshot = loaded.snapshot { deliver(.load(snapshot), in: running) }
        votersChanged(loaded.voters.current)
    }

    /// Loads the election state, and makes sure that it is durable.
    func storedElection() throws(QuorumError) -> ElectionState {
        let stored: ElectionState
        switch try stateFile.read(clusterID: options.clusterID) {
        case .missing:
            stored = .unknown
        case .corrupt(let reason):
            logger.error(
                "the quorum state is corrupt; this controller votes again once it has followed a leader",
                metadata: ["path": "\(stateFile.path)", "reason": "\(reason)"])
            do throws(FileError) {
                try stateFile.quarantine()
            } catch {
                throw .corruptState(path: stateFile.path, reason: reason)
            }
            stored = .unknown
        case .state(let state):
            stored = state
        }
        // R2: a crashed process may have replaced the file without syncing it.
        do throws(LogError) {
            try stateFile.write(stored, clusterID: options.clusterID)
        } catch {
            throw .storage(error)
        }
        return stored
    }

    // MARK: The acknowledged end

    /// Returns the log end that this controller last acknowledged as durable.
    func lastAcknowledgedEnd() -> EpochEnd? {
        guard options.isController else { return nil }
        do throws(FileError) {
            return try AcknowledgedEnd.read(from: options.directoryPath, fileSystem)
        } catch {
            logger.warning(
                "failed to read the checkpoint of acknowledged metadata",
                metadata: ["error": "\(error)"])
            return nil
        }
    }

    /// The log end that a candidate must have for this controller's vote, even if its own log is shorter.
    ///
    /// R27: after a quarantine the file is all that limits the votes of an empty log. If it exists and can't be read,
    /// the strictest bound applies, until this controller has caught up with a leader.
    private func minCandidateLogEnd(_ stored: ElectionState?) -> EpochEnd? {
        if let end = lastAcknowledgedEnd() { return end }
        guard options.isController, let stored else { return nil }
        let directory = options.directoryPath
        let bound = EpochEnd(epoch: stored.epoch, endOffset: .max)
        do throws(FileError) {
            let size = try fileSystem.size(of: "\(directory)/\(AcknowledgedEnd.fileName)") ?? 0
            let wasQuarantined = try fileSystem.isDirectory(
                "\(directory)/\(LogDirectory.corruptMetadataFolder)")
            return size > 0 && wasQuarantined ? bound : nil
        } catch {
            return bound
        }
    }

    /// Opens the checkpoint of the acknowledged end, and resets it to the log end unless records were lost.
    private func openAcknowledgedEnd(_ raft: RaftNode) -> AcknowledgedEnd? {
        guard options.isController else { return nil }
        do throws(FileError) {
            let checkpoint = try AcknowledgedEnd(in: options.directoryPath, fileSystem)
            if raft.lostAcknowledgedEnd == nil, raft.log.endOffset > 0 {
                try checkpoint.restart(
                    at: EpochEnd(epoch: raft.log.lastEpoch, endOffset: raft.log.endOffset))
            }
            return checkpoint
        } catch {
            logger.warning(
                "failed to checkpoint acknowledged metadata", metadata: ["error": "\(error)"])
            return nil
        }
    }

    /// Resets the acknowledged end once the lost records have been refetched.
    func recovered(_ running: QuorumSession) {
        logger.notice("this controller has all committed metadata, and votes")
        let log = running.raft.log
        guard let acknowledged = running.acknowledged, log.durableEnd > 0 else { return }
        let end = EpochEnd(epoch: log.epoch(before: log.durableEnd), endOffset: log.durableEnd)
        threads.writer.submit { [logger] _ in
            do throws(FileError) {
                try acknowledged.restart(at: end)
            } catch {
                logger.warning(
                    "failed to checkpoint acknowledged metadata",
                    metadata: ["error": "\(error)"])
            }
        }
    }
}
