package import AdminProtos
package import Controller
package import Essentials
import NIOCore
import PeerProtos
import RPC
package import Replication
import SwiftProtobuf

/// A broker's RPC client for the active controller.
package struct ControllerClient: ControllerPeer {
    private static let defaultTimeout = Duration.seconds(5)

    package let forwarder: ActiveControllerForwarder

    package init(forwarder: ActiveControllerForwarder) {
        self.forwarder = forwarder
    }

    package func register(
        _ request: RegistrationRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<RegistrationReply, Failure>) -> Void
    ) {
        send(
            MethodPath.registerBroker, WireRegisterBrokerRequest(request), timeout: timeout,
            { (response: WireRegisterBrokerResponse) in RegistrationReply(response) },
            completion: completion)
    }

    package func heartbeat(
        _ request: HeartbeatRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<HeartbeatReply, Failure>) -> Void
    ) {
        send(
            MethodPath.heartbeat, WireHeartbeatRequest(request), timeout: timeout,
            { (response: WireHeartbeatResponse) in HeartbeatReply(response) },
            completion: completion)
    }

    /// Sends and completes on the control loop, without a task or a thread hop.
    private func send<Response: Message, Output: Sendable>(
        _ path: String, _ request: some Message, timeout: Duration,
        _ read: @escaping @Sendable (Response) -> Output,
        completion: @escaping @Sendable (Result<Output, Failure>) -> Void
    ) {
        do throws(Failure) {
            let body = try PayloadEncoding.protobuf.encode(request)
            forwarder.call(path, body, timeout: timeout) { result in
                completion(
                    Result { () throws(Failure) in
                        read(
                            try PayloadEncoding.protobuf.decode(
                                Response.self, from: try result.get()))
                    })
            }
        } catch {
            completion(.failure(error))
        }
    }

    package func alterPartition(
        _ request: AlterPartitionRequest
    ) async throws -> [TopicPartition: ISRProposalOutcome] {
        let response: WireAlterPartitionResponse = try await forwarder.call(
            MethodPath.alterPartition, WireAlterPartitionRequest(request),
            timeout: Self.defaultTimeout)
        return response.outcomes
    }

    package func reportReplicas(_ report: ReplicaReport) async throws -> [ReplicaReportResult] {
        let response: WireReportReplicasResponse = try await forwarder.call(
            MethodPath.reportReplicas, WireReportReplicasRequest(report),
            timeout: Self.defaultTimeout)
        return response.results
    }

    /// Reports this broker's load on the control loop; the result is whether the controller needs a full report.
    package func reportLoad(
        _ report: LoadReport, completion: @escaping @Sendable (Result<Bool, Failure>) -> Void
    ) {
        send(
            MethodPath.reportLoad, WireReportLoadRequest(report), timeout: Self.defaultTimeout,
            { (response: WireReportLoadResponse) in response.needsFullReport },
            completion: completion)
    }

    /// Creates a topic through the public admin API.
    @discardableResult
    package func createTopic(
        _ topic: NewTopic, validateOnly: Bool = false
    ) async throws -> WireCreateTopicResponse {
        var request = WireCreateTopicRequest()
        request.validateOnly = validateOnly
        request.assignments = topic.assignments.map { replicas in
            var assignment = WireReplicaAssignment()
            assignment.replicas = replicas.map(\.rawValue)
            return assignment
        }
        request.name = topic.name
        request.partitions = Int32(clamping: topic.partitions)
        request.replicationFactor = Int32(clamping: topic.replicationFactor)
        request.configs = topic.configs
        return try await forwarder.call(
            MethodPath.createTopic, request, for: topic.owner, timeout: Self.defaultTimeout)
    }

    package func allocateProducerIDs(
        broker: NodeID, epoch: BrokerEpoch
    ) async throws -> Range<Int64> {
        var request = WireAllocateProducerIdsRequest()
        request.brokerID = broker.rawValue
        request.brokerEpoch = epoch.rawValue
        let response: WireAllocateProducerIdsResponse = try await forwarder.call(
            MethodPath.allocateProducerIDs, request, timeout: Self.defaultTimeout)
        let first = max(0, response.firstProducerID)
        let (end, overflows) = first.addingReportingOverflow(Int64(max(0, response.count)))
        return first..<(overflows ? first : end)
    }
}
