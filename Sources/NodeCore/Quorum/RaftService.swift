import Configuration
package import Essentials
import FoundationEssentials
import NIOCore
import PeerProtos
package import Quorum
package import RPC
import Raft
import SwiftProtobuf

/// The methods of `millrace.internal.v1.Raft`.
enum RaftPath {
    static let vote = "/millrace.internal.v1.Raft/Vote"
    static let begin = "/millrace.internal.v1.Raft/BeginQuorumEpoch"
    static let end = "/millrace.internal.v1.Raft/EndQuorumEpoch"
    static let fetch = "/millrace.internal.v1.Raft/Fetch"
    static let fetchSnapshot = "/millrace.internal.v1.Raft/FetchSnapshot"
    static let updateVoter = "/millrace.internal.v1.Raft/UpdateVoter"
}

/// Serves `millrace.internal.v1.Raft` on controllers, for the other replicas of the metadata log.
package struct RaftService: Sendable {
    /// Handles a request from a replica of the given cluster; may respond on any thread.
    package typealias Receiver =
        @Sendable (
            _ request: PeerRequest, _ clusterID: String,
            _ respond: @escaping @Sendable (Result<PeerResponse, Failure>) -> Void
        ) -> Void

    private let receive: Receiver

    package init(receive: @escaping Receiver) {
        self.receive = receive
    }

    package init(_ quorum: QuorumNode) {
        self.init { quorum.receive($0, clusterID: $1, completion: $2) }
    }

    package func register(in router: inout Router) {
        serve(RaftPath.vote, in: &router) { (wire: WireVoteRequest) in
            (wire.clusterID, PeerRequest(.raft(.vote(VoteRequest(wire)))))
        }
        serve(RaftPath.begin, in: &router) { (wire: WireBeginQuorumEpochRequest) in
            let request = PeerRequest(
                .raft(.beginQuorumEpoch(BeginQuorumEpochRequest(wire))),
                leaderEndpoint: wire.hasLeaderEndpoint ? Endpoint(wire.leaderEndpoint) : nil)
            return (wire.clusterID, request)
        }
        serve(RaftPath.end, in: &router) { (wire: WireEndQuorumEpochRequest) in
            (wire.clusterID, PeerRequest(.raft(.endQuorumEpoch(EndQuorumEpochRequest(wire)))))
        }
        serve(RaftPath.fetch, in: &router) { (wire: WireFetchLogRequest) in
            let (least, most) = (wire.minMetadataLevel, wire.maxMetadataLevel)
            let request = PeerRequest(
                .raft(.fetch(FetchRequest(wire))), maxBytes: Int(wire.maxBytes),
                metadataLevels: least <= most ? least...most : nil)
            return (wire.clusterID, request)
        }
        serve(RaftPath.fetchSnapshot, in: &router) { (wire: WireFetchSnapshotRequest) in
            let request = PeerRequest(
                .raft(.fetchSnapshot(FetchSnapshotRequest(wire))), maxBytes: Int(wire.maxBytes))
            return (wire.clusterID, request)
        }
        serve(RaftPath.updateVoter, in: &router) { (wire: WireUpdateVoterRequest) in
            let key = ReplicaKey(id: wire.voterID, directory: wire.voterDirectoryID)
            let voter = Voter(
                id: key.id, directory: key.directory, host: wire.endpoint.host,
                port: Int(wire.endpoint.port))
            let epoch = LeaderEpoch(wire.currentLeaderEpoch)
            return (wire.clusterID, PeerRequest(.updateVoter(voter, epoch: epoch)))
        }
    }

    /// - Parameter read: extracts the sender's cluster ID and the request.
    private func serve<Request: Message>(
        _ path: String, in router: inout Router,
        read: @escaping @Sendable (Request) -> (clusterID: String, PeerRequest)
    ) {
        router.register(path, maxRequestBytes: Router.smallRequestBytes) { [receive] call in
            do throws(Failure) {
                let (clusterID, request) = read(try call.decode(Request.self))
                receive(request, clusterID) { result in
                    if call.eventLoop.inEventLoop {
                        call.complete(result)
                    } else {
                        call.eventLoop.execute { call.complete(result) }
                    }
                }
            } catch {
                call.fail(error)
            }
        }
    }
}

extension ServerCall {
    fileprivate func complete(_ result: Result<PeerResponse, Failure>) {
        switch result {
        case .success(let response): sendPeerResponse(response)
        case .failure(let error): fail(error)
        }
    }

    private func sendPeerResponse(_ response: PeerResponse) {
        switch response.content {
        case .raft(.vote(let vote)):
            respond(vote.wire, naming: response.leaderEndpoint)
        case .raft(.beginQuorumEpoch(let epochResponse)):
            var wire = WireBeginQuorumEpochResponse()
            wire.epoch = epochResponse.epoch.rawValue
            wire.leaderID = NodeID.wire(epochResponse.leader)
            respond(wire, naming: response.leaderEndpoint)
        case .raft(.endQuorumEpoch(let epochResponse)):
            var wire = WireEndQuorumEpochResponse()
            wire.epoch = epochResponse.epoch.rawValue
            wire.leaderID = NodeID.wire(epochResponse.leader)
            respond(wire, naming: response.leaderEndpoint)
        case .raft(.fetch(let fetch)):
            var wire = fetch.wire
            wire.recordBatches = Data(response.bytes.readableBytesView)
            respond(wire, naming: response.leaderEndpoint)
        case .raft(.fetchSnapshot(let fetch)):
            var wire = fetch.wire
            wire.data = Data(response.bytes.readableBytesView)
            respond(wire, naming: response.leaderEndpoint)
        case .updateVoter(let epochResponse):
            var wire = WireUpdateVoterResponse()
            wire.leaderEpoch = epochResponse.epoch.rawValue
            wire.leaderID = NodeID.wire(epochResponse.leader)
            respond(wire)
        }
    }

    private func respond(_ wire: some Message & HasLeaderEndpoint, naming leader: Endpoint?) {
        var wire = wire
        if let leader { wire.leaderEndpoint = leader.wire }
        respond(wire)
    }
}
