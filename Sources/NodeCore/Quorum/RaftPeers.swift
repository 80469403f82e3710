package import Configuration
package import Essentials
import FoundationEssentials
package import Logging
package import NIOCore
import PeerProtos
package import Quorum
package import RPC
import Raft
import SwiftProtobuf

/// Sends Raft requests over gRPC, with one connection per peer.
///
/// `@unchecked Sendable`: all state is confined to `eventLoop`.
package final class RaftPeers: QuorumPeers, @unchecked Sendable {
    private let clusterID: String
    private let eventLoop: any EventLoop
    private let credentials: CallCredentials
    private let logger: Logger
    private var clients: [NodeID: RPCClient] = [:]
    package var onDisconnect: ((NodeID) -> Void)?

    package init(
        clusterID: String, eventLoop: any EventLoop,
        credentials: CallCredentials = CallCredentials(), logger: Logger
    ) {
        self.clusterID = clusterID
        self.eventLoop = eventLoop
        self.credentials = credentials
        self.logger = logger
    }

    package func close() {
        for client in clients.values { client.close() }
        clients = [:]
    }

    package func sendRequest(
        _ peer: NodeID, at address: Endpoint, _ request: PeerRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<PeerResponse, Failure>) -> Void
    ) {
        let client = client(of: peer, at: address)
        // The Raft state machine has its own backoff, and knows which requests are urgent.
        client.resetBackoff()
        let call = Call(client: client, timeout: timeout, completion: completion)
        switch request.content {
        case .raft(.vote(let vote)):
            call.send(RaftPath.vote, vote.wire(clusterID)) { (response: WireVoteResponse) in
                PeerResponse(
                    .raft(.vote(VoteResponse(response))),
                    leaderEndpoint: response.knownLeaderEndpoint)
            }
        case .raft(.beginQuorumEpoch(let begin)):
            var wire = begin.wire(clusterID)
            if let endpoint = request.leaderEndpoint { wire.leaderEndpoint = endpoint.wire }
            call.send(RaftPath.begin, wire) { (response: WireBeginQuorumEpochResponse) in
                PeerResponse(
                    .raft(.beginQuorumEpoch(EpochResponse(response.epoch, response.leaderID))),
                    leaderEndpoint: response.knownLeaderEndpoint)
            }
        case .raft(.endQuorumEpoch(let end)):
            call.send(RaftPath.end, end.wire(clusterID)) { (response: WireEndQuorumEpochResponse) in
                PeerResponse(
                    .raft(.endQuorumEpoch(EpochResponse(response.epoch, response.leaderID))),
                    leaderEndpoint: response.knownLeaderEndpoint)
            }
        case .raft(.fetch(let fetch)):
            var wire = fetch.wire(clusterID, maxBytes: request.maxBytes)
            if let levels = request.metadataLevels {
                wire.minMetadataLevel = levels.lowerBound
                wire.maxMetadataLevel = levels.upperBound
            }
            call.send(RaftPath.fetch, wire) { (response: WireFetchLogResponse) in
                PeerResponse(
                    .raft(.fetch(FetchResponse(response))),
                    bytes: ByteBuffer(bytes: response.recordBatches),
                    leaderEndpoint: response.knownLeaderEndpoint)
            }
        case .raft(.fetchSnapshot(let fetch)):
            let wire = fetch.wire(clusterID, maxBytes: Int32(clamping: request.maxBytes))
            call.send(RaftPath.fetchSnapshot, wire) { (response: WireFetchSnapshotResponse) in
                PeerResponse(
                    .raft(.fetchSnapshot(FetchSnapshotResponse(response))),
                    bytes: ByteBuffer(bytes: response.data),
                    leaderEndpoint: response.knownLeaderEndpoint)
            }
        case .updateVoter(let voter, let epoch):
            var wire = WireUpdateVoterRequest()
            wire.clusterID = clusterID
            wire.currentLeaderEpoch = epoch.rawValue
            wire.voterID = voter.id.rawValue
            wire.voterDirectoryID = voter.key.wireDirectory
            wire.endpoint = Endpoint(host: voter.host, port: voter.port).wire
            call.send(RaftPath.updateVoter, wire) { (response: WireUpdateVoterResponse) in
                PeerResponse(.updateVoter(EpochResponse(response.leaderEpoch, response.leaderID)))
            }
        }
    }

    /// Returns the client for a peer, replacing it if the peer's address has changed.
    private func client(of peer: NodeID, at address: Endpoint) -> RPCClient {
        if let known = clients[peer] {
            if known.host == address.host, known.port == address.port { return known }
            known.onDisconnect = nil
            known.close()
        }
        let client = RPCClient(
            host: address.host, port: address.port, eventLoop: eventLoop, credentials: credentials,
            logger: logger)
        client.onDisconnect = { [weak self] in self?.onDisconnect?(peer) }
        clients[peer] = client
        return client
    }

    private struct Call {
        let client: RPCClient
        let timeout: Duration
        let completion: @Sendable (Result<PeerResponse, Failure>) -> Void

        func send<Response: Message>(
            _ path: String, _ request: some Message,
            read: @escaping @Sendable (Response) -> PeerResponse
        ) {
            let body: ByteBuffer
            do throws(Failure) {
                body = try PayloadEncoding.protobuf.encode(request)
            } catch {
                return completion(.failure(error))
            }
            client.unary(path, [body], timeout: timeout) { [completion] result in
                completion(
                    result.flatMap { bytes in
                        do throws(Failure) {
                            let response = try PayloadEncoding.protobuf.decode(
                                Response.self, from: bytes)
                            return .success(read(response))
                        } catch {
                            return .failure(error)
                        }
                    })
            }
        }
    }
}
