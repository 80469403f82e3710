package import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// Inbound requests, which only controllers receive.
extension QuorumNode {
    /// Accepts a request from another replica, on any thread.
    ///
    /// - Parameters:
    ///   - clusterID: the sender's cluster id.
    ///   - completion: called once, on any thread.
    package func receive(
        _ request: PeerRequest, clusterID: String,
        completion: @escaping @Sendable (Result<PeerResponse, Failure>) -> Void
    ) {
        guard clusterID == options.clusterID else {
            return completion(
                .failure(
                    Failure(
                        .inconsistentClusterID,
                        "this controller belongs to cluster \(options.clusterID), not to "
                            + "\(clusterID); check controller.quorum.bootstrap.servers")))
        }
        let pending = PendingRequest(maxBytes: request.maxBytes, completion: completion)
        if eventLoop.inEventLoop {
            admit(request, pending)
        } else {
            eventLoop.execute { self.admit(request, pending) }
        }
    }

    private func admit(_ request: PeerRequest, _ pending: PendingRequest) {
        guard let running else {
            recordPeerWhileCorrupt(request)
            return pending.refuse(.unavailable)
        }
        let token = newToken()
        running.requests[token] = pending
        handle(.request(request, token))
    }

    func handleRequest(_ request: PeerRequest, _ token: RequestToken) {
        guard let running else { return }
        switch request.content {
        case .raft(let content):
            switch content {
            case .vote(let vote):
                addresses.recordContact(with: vote.candidate.id, at: now)
            case .beginQuorumEpoch(let begin):
                if let endpoint = request.leaderEndpoint {
                    learn(endpoint, of: begin.leader, epoch: begin.epoch)
                }
            case .fetch(let fetch):
                addresses.recordContact(with: fetch.replica.id, at: now)
                if let levels = request.metadataLevels {
                    recordLevels(levels, of: fetch.replica, in: running)
                }
            case .endQuorumEpoch, .fetchSnapshot: break
            }
            step(.request(content, token: token))
        case .updateVoter(let voter, _):
            handleUpdate(of: voter, in: running)
            guard let pending = running.requests.removeValue(forKey: token) else { return }
            let status = EpochResponse(epoch: epoch, leader: leader)
            pending.completion(.success(PeerResponse(.updateVoter(status))))
        }
    }

    // MARK: Responses

    func sendResponse(
        _ token: RequestToken, _ response: RaftResponse, in session: QuorumSession
    ) {
        guard let pending = session.requests.removeValue(forKey: token) else { return }
        respond(to: pending, response, in: session)
    }

    func respondToFetch(
        _ token: RequestToken, _ plan: FetchResponsePlan, in running: QuorumSession
    ) {
        guard let pending = running.requests.removeValue(forKey: token) else { return }
        var bytes = ByteBuffer()
        var outcome = FetchResponse.Outcome.records(
            [], highWatermark: plan.highWatermark, logStartOffset: plan.logStartOffset)
        var isCorrupt = false
        if plan.below > plan.from {
            do throws(LogError) {
                bytes = try running.log.read(
                    from: plan.from, below: plan.below,
                    maxBytes: min(max(pending.maxBytes, 1), options.maxFetchBytes))
                // Otherwise the replica would reject the corrupt batches forever, unnoticed by this leader.
                if (try? QuorumBatches.wholeBatches(in: bytes)) == nil {
                    bytes = ByteBuffer()
                    throw .corrupt(at: plan.from)
                }
            } catch {
                isCorrupt = error.isCorruption
                logger.error("the metadata log can't be read", metadata: ["error": "\(error)"])
                outcome = .unavailable
                // A leader that the quorum needs does not resign, so the replica must skip the corruption by snapshot.
                if isCorrupt, let snapshot = running.raft.snapshot, snapshot.endOffset > plan.from {
                    outcome = .snapshot(snapshot)
                }
            }
        }
        let response = FetchResponse(epoch: plan.epoch, leader: plan.leader, outcome: outcome)
        respond(to: pending, .fetch(response), bytes: bytes, in: running)
        if isCorrupt {
            servedCorruptData(.corruptLog(path: metadataFolder, at: plan.from), in: running)
        }
    }

    /// Sends a response, with the address of the leader that it names.
    func respond(
        to pending: PendingRequest, _ response: RaftResponse, bytes: ByteBuffer = ByteBuffer(),
        in session: QuorumSession
    ) {
        let endpoint = response.leader.flatMap { leader in
            leader < 0 ? nil : addresses.address(of: leader, in: session.raft.voterSet)
        }
        pending.completion(
            .success(PeerResponse(.raft(response), bytes: bytes, leaderEndpoint: endpoint)))
    }
}
