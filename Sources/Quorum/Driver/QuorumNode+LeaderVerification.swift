package import Essentials
import Logging
import NIOCore
import Raft
import Records

/// An observer's verification of leaders; see `LeaderVerification`.
extension QuorumNode {
    /// The current leader; `nil` until this node has verified it.
    package var leader: NodeID? {
        switch phase {
        case .running(let running):
            running.raft.leader.flatMap { isVerified($0) ? $0 : nil }
        case .reopening(let reopenState): reopenState.election?.leader
        case .created, .corrupt, .stopping, .ended: nil
        }
    }

    func isVerified(_ leader: NodeID) -> Bool {
        options.isController || commit.latest == nil
            || verification.hasVerified(leader, in: epoch)
    }

    /// Fetches the last known committed batch from a leader, before `request` is sent to it.
    func verifyLeader(
        _ leader: NodeID, _ commit: ObservedCommit, before request: RaftRequest, id: RequestID,
        in running: QuorumSession
    ) {
        let epoch = running.raft.election.epoch
        let fetch = FetchRequest(
            replica: ReplicaKey(id: options.local, directory: options.directory), epoch: epoch,
            fetchOffset: commit.firstOffset, lastFetchedEpoch: commit.epochBefore,
            highWatermark: nil, maxWait: .zero, isDurable: false)
        sendRequest(
            PeerRequestContext(
                session: running.number, peer: leader, destination: leader, id: id,
                purpose: .verification(of: commit, epoch: epoch, before: request), maxBytes: 1),
            PeerRequest(
                .raft(.fetch(fetch)), maxBytes: 1, metadataLevels: options.metadataLevels),
            in: running)
    }

    func completeVerification(
        _ commit: ObservedCommit, with result: Result<PeerResponse, Failure>,
        _ context: PeerRequestContext, epoch: LeaderEpoch, before request: RaftRequest,
        in running: QuorumSession
    ) {
        let leader = context.peer
        // The leader or epoch may have changed in the meantime.
        guard running.raft.leader == leader, self.epoch == epoch,
            case .success(let response) = result,
            case .raft(.fetch(let fetchResponse)) = response.content,
            let headers = try? RecordBatches.headers(of: response.bytes)
        else { return step(.requestFailed(context.id)) }
        switch commit.compare(with: fetchResponse, first: headers.first) {
        case .same:
            verification.markVerified(leader, in: epoch)
            listener?.leaderChanged(leader, epoch: epoch)
            send(request, to: leader, id: context.id, in: running)
        case .different(let finding):
            rejectLeader(finding)
        case .unknown:
            step(.requestFailed(context.id))
        }
    }

    /// Handles a response from a leader of an older epoch than this observer's.
    func handleOlderLeader(_ fetchResponse: FetchResponse, in running: QuorumSession) {
        guard !options.isController, fetchResponse.outcome == .unknownEpoch,
            let other = fetchResponse.leader,
            running.raft.leader == nil
        else { return }
        if let commit = commit.latest, fetchResponse.epoch < commit.epoch {
            rejectLeader(
                "controller \(other) leads them in epoch \(fetchResponse.epoch), but records up to offset "
                    + "\(commit.endOffset) in epoch \(commit.epoch) were committed")
        } else if verification.mayForgetEpoch(now: now, fetchTimeout: options.fetchTimeout) {
            leave(running, resumingWith: nil)
        }
    }

    /// Rejects a leader whose log differs from the one that this observer has followed, or lacks part of it.
    func rejectLeader(_ finding: String) {
        guard let running else { return }
        switch verification.rejectLeader(now: now, fetchTimeout: options.fetchTimeout) {
        case .searchAgain(let isFirst):
            if isFirst {
                logger.error(
                    "the controllers lack metadata that was committed; looking for others that have it",
                    metadata: ["finding": "\(finding)"])
            }
            leave(running, resumingWith: nil)
        case .fail:
            failPermanently(.replacedQuorum(finding))
        }
    }
}
