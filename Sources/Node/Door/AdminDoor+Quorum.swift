internal import Essentials
internal import Metadata
internal import Protocol
internal import Quorum
internal import Raft

extension AdminDoor {
    static let quorum = [
        AdminMethod("Quorum/DescribeQuorum") {
            (_: WireDescribeQuorumRequest, admin, call: ServiceCall<QuorumDescription>) in
            admin.describeQuorum(call)
        } answer: {
            WireDescribeQuorumResponse($0)
        },
        AdminMethod("Quorum/AddVoter") {
            (request: WireAddVoterRequest, admin, call: ServiceCall<[Voter]>) throws(Failure) in
            guard request.hasID else {
                throw Failure(.invalidRequest, "say which controller: `id` is missing")
            }
            admin.addVoter(
                NodeID(request.id), directory: try directoryID(request.directoryID),
                host: request.host, port: Int(request.port), call)
        } answer: { voters in
            var answer = WireAddVoterResponse()
            answer.voters = voters.map { WireQuorumReplica($0) }
            return answer
        },
        AdminMethod("Quorum/RemoveVoter") {
            (request: WireRemoveVoterRequest, admin, call: ServiceCall<[Voter]>)
                throws(Failure) in
            guard request.hasID else {
                throw Failure(.invalidRequest, "say which controller: `id` is missing")
            }
            admin.removeVoter(
                NodeID(request.id), directory: try directoryID(request.directoryID), call)
        } answer: { voters in
            var answer = WireRemoveVoterResponse()
            answer.voters = voters.map { WireQuorumReplica($0) }
            return answer
        },
        AdminMethod("Quorum/TransferLeadership") {
            (
                request: WireTransferLeadershipRequest, admin,
                call: ServiceCall<(leader: NodeID, epoch: LeaderEpoch)>
            ) in
            admin.transferLeadership(to: request.hasTo ? NodeID(request.to) : nil, call)
        } answer: { elected in
            var answer = WireTransferLeadershipResponse()
            answer.leaderID = elected.leader.rawValue
            answer.leaderEpoch = elected.epoch.rawValue
            return answer
        },
    ]

    /// - Returns: `nil` for an empty text.
    private static func directoryID(_ text: String) throws(Failure) -> DirectoryID? {
        if text.isEmpty { return nil }
        guard let id = DirectoryID(text), id != .zero else {
            throw Failure(
                .invalidRequest,
                "directory_id '\(text)' is none; `millrace storage info` shows it on the node itself"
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
