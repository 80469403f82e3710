package import Controller
package import Essentials
package import Replication

/// The requests that a broker sends to the active controller, served by `ControllerService`.
///
/// Without an active controller, a request waits for one until it times out. After a failure that is not
/// `isUnprocessed`, the request may have taken effect.
package protocol ControllerPeer: Sendable {
    /// Called and completed on the control loop.
    func register(
        _ request: RegistrationRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<RegistrationReply, Failure>) -> Void)

    /// Called and completed on the control loop.
    func heartbeat(
        _ request: HeartbeatRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<HeartbeatReply, Failure>) -> Void)

    /// Proposes ISR changes and returns the outcome of each one in the response.
    func alterPartition(
        _ request: AlterPartitionRequest
    ) async throws -> [TopicPartition: ISRProposalOutcome]

    /// Reports replicas that went offline or came online; the response may omit some of them.
    func reportReplicas(_ report: ReplicaReport) async throws -> [ReplicaReportResult]

    /// Allocates a block of producer ids that is never issued again.
    func allocateProducerIDs(broker: NodeID, epoch: BrokerEpoch) async throws -> Range<Int64>
}

/// The controller's response to the report on one replica.
package struct ReplicaReportResult: Equatable, Sendable {
    package var id: TopicPartition
    /// `nil` if the report was accepted.
    package var error: ErrorCode?
}
