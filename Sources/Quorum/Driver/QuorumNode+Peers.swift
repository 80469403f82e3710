package import Configuration
package import Essentials
import Logging
import NIOCore
import Raft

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
        _ request: RaftRequest, to peer: NodeID, id: RequestID, in session: QuorumSession
    ) {
        // Before following a leader, verify that it has the records known to be committed.
        if peer == session.raft.leader, !isVerified(peer),
            let commit = commit.latest
        {
            return verifyLeader(peer, commit, before: request, id: id, in: session)
        }
        var wire = PeerRequest(.raft(request))
        var destination = peer
        switch request {
        case .vote: destination = addresses.destination(for: peer)
        case .beginQuorumEpoch: wire.leaderEndpoint = address(of: options.local)
        case .endQuorumEpoch: break
        case .fetch:
            wire.maxBytes = fetchBytes
            wire.metadataLevels = options.metadataLevels
        case .fetchSnapshot: wire.maxBytes = min(options.snapshotChunkBytes, fetchBytes)
        }
        sendRequest(
            PeerRequestContext(
                session: session.number, peer: peer, destination: destination, id: id,
                purpose: .raft(request), maxBytes: wire.maxBytes), wire, in: session)
    }

    func sendRequest(
        _ context: PeerRequestContext, _ request: PeerRequest, in session: QuorumSession
    ) {
        let set = session.raft.voterSet
        guard let address = addresses.address(of: context.destination, in: set) else {
            return eventLoop.execute { self.handle(.addressUnknown(context)) }
        }
        peers.sendRequest(
            context.destination, at: address, request,
            timeout: session.raft.config.requestTimeout
        ) { [weak self] result in self?.handle(.response(result, to: context)) }
    }

    // MARK: Responses

    func handleResponse(_ result: Result<PeerResponse, Failure>, to context: PeerRequestContext) {
        // Request ids restart with each session.
        guard let running, running.number == context.session else { return }
        switch context.purpose {
        case .raft(let request):
            do throws(Failure) {
                try handleResponse(try result.get(), to: context, request, in: running)
            } catch {
                handleRequestFailure(context, request, error, in: running)
            }
        case .verification(let commit, let epoch, let request):
            completeVerification(
                commit, with: result, context, epoch: epoch, before: request, in: running)
        case .updateVoter:
            // The update is resent until the voter set has the new address.
            running.isReportingAddress = false
            if case .failure(let error) = result {
                logger.debug(
                    "failed to update this voter's address", metadata: ["error": "\(error)"])
            }
        }
    }

    private func handleResponse(
        _ response: PeerResponse, to context: PeerRequestContext, _ request: RaftRequest,
        in running: QuorumSession
    ) throws(Failure) {
        let raftResponse = try decodeResponse(response, context)
        addresses.recordContact(with: context.destination, at: now)
        switch request {
        case .vote:
            addresses.recordVoteResponse(
                context.peer, at: context.destination, in: running.raft.voterSet)
        case .fetch: fetchBytes = min(fetchBytes * 2, options.maxFetchBytes)
        case .beginQuorumEpoch, .endQuorumEpoch, .fetchSnapshot: break
        }
        if let leader = raftResponse.leader, let endpoint = response.leaderEndpoint {
            learn(endpoint, of: leader, epoch: raftResponse.epoch)
        }
        if case .fetch(let raftResponse) = raftResponse {
            handleOlderLeader(raftResponse, in: running)
        }
        step(.response(raftResponse, to: context.id), fetched: response.bytes)
    }

    /// Validates a response's payload, and converts the response for the state machine.
    private func decodeResponse(
        _ response: PeerResponse, _ context: PeerRequestContext
    ) throws(Failure) -> RaftResponse {
        guard case .raft(let raftResponse) = response.content else {
            throw Failure(.invalidRequest, "the response does not match the request")
        }
        switch raftResponse {
        case .vote, .beginQuorumEpoch, .endQuorumEpoch: return raftResponse
        case .fetch(var fetch):
            guard case .records(_, let highWatermark, let logStartOffset) = fetch.outcome else {
                return raftResponse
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
            guard case .chunk(_, let count, let size) = fetch.outcome else { return raftResponse }
            guard size <= Self.maxSnapshotBytes, count <= context.maxBytes,
                count == response.bytes.readableBytes
            else {
                throw Failure(
                    .messageTooLarge,
                    "the leader's snapshot or chunk has an invalid size: \(size) bytes")
            }
            return raftResponse
        }
    }

    private func handleRequestFailure(
        _ context: PeerRequestContext, _ request: RaftRequest, _ error: Failure,
        in running: QuorumSession
    ) {
        logger.debug(
            "quorum request failed",
            metadata: ["peer": "\(context.peer)", "request": "\(request)", "error": "\(error)"])
        // A voter's former address may belong to another cluster by now; only a bootstrap server is decisive.
        if error.code == .inconsistentClusterID, !options.isController,
            address(of: context.destination).map(options.bootstrapServers.contains) ?? false
        {
            // The mismatch is permanent, so a broker fails. A controller keeps trying, since its other peers may belong
            // to its cluster.
            return failPermanently(.otherCluster(error.message))
        }
        switch request {
        case .vote: addresses.recordVoteFailure(context.peer)
        case .fetch, .fetchSnapshot:
            guard error.status == .deadlineExceeded else { break }
            // The response may have been too large to arrive within the timeout.
            fetchBytes = max(fetchBytes / 2, min(Self.minFetchBytes, options.maxFetchBytes))
        case .beginQuorumEpoch, .endQuorumEpoch: break
        }
        if error.isConnectionRefused { step(.connectionLost(to: context.peer)) }
        step(.requestFailed(context.id))
    }

    /// Handles a request that could not be sent.
    func handleUnknownAddress(_ context: PeerRequestContext) {
        guard let running, running.number == context.session else { return }
        switch context.purpose {
        case .raft, .verification: step(.requestFailed(context.id))
        case .updateVoter: running.isReportingAddress = false
        }
    }

    /// Records a leader's address, unless its epoch is stale.
    func learn(_ endpoint: Endpoint, of leader: NodeID, epoch: LeaderEpoch) {
        if epoch >= self.epoch { addresses.learn(endpoint, of: leader) }
    }
}
