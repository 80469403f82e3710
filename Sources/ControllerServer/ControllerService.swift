import Controller
import Essentials
package import Logging
import Metadata
import NodeCore

/// What brokers ask of the active controller: `ControllerPeer` is the broker's side of it.
///
/// `@unchecked Sendable`: used on the control loop only, where the server's connections live too.
package final class ControllerService: @unchecked Sendable {
    private let controller: ActiveController
    private let watch: BrokerWatch
    private let logger: Logger

    package init(controller: ActiveController, watch: BrokerWatch, logger: Logger) {
        self.controller = controller
        self.watch = watch
        self.logger = logger
    }

    /// - Parameter connection: the one that the broker speaks over, which is watched from now on.
    func register(
        _ request: RegistrationRequest, over connection: any BrokerConnection,
        _ call: ServiceCall<RegistrationReply>
    ) {
        controller.submit { state, now throws(Failure) in
            try state.registerBroker(request, now: now)
        } completion: { [self] result in
            if case .success(let reply) = result {
                watch.heard(request.broker, epoch: reply.epoch, over: connection)
                if reply.lastCandidateOf > 0 { warnOfLastCandidate(request.broker, reply) }
            }
            call.complete(result)
        }
    }

    private func warnOfLastCandidate(_ broker: NodeID, _ reply: RegistrationReply) {
        logger.warning(
            """
            broker may lack the newest records of partitions that only it may lead: their flush.policy is not \
            commit, or was not a moment ago, and it did not stop cleanly or could not use their logs
            """,
            metadata: ["broker": "\(broker)", "partitions": "\(reply.lastCandidateOf)"])
    }

    /// - Parameter connection: the one that the broker speaks over, which is watched from now on.
    func heartbeat(
        _ request: HeartbeatRequest, over connection: any BrokerConnection,
        _ call: ServiceCall<HeartbeatReply>
    ) {
        controller.heartbeat(request) { [watch] result in
            if case .success = result {
                watch.heard(request.broker, epoch: request.epoch, over: connection)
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

    /// Says once what a report changed, however often it is repeated.
    private func log(_ report: ReplicaReport, _ reply: ReplicaReportReply) {
        if reply.newlyOffline > 0 {
            logger.warning(
                "broker can't use some of its replicas; others lead where they can",
                metadata: [
                    "broker": "\(report.broker)", "replicas": "\(reply.newlyOffline)",
                    "damaged": "\(reply.damaged)", "leaderless": "\(reply.leaderless)",
                ])
        }
        if reply.lost > 0 {
            logger.warning(
                """
                broker has lost replicas with their disk, and fetches them anew from other brokers. A partition \
                whose last replica was lost has no leader before an unclean election is allowed for its topic \
                (unclean.leader.election.enable=true); `millrace topic describe` tells which these are
                """, metadata: ["broker": "\(report.broker)", "replicas": "\(reply.lost)"])
        }
        if reply.newlyOnline > 0 {
            logger.info(
                "broker can use some of its replicas again",
                metadata: ["broker": "\(report.broker)", "replicas": "\(reply.newlyOnline)"])
        }
    }

    /// Takes note of what a broker's partitions cost; no decision waits for that.
    ///
    /// - Returns: whether it has to tell everything.
    func takeLoad(_ report: LoadReport) throws(Failure) -> Bool {
        try controller.takeLoad(report)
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
