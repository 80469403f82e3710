import Controller
import Essentials
package import Logging
import NodeCore

/// Serves the requests of brokers to the active controller; `ControllerPeer` is the client side.
///
/// `@unchecked Sendable`: confined to the control loop, which also runs the server's connections.
package final class ControllerService: @unchecked Sendable {
    private let controller: ActiveController
    private let failureDetector: BrokerFailureDetector
    private let logger: Logger

    package init(
        controller: ActiveController, failureDetector: BrokerFailureDetector, logger: Logger
    ) {
        self.controller = controller
        self.failureDetector = failureDetector
        self.logger = logger
    }

    func register(
        _ request: RegistrationRequest, over connection: any BrokerConnection,
        _ call: ServiceCall<RegistrationReply>
    ) {
        controller.submit { state, now throws(Failure) in
            try state.registerBroker(request, now: now)
        } completion: { [self] result in
            if case .success(let reply) = result {
                failureDetector.recordContact(request.broker, epoch: reply.epoch, over: connection)
                if reply.soleCandidateCount > 0 { warnOfLastCandidate(request.broker, reply) }
            }
            call.complete(result)
        }
    }

    private func warnOfLastCandidate(_ broker: NodeID, _ reply: RegistrationReply) {
        logger.warning(
            """
            broker may have lost the newest records of partitions for which it is the only eligible leader: their \
            flush.policy is not commit, or recently was not, and it shut down uncleanly or their logs were unusable
            """,
            metadata: ["broker": "\(broker)", "partitions": "\(reply.soleCandidateCount)"])
    }

    func heartbeat(
        _ request: HeartbeatRequest, over connection: any BrokerConnection,
        _ call: ServiceCall<HeartbeatReply>
    ) {
        controller.heartbeat(request) { [failureDetector] result in
            if case .success = result {
                failureDetector.recordContact(
                    request.broker, epoch: request.epoch, over: connection)
            }
            call.complete(result)
        }
    }

    func alterPartition(
        _ request: AlterPartitionRequest, _ call: ServiceCall<[AlterPartitionOutcome]>
    ) {
        controller.submit { state, _ throws(Failure) in
            try state.alterPartition(request)
        } completion: {
            call.complete($0)
        }
    }

    func report(_ report: ReplicaReport, _ call: ServiceCall<ReplicaReportReply>) {
        controller.submit { state, _ throws(Failure) in
            try state.reportReplicas(report)
        } completion: { [self] result in
            if case .success(let reply) = result { log(report, reply) }
            call.complete(result)
        }
    }

    /// Logs only what the report changed, so a repeated report logs nothing.
    private func log(_ report: ReplicaReport, _ reply: ReplicaReportReply) {
        if reply.newlyOffline > 0 {
            logger.warning(
                "broker reported offline replicas; leadership moves to other replicas where possible",
                metadata: [
                    "broker": "\(report.broker)", "replicas": "\(reply.newlyOffline)",
                    "corrupt": "\(reply.corrupt)", "leaderless": "\(reply.leaderless)",
                ])
        }
        if reply.lost > 0 {
            logger.warning(
                """
                broker lost replicas with their disk, and is refetching them from other brokers. A partition \
                that lost its last replica has no leader until its topic allows an unclean election \
                (unclean.leader.election.enable=true); `millrace topic describe` shows these partitions
                """, metadata: ["broker": "\(report.broker)", "replicas": "\(reply.lost)"])
        }
        if reply.newlyOnline > 0 {
            logger.info(
                "broker's offline replicas are back online",
                metadata: ["broker": "\(report.broker)", "replicas": "\(reply.newlyOnline)"])
        }
    }

    /// Records a broker's load in memory; returns whether the broker must send a full report.
    func recordLoad(_ report: LoadReport) throws(Failure) -> Bool {
        try controller.recordLoad(report)
    }

    func allocateProducerIDs(
        broker: NodeID, epoch: BrokerEpoch, _ call: ServiceCall<ProducerIDBlock>
    ) {
        controller.submit { state, _ throws(Failure) in
            try state.allocateProducerIDs(broker: broker, epoch: epoch)
        } completion: {
            call.complete($0)
        }
    }
}
