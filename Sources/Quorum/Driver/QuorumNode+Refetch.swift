import Configuration
import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// The state of a controller with a corrupt log or snapshot, while it waits for a leader to refetch from.
struct CorruptLog {
    let error: QuorumError
    /// The session in which the corruption was found; `nil` if it was found at the start.
    var previous: QuorumSession?
    /// When the log was last found corrupt.
    let detectedAt: MonotonicTime
    /// When this controller stopped fetching.
    var leftQuorumAt: MonotonicTime
    /// Whether there is evidence of another controller in the cluster.
    var hasPeers: Bool
    /// The controller that was last named as the leader.
    var leader: NodeID?

    var problem: String {
        "it does not vote until the other controllers have a leader (`millrace quorum status` shows which "
            + "of them to start), because \(error); if the intact controllers are not a majority, see "
            + "\"Majority of controller disks lost\" in Deploy/disaster-recovery.md"
    }
}

/// Replaces a corrupt metadata log with the leader's (R27).
///
/// The controller leaves the quorum and changes nothing on disk until another controller responds as the leader of
/// the same or a later epoch. It then quarantines the log and restarts with an empty one.
///
/// This is safe because it preserves both things that Raft requires a voter to remember:
///
/// 1. *Its epoch and vote.* They are in `quorum-state`, which is kept. So the voter never votes twice in an epoch,
///    and never follows a leader older than one to which it has acknowledged records.
/// 2. *The records that it acknowledged*, because it must reject a candidate that lacks them. The end of a corrupt
///    log is unknown, but none of its records has an epoch above the voter's own, E. So before the log is modified,
///    (E, maximum offset) is made durable as the acknowledged end. `RaftNode.mayElect` then grants a vote, including
///    the voter's own, only to a log that ends in an epoch after E. The intact log would also have granted each of
///    these votes. The bound survives a crash at any later point.
///
/// The bound is lifted when the new log durably holds everything below a high watermark that a leader sent in
/// response to a fetch of the new log. That leader's epoch is at least E, and it exposes a high watermark only after
/// a commit in its own epoch, so the offset covers everything that earlier leaders committed. It also covers whatever
/// this leader committed using the lost acknowledgements, because the fetch replaced them before the response was
/// built. The bound is also lifted when the new log reaches an epoch after E, or diverges from a later leader's log.
/// In both cases it contains everything that was committed up to E.
///
/// The argument does not assume a majority of intact disks: if too many are corrupt, no leader is elected and nothing
/// is quarantined. Like `VoterIntegrity`, it assumes that no fetch of the old log reaches the leader after a fetch of
/// the new one, which is sent only after the probe's round trip and several syncs.
extension QuorumNode {
    /// How long to wait for a leader before the log is opened again: the fault may have been in the read.
    private static let reopenInterval = Duration.seconds(10)

    /// Leaves the quorum until the log can be refetched.
    func awaitRefetch(after error: QuorumError) {
        let hasPeers =
            options.bootstrapServers.count > 1 || voters.contains { $0.id != options.local }
        var corrupt = CorruptLog(
            error: error, detectedAt: now, leftQuorumAt: now, hasPeers: hasPeers, leader: lastLeader
        )
        switch phase {
        case .running(let running):
            corrupt.previous = running
            endSession(running, .corrupt(corrupt))
        case .reopening(let reopenState):
            corrupt.previous = reopenState.previous
            phase = .corrupt(corrupt)
        case .corrupt(let earlier):
            corrupt.hasPeers = earlier.hasPeers
            corrupt.leftQuorumAt = earlier.leftQuorumAt
            phase = .corrupt(corrupt)
        case .created: phase = .corrupt(corrupt)
        case .stopping, .ended: return
        }
        logger.error(
            "the metadata log is corrupt; this controller does not vote, and waits for a leader to refetch it from",
            metadata: ["error": "\(error)"])
        listener?.leaderChanged(nil, epoch: lastKnown.epoch)
    }

    /// Steps down after a replica has requested data that is corrupt on this leader.
    ///
    /// A leader that the quorum needs stays. It has the state in memory, so its next snapshot is valid.
    func servedCorruptData(_ error: QuorumError, in running: QuorumSession) {
        guard isRunning(running) else { return }
        if running.raft.hasMajorityWithoutLeader(now: now) { return awaitRefetch(after: error) }
        running.snapshots.bytesSinceLast = max(
            running.snapshots.bytesSinceLast, options.snapshotBytes)
    }

