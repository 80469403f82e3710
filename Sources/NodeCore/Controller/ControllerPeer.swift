package import Controller
package import Essentials
package import Replication

/// What a broker asks of the active controller, whichever node that is by then.
///
/// While no controller is known to be active, a call waits for one until its time is up. After a failure that is
/// not `isUnprocessed`, the call may have had its effect. `ControllerService` answers.
package protocol ControllerPeer: Sendable {
    /// Called and answered on the control loop.
    func register(
        _ request: RegistrationRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<RegistrationReply, Failure>) -> Void)

    /// Called and answered on the control loop.
    func heartbeat(
        _ request: HeartbeatRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<HeartbeatReply, Failure>) -> Void)

    /// Asks for other ISRs; gives what became of each proposal that was answered.
    func alterPartition(
        _ request: AlterPartitionRequest
    ) async throws -> [TopicPartition: ISRProposalOutcome]

    /// Tells which replicas can't be used, and which can again; gives the answers, mostly to all of them.
    func reportReplicas(_ report: ReplicaReport) async throws -> [ReplicaReportAnswer]

    /// Gives ids that nobody else ever gets.
    func allocateProducerIDs(broker: NodeID, epoch: BrokerEpoch) async throws -> Range<Int64>
}

/// What the controller says to the report on one replica.
package struct ReplicaReportAnswer: Equatable, Sendable {
    package var id: TopicPartition
    /// Why it does not take the report; `nil` if it does.
    package var refusal: ErrorCode?
}
