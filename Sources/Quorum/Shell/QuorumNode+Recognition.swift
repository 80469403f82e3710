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
            running.raft.leader.flatMap { isRecognised($0) ? $0 : nil }
        case .away(let absence): absence.election?.leader
        case .created, .corrupt, .stopping, .ended: nil
        }
    }

    func isRecognised(_ leader: NodeID) -> Bool {
        options.isController || commit.known == nil
            || recognition.hasRecognised(leader, in: epoch)
    }

    /// Fetches the last known committed batch from a leader, before `request` is sent to it.
    func recognise(
        _ leader: NodeID, _ commit: ObservedCommit, before request: RaftRequest, id: RequestID,
        in running: Participation
    ) {
        let epoch = running.raft.election.epoch
        let fetch = FetchRequest(
            replica: ReplicaKey(id: options.local, directory: options.directory), epoch: epoch,
            fetchOffset: commit.firstOffset, lastFetchedEpoch: commit.epochBefore,
            highWatermark: nil, maxWait: .zero, isDurable: false)
        ask(
            PeerQuestion(
                participation: running.number, peer: leader, respondent: leader, id: id,
                purpose: .recognition(of: commit, epoch: epoch, before: request), maxBytes: 1),
            PeerRequest(
                .raft(.fetch(fetch)), maxBytes: 1, metadataLevels: options.metadataLevels),
            in: running)
    }

    func compared(
        _ commit: ObservedCommit, with result: Result<PeerResponse, Failure>,
        _ question: PeerQuestion, epoch: LeaderEpoch, before request: RaftRequest,
        in running: Participation
    ) {
        let leader = question.peer
        // The leader or epoch may have changed in the meantime.
        guard running.raft.leader == leader, self.epoch == epoch,
            case .success(let response) = result,
            case .raft(.fetch(let answer)) = response.content,
            let headers = try? RecordBatches.headers(of: response.bytes)
        else { return step(.requestFailed(question.id)) }
        switch commit.compare(with: answer, first: headers.first) {
        case .same:
            recognition.recognise(leader, in: epoch)
            listener?.leaderChanged(leader, epoch: epoch)
            send(request, to: leader, id: question.id, in: running)
        case .other(let finding):
            refuseLeader(finding)
        case .unknown:
            step(.requestFailed(question.id))
        }
    }

    /// Handles a response from a leader of an older epoch than this observer's.
    func noteOlderLeader(_ answer: FetchResponse, in running: Participation) {
        guard !options.isController, answer.outcome == .unknownEpoch, let other = answer.leader,
            running.raft.leader == nil
        else { return }
        if let commit = commit.known, answer.epoch < commit.epoch {
            refuseLeader(
                "controller \(other) leads them in epoch \(answer.epoch), but records up to offset "
                    + "\(commit.endOffset) in epoch \(commit.epoch) were committed")
        } else if recognition.mayForgetEpoch(now: now, fetchTimeout: options.fetchTimeout) {
            leave(running, backTo: nil)
        }
    }

    /// Rejects a leader whose log differs from the one that this observer has followed, or lacks part of it.
    func refuseLeader(_ finding: String) {
        guard let running else { return }
        switch recognition.refuseLeader(now: now, fetchTimeout: options.fetchTimeout) {
        case .lookForAnother(let isFirst):
            if isFirst {
                logger.error(
                    "the controllers lack metadata that was committed; looking for others that have it",
                    metadata: ["finding": "\(finding)"])
            }
            leave(running, backTo: nil)
        case .giveUp:
            giveUp(.replacedQuorum(finding))
        }
    }
}
