import BrokerServices
import DataProtos
import Essentials
import Groups
import NodeCore
import RPC
import SwiftProtobuf

/// `UpdateMember` and `Leave`, which members call outside their streams.
extension GroupsHandler {
    func update(
        _ request: WireUpdateMemberRequest, _ partition: GroupPartition, _ call: ServerCall
    ) throws(Failure) {
        guard request.memberEpoch > 0, !request.memberID.isEmpty else {
            throw Failure(
                .invalidRequest,
                "set member_id and member_epoch from the latest event; call `Join` to become a member"
            )
        }
        guard request.hasProposal else { return heartbeat(request, partition, call) }
        let names = TopicNames(groups.metadata.current)
        var assignments: [String: [TopicPartition]] = [:]
        for member in request.proposal.members {
            assignments[member.memberID, default: []] += names.partitions(member.partitions)
        }
        let proposal = ProposedAssignment(
            group: request.group, member: request.memberID, memberEpoch: request.memberEpoch,
            groupEpoch: request.proposal.groupEpoch, assignments: assignments)
        partition.perform(
            call.forService { result in
                call.end(with: result) { _ in
                    if request.hasOwned_p || request.hasSubscription_p {
                        return heartbeat(request, partition, call)
                    }
                    call.respond(
                        WireUpdateMemberResponse.with { $0.memberEpoch = request.memberEpoch })
                }
            }
        ) { .propose(proposal, $0) }
    }

    private func heartbeat(
        _ request: WireUpdateMemberRequest, _ partition: GroupPartition, _ call: ServerCall
    ) {
        var heartbeat = MemberHeartbeat(
            group: request.group, member: request.memberID, epoch: request.memberEpoch)
        if request.hasOwned_p {
            heartbeat.owned = TopicNames(groups.metadata.current).partitions(request.owned)
        }
        if request.hasSubscription_p {
            heartbeat.topics = request.topics
            heartbeat.topicPattern = request.topicPattern
        }
        partition.perform(
            call.responding(mayBeForwarded: false) { response in
                let epoch =
                    if case .heartbeat(let now) = response { now.epoch } else {
                        request.memberEpoch
                    }
                return WireUpdateMemberResponse.with { $0.memberEpoch = epoch }
            }
        ) { [heartbeat] in .heartbeat(heartbeat, $0) }
    }

    func leave(
        _ request: WireLeaveGroupRequest, _ partition: GroupPartition, _ call: ServerCall
    ) throws(Failure) {
        guard !request.memberID.isEmpty || !request.instanceID.isEmpty else {
            throw Failure(
                .invalidRequest, "`member_id` and `instance_id` are both empty; set one of them")
        }
        partition.perform(
            call.responding(mayBeForwarded: false) { _ in WireLeaveGroupResponse() }
        ) {
            .leave(
                group: request.group, member: request.memberID.isEmpty ? nil : request.memberID,
                instance: request.instanceID.isEmpty ? nil : request.instanceID, $0)
        }
    }
}