    /// Continues to wait for a leader; called every second.
    func continueAwaitingRefetch() {
        guard case .corrupt(let corrupt) = phase else { return }
        // A leader contacts a silent voter at least once in each fetch timeout.
        if !corrupt.hasPeers, now - corrupt.leftQuorumAt >= options.fetchTimeout * 3 {
            return failPermanently(corrupt.error)
        }
        // The wait before a quarantine must fit between two openings, since a successful one restarts it.
        let interval = max(Self.reopenInterval, options.fetchTimeout * 2 + .seconds(5))
        if now - corrupt.detectedAt >= interval, corrupt.previous?.isUsingDisk != true {
            reopenCorruptLog()
        }
        guard case .corrupt = phase else { return }
        for peer in addresses.bootstrapIDs { probe(peer) }
        if let leader = corrupt.leader { probe(leader) }
    }

    /// Asks a controller for the current leader.
    private func probe(_ peer: NodeID) {
        guard peer != options.local, let address = address(of: peer) else { return }
        // No leader has epoch 0. So a leader responds with `fencedEpoch`, and does not count the fetch.
        let fetch = FetchRequest(
            replica: ReplicaKey(id: options.local, directory: options.directory), epoch: 0,
            fetchOffset: 0, lastFetchedEpoch: .none, highWatermark: nil, maxWait: .zero,
            isDurable: false)
        peers.sendRequest(
            peer, at: address, PeerRequest(.raft(.fetch(fetch)), maxBytes: 1), timeout: .seconds(1)
        ) { [weak self] result in
            // A failed probe is repeated a second later.
            if case .success(let response) = result { self?.handle(.probeResponse(response)) }
        }
    }

    /// Treats a request that arrives while the log is corrupt as evidence of another controller.
    func recordPeerWhileCorrupt(_ request: PeerRequest) {
        guard case .corrupt(var corrupt) = phase, case .raft(let content) = request.content else {
            return
        }
        switch content {
        case .vote, .endQuorumEpoch: corrupt.hasPeers = true
        case .beginQuorumEpoch(let begin):
            corrupt.hasPeers = true
            corrupt.leader = begin.leader
            if let endpoint = request.leaderEndpoint { addresses.learn(endpoint, of: begin.leader) }
        case .fetch, .fetchSnapshot: break
        }
        phase = .corrupt(corrupt)
    }

    func handleProbeResponse(_ response: PeerResponse) {
        guard case .corrupt(var corrupt) = phase,
            case .raft(.fetch(let fetchResponse)) = response.content
        else { return }
        corrupt.hasPeers = true
        if let leader = fetchResponse.leader, leader != options.local {
            corrupt.leader = leader
            if let endpoint = response.leaderEndpoint { addresses.learn(endpoint, of: leader) }
        }
        phase = .corrupt(corrupt)
        // R27: only the leader's own response counts, because followers keep naming a dead leader.
        guard fetchResponse.outcome == .fencedEpoch, corrupt.previous?.isUsingDisk != true else {
            return
        }
        // R13: a leader that has not resigned by now has a majority without this controller's earlier fetches.
        guard now - corrupt.leftQuorumAt > options.fetchTimeout * 2 else { return }
        do throws(QuorumError) {
            let epoch = max(
                try storedElection().epoch, lastAcknowledgedEnd()?.epoch ?? 0, lastKnown.epoch)
            guard fetchResponse.epoch >= epoch else { return }
            try quarantineLog(acknowledgedThrough: epoch)
        } catch {
            return openingFailed(error)
        }
        reopenCorruptLog()
    }

    /// Replaces the log with an empty one, after the bound on this controller's votes is durable.
    private func quarantineLog(acknowledgedThrough epoch: LeaderEpoch) throws(QuorumError) {
        guard let directory else { throw .stopped }
        do throws(FileError) {
            try AcknowledgedEnd(in: options.directoryPath, fileSystem)
                .restart(at: EpochEnd(epoch: epoch, endOffset: .max))
            // The process that created the file may have died before its name was durable.
            try fileSystem.syncDirectory(options.directoryPath)
        } catch {
            throw .storage(.io(error))
        }
        do throws(LogError) {
            try directory.quarantineMetadataLog()
        } catch {
            throw .storage(error)
        }
        try BootstrapSnapshot.write(
            to: options.directoryPath, voters: nil, records: [], fileSystem: fileSystem)
        logger.warning(
            "the corrupt metadata log was quarantined, and is refetched from the leader; check this disk",
            metadata: ["path": "\(options.directoryPath)/\(LogDirectory.corruptMetadataFolder)"])
    }

    private func reopenCorruptLog() {
        do throws(QuorumError) {
            try open(resumingWith: nil)
        } catch {
            return openingFailed(error)
        }
        step(.timePassed)
    }

    private func openingFailed(_ error: QuorumError) {
        switch MetadataLogFailureAction(opening: error, failureContext) {
        case .reopen:
            logger.error("the metadata log can't be replaced yet", metadata: ["error": "\(error)"])
        case .refetch(let reason): awaitRefetch(after: reason)
        case .fail(let reason): failPermanently(reason)
        }
    }
}
