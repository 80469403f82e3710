package import Configuration
package import Essentials
import Logging
import NIOCore
import Raft
import Records

/// Outbound requests and their responses.
extension QuorumNode {
    /// Larger snapshots are rejected.
    private static let maxSnapshotBytes: Int64 = 16 << 30
    /// The lower bound of the fetch size, however slow the network.
    private static let minFetchBytes = 64 << 10

    /// Returns a replica's last known address.
    package func address(of id: NodeID) -> Endpoint? {
        addresses.address(of: id, in: running?.raft.voterSet)
    }

    /// Sends a request of the state machine.
    func send(
        _ request: RaftRequest, to peer: NodeID, id: RequestID, in participation: Participation
    ) {
        // Before following a leader, verify that it has the records known to be committed.
        if peer == participation.raft.leader, !isRecognised(peer),
            let commit = commit.known
        {
            return recognise(peer, commit, before: request, id: id, in: participation)
        }
        var wire = PeerRequest(.raft(request))
        var respondent = peer
        switch request {
        case .vote: respondent = addresses.respondent(for: peer)
        case .beginQuorumEpoch: wire.leaderEndpoint = address(of: options.local)
        case .endQuorumEpoch: break
        case .fetch:
            wire.maxBytes = fetchBytes
            wire.metadataLevels = options.metadataLevels
        case .fetchSnapshot: wire.maxBytes = min(options.snapshotChunkBytes, fetchBytes)
        }
        ask(
            PeerQuestion(
                participation: participation.number, peer: peer, respondent: respondent, id: id,
                purpose: .raft(request), maxBytes: wire.maxBytes), wire, in: participation)
    }

    func ask(
        _ question: PeerQuestion, _ request: PeerRequest, in participation: Participation
    ) {
        let set = participation.raft.voterSet
        guard let address = addresses.address(of: question.respondent, in: set) else {
            return eventLoop.execute { self.handle(.addressUnknown(question)) }
        }
        peers.ask(
            question.respondent, at: address, request,
            timeout: participation.raft.config.requestTimeout
        ) { [weak self] result in self?.handle(.answer(result, to: question)) }
    }

    // MARK: Responses

    func take(_ result: Result<PeerResponse, Failure>, to question: PeerQuestion) {
        // Request ids restart with each participation.
        guard let running, running.number == question.participation else { return }
        switch question.purpose {
        case .raft(let request):
            do throws(Failure) {
                try take(try result.get(), to: question, request, in: running)
            } catch {
                failed(question, request, error, in: running)
            }
        case .recognition(let commit, let epoch, let request):
            compared(commit, with: result, question, epoch: epoch, before: request, in: running)
        case .updateVoter:
            // The update is resent until the voter set has the new address.
            running.isTellingAddress = false
            if case .failure(let error) = result {
                logger.debug(
                    "failed to update this voter's address", metadata: ["error": "\(error)"])
            }
        }
    }

    private func take(
        _ response: PeerResponse, to question: PeerQuestion, _ request: RaftRequest,
        in running: Participation
    ) throws(Failure) {
        let answer = try readAnswer(response, question)
        addresses.noteContact(with: question.respondent, at: now)
        switch request {
        case .vote:
            addresses.found(
                question.peer, at: question.respondent, in: running.raft.voterSet)
        case .fetch: fetchBytes = min(fetchBytes * 2, options.maxFetchBytes)
        case .beginQuorumEpoch, .endQuorumEpoch, .fetchSnapshot: break
        }
        if let leader = answer.leader, let endpoint = response.leaderEndpoint {
            learn(endpoint, of: leader, epoch: answer.epoch)
        }
        if case .fetch(let answer) = answer { noteOlderLeader(answer, in: running) }
        step(.response(answer, to: question.id), fetched: response.bytes)
    }

    /// Validates a response's payload, and converts the response for the state machine.
    private func readAnswer(
        _ response: PeerResponse, _ question: PeerQuestion
    ) throws(Failure) -> RaftResponse {
        guard case .raft(let answer) = response.content else {
            throw Failure(.invalidRequest, "the response does not match the request")
        }
        switch answer {
        case .vote, .beginQuorumEpoch, .endQuorumEpoch: return answer
        case .fetch(var fetch):
            guard case .records(_, let highWatermark, let logStartOffset) = fetch.outcome else {
                return answer
            }
            do throws(QuorumRecordError) {
                fetch.outcome = .records(
                    try QuorumBatches.spans(of: response.bytes), highWatermark: highWatermark,
                    logStartOffset: logStartOffset)
            } catch {
                throw Failure(.corruptMessage, "the leader's batches are corrupt: \(error.reason)")
            }
            return .fetch(fetch)
        case .fetchSnapshot(let fetch):
            guard case .chunk(_, let count, let size) = fetch.outcome else { return answer }
            guard size <= Self.maxSnapshotBytes, count <= question.maxBytes,
                count == response.bytes.readableBytes
            else {
                throw Failure(
                    .messageTooLarge,
                    "the leader's snapshot or chunk has an invalid size: \(size) bytes")
            }
            return answer
        }
    }

    private func failed(
        _ question: PeerQuestion, _ request: RaftRequest, _ error: Failure,
        in running: Participation
    ) {
        logger.debug(
            "quorum request failed",
            metadata: ["peer": "\(question.peer)", "request": "\(request)", "error": "\(error)"])
        // A voter's former address may belong to another cluster by now; only a bootstrap server is decisive.
        if error.code == .inconsistentClusterID, !options.isController,
            address(of: question.respondent).map(options.bootstrapServers.contains) ?? false
        {
            // The mismatch is permanent, so a broker fails. A controller keeps trying, since its other peers may belong
            // to its cluster.
            return giveUp(.otherCluster(error.message))
        }
        switch request {
        case .vote: addresses.missed(question.peer)
        case .fetch, .fetchSnapshot:
            guard error.status == .deadlineExceeded else { break }
            // The response may have been too large to arrive within the timeout.
            fetchBytes = max(fetchBytes / 2, min(Self.minFetchBytes, options.maxFetchBytes))
        case .beginQuorumEpoch, .endQuorumEpoch: break
        }
        if error.isConnectionRefused { step(.connectionLost(to: question.peer)) }
        step(.requestFailed(question.id))
    }

    /// Handles a request that could not be sent.
    func failed(_ question: PeerQuestion) {
        guard let running, running.number == question.participation else { return }
        switch question.purpose {
        case .raft, .recognition: step(.requestFailed(question.id))
        case .updateVoter: running.isTellingAddress = false
        }
    }

    /// Records a leader's address, unless its epoch is stale.
    func learn(_ endpoint: Endpoint, of leader: NodeID, epoch: LeaderEpoch) {
        if epoch >= self.epoch { addresses.learn(endpoint, of: leader) }
    }
}
