import AdminProtos
import Essentials
import NodeCore
import Quorum
import Raft

extension AdminHandler {
    static let quorum = [
        AdminMethod("Quorum/DescribeQuorum") {
            (_: WireDescribeQuorumRequest, admin, call: ServiceCall<QuorumDescription>) in
            admin.describeQuorum(call)
        } response: {
            WireDescribeQuorumResponse($0)
        },
        AdminMethod("Quorum/AddVoter") {
            (request: WireAddVoterRequest, admin, call: ServiceCall<[Voter]>) throws(Failure) in
            try addVoter(request, isDryRun: false, admin, call)
        } response: { voters in
            var response = WireAddVoterResponse()
            response.voters = voters.map { WireQuorumReplica($0) }
            return response
        },
        AdminMethod("Quorum/RemoveVoter") {
            (request: WireRemoveVoterRequest, admin, call: ServiceCall<[Voter]>)
                throws(Failure) in
            try removeVoter(request, isDryRun: false, admin, call)
        } response: { voters in
            var response = WireRemoveVoterResponse()
            response.voters = voters.map { WireQuorumReplica($0) }
            return response
        },
        AdminMethod("Quorum/ValidateVoterChange") {
            (request: WireValidateVoterChangeRequest, admin, call: ServiceCall<[Voter]>)
                throws(Failure) in
            switch request.change {
            case .add(let add): try addVoter(add, isDryRun: true, admin, call)
            case .remove(let remove): try removeVoter(remove, isDryRun: true, admin, call)
            case nil: throw Failure(.invalidRequest, "either `add` or `remove` is required")
            }
        } response: { voters in
            var response = WireValidateVoterChangeResponse()
            response.voters = voters.map { WireQuorumReplica($0) }
            return response
        },
        AdminMethod("Quorum/TransferLeadership") {
            (
                request: WireTransferLeadershipRequest, admin,
                call: ServiceCall<(leader: NodeID, epoch: LeaderEpoch)>
            ) in
            admin.transferLeadership(to: request.hasTo ? NodeID(request.to) : nil, call)
        } response: { elected in
            var response = WireTransferLeadershipResponse()
            response.leaderID = elected.leader.rawValue
            response.leaderEpoch = elected.epoch.rawValue
            return response
        },
    ]

    private static func addVoter(
        _ request: WireAddVoterRequest, isDryRun: Bool, _ admin: AdminService,
        _ call: ServiceCall<[Voter]>
    ) throws(Failure) {
        guard request.hasID else {
            throw Failure(.invalidRequest, "the controller's `id` is required")
        }
        admin.addVoter(
            NodeID(request.id), directory: try directoryID(request.directoryID),
            host: request.host, port: Int(request.port),
            options: VoterChangeOptions(isForced: request.force, isDryRun: isDryRun), call)
    }

    private static func removeVoter(
        _ request: WireRemoveVoterRequest, isDryRun: Bool, _ admin: AdminService,
        _ call: ServiceCall<[Voter]>
    ) throws(Failure) {
        guard request.hasID else {
            throw Failure(.invalidRequest, "the controller's `id` is required")
        }
        admin.removeVoter(
            NodeID(request.id), directory: try directoryID(request.directoryID),
            options: VoterChangeOptions(isForced: request.force, isDryRun: isDryRun), call)
    }

    private static func directoryID(_ text: String) throws(Failure) -> DirectoryID? {
        if text.isEmpty { return nil }
        guard let id = DirectoryID(text), id != .zero else {
            throw Failure(
                .invalidRequest,
                "invalid directory_id '\(text)'; run `millrace storage info` on that node to see it"
            )
        }
        return id
    }
}

extension WireQuorumReplica {
    fileprivate init(_ voter: Voter) {
        self.init()
        id = voter.id.rawValue
        directoryID = voter.directory?.description ?? ""
        host = voter.host
        port = Int32(clamping: voter.port)
    }
}
