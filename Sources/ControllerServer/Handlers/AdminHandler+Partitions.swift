import AdminProtos
import Controller
import Essentials
import NodeCore

extension AdminHandler {
    static let partitions = [
        AdminMethod("Admin/AlterPartitionReassignments") {
            (
                request: WireAlterPartitionReassignmentsRequest, admin,
                call: ServiceCall<[ReassignmentOutcome]>
            ) throws(Failure) in
            let reassignments = try request.reassignments.map { reassignment throws(Failure) in
                ReassignmentRequest(
                    topic: reassignment.topic, partition: reassignment.partition,
                    replicas: reassignment.replicas.map { NodeID($0) },
                    pinning: try ReassignmentRequest.Pinning(reassignment.pinning))
            }
            admin.reassign(reassignments, validateOnly: request.validateOnly, call)
        } response: { outcomes in
            var response = WireAlterPartitionReassignmentsResponse()
            var messages = ErrorMessageBudget()
            response.results = outcomes.map { outcome in
                var result = WireAlterPartitionReassignmentsResponse.Result()
                result.topic = outcome.partition.topic
                result.partition = outcome.partition.partition
                if let refusal = outcome.failure {
                    result.error = (refusal.code ?? .unknownServerError).name
                    result.errorMessage = messages.limit(refusal.message)
                }
                return result
            }
            return response
        },
        AdminMethod("Admin/ElectLeaders") {
            (
                request: WireElectLeadersRequest, admin, call: ServiceCall<[ElectionOutcome]>
            ) throws(Failure) in
            admin.electLeaders(try ElectionRequest(request), call)
        } response: { outcomes in
            var response = WireElectLeadersResponse()
            var messages = ErrorMessageBudget()
            response.results = outcomes.map { outcome in
                var result = WireElectLeadersResponse.Result()
                result.topic = outcome.partition.topic
                result.partition = outcome.partition.partition
                if let refusal = outcome.failure {
                    result.error = (refusal.code ?? .unknownServerError).name
                    result.errorMessage = messages.limit(refusal.message)
                }
                if let leader = outcome.leader { result.leader = leader.rawValue }
                return result
            }
            return response
        },
    ]
}

extension ReassignmentRequest.Pinning {
    fileprivate init(_ wire: WireAlterPartitionReassignmentsRequest.Pinning) throws(Failure) {
        switch wire {
        case .pin: self = .pin
        case .keep: self = .keep
        case .unpin: self = .release
        case .UNRECOGNIZED(let number):
            throw Failure(
                .invalidRequest, "unknown pinning \(number); use PIN, KEEP or UNPIN")
        }
    }
}

extension ElectionRequest {
    fileprivate init(_ wire: WireElectLeadersRequest) throws(Failure) {
        for topic in wire.topics { try checkLength(ofTopicName: topic.topic) }
        let kind: Kind
        switch wire.electionType {
        case .preferred: kind = .preferred
        case .unclean: kind = .unclean
        case .UNRECOGNIZED(let number):
            throw Failure(.invalidRequest, "unknown election type \(number)")
        }
        self.init(
            kind: kind,
            partitions: wire.topics.flatMap { topic in
                topic.partitions.map { Partition(topic: topic.topic, partition: $0) }
            })
        for end in wire.logEnds {
            logEnds[Partition(topic: end.topic, partition: end.partition), default: [:]][
                NodeID(end.brokerID)] = LogEnd(
                    epoch: LeaderEpoch(end.lastLeaderEpoch), offset: Offset(end.logEndOffset))
        }
        // An empty list means all partitions, which a request that names topics must not select by accident.
        guard !partitions.isEmpty || wire.topics.isEmpty else {
            throw Failure(.invalidRequest, "`topics` must name at least one partition")
        }
    }
}
