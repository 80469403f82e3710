import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// A broker's report on the state of its replicas' logs.
package struct ReplicaReport: Equatable, Sendable {
    package enum State: Equatable, Sendable {
        /// The log is unusable for now, but its data may be intact.
        case offline
        /// Committed records are known to be missing or corrupt.
        case corrupt
        /// The disk is full; the replica can be read, and leads only if no other can.
        case full
        /// The log is usable again.
        case online
    }

    package struct Replica: Equatable, Sendable {
        package var id: TopicPartition
        /// `nil` for one that this release does not know.
        package var state: State?
        /// The latest leader epoch in the log, if it is newer than the one in the broker's metadata.
        package var logEpoch: LeaderEpoch?
        /// Whether the log was lost with its disk, so that the replica starts empty.
        package var isLost: Bool
        /// The log end; reported while the partition is leaderless and may elect a replica that lacks records.
        package var logEnd: LogEnd?

        package init(
            id: TopicPartition, state: State?, logEpoch: LeaderEpoch? = nil, isLost: Bool = false,
            logEnd: LogEnd? = nil
        ) {
            self.id = id
            self.state = state
            self.logEpoch = logEpoch
            self.isLost = isLost
            self.logEnd = logEnd
        }
    }

    package var broker: NodeID
    package var epoch: BrokerEpoch
    package var replicas: [Replica]

    package init(broker: NodeID, epoch: BrokerEpoch, replicas: [Replica]) {
        self.broker = broker
        self.epoch = epoch
        self.replicas = replicas
    }
}

package struct ReplicaReportReply: Equatable, Sendable {
    /// One entry per reported replica, in order; `nil` where the report was accepted.
    package var errors: [ErrorCode?] = []
    /// The numbers of replicas that this report took offline and brought online.
    package var newlyOffline = 0
    package var newlyOnline = 0
    /// The number of reported replicas that are corrupt.
    package var corrupt = 0
    /// The number of reported replicas that have lost their log.
    package var lost = 0
    /// The number of partitions that became leaderless.
    package var leaderless = 0
}

extension ControllerState {
    /// Takes a broker's unusable replicas offline, and brings recovered ones back online.
    ///
    /// Each replica is handled independently. Repeating a report changes nothing.
    package mutating func reportReplicas(
        _ report: ReplicaReport
    ) throws(Failure) -> ControllerResult<ReplicaReportReply> {
        guard let broker = image.brokers[report.broker], broker.epoch == report.epoch else {
            throw Failure(
                .staleBrokerEpoch,
                "broker \(report.broker) is not registered with epoch \(report.epoch)")
        }
        guard report.replicas.count <= Settings.maxPartitions else {
            throw Failure(
                .invalidRequest,
                "a report may cover at most \(Settings.maxPartitions) replicas")
        }
        var builder = MetadataChangeBuilder(image: image, options: options, readiness: readiness)
        builder.maySplit = true
        var reply = ReplicaReportReply()
        reply.errors.reserveCapacity(report.replicas.count)
        for replica in report.replicas {
            let error = Self.apply(replica, of: report.broker, in: &builder, updating: &reply)
            reply.errors.append(error)
            guard error == nil, let end = replica.logEnd else { continue }
            uncleanRecovery.record(end, of: report.broker, epoch: report.epoch, for: replica.id)
        }
        return builder.result(reply)
    }

    /// Applies the report of one replica, and returns the error if it is rejected.
    private static func apply(
        _ replica: ReplicaReport.Replica, of broker: NodeID,
        in builder: inout MetadataChangeBuilder,
        updating reply: inout ReplicaReportReply
    ) -> ErrorCode? {
        guard builder.image.topics[replica.id.topic] != nil else { return .unknownTopicID }
        guard let before = builder.image.partition(replica.id) else {
            return .unknownTopicOrPartition
        }
        guard before.replicas.contains(broker) else { return .notLeaderOrFollower }
        guard let state = replica.state else { return .invalidRequest }
        if let epoch = replica.logEpoch, epoch > before.leaderEpoch {
            builder.clearCandidates(of: replica.id)
        }
        let wasOffline = before.offlineReplicas.contains(broker)
        let isFenced = builder.image.brokers[broker]?.fenced ?? true
        builder.reason = state == .online ? .replicaOnline : .replicaOffline
        if replica.isLost { reply.lost += 1 }
        builder.reconcile(replica.id) { update in
            guard state != .full else {
                update.fullReplica = broker
                return
            }
            update.offlineReplicas.removeAll { $0 == broker }
            if state != .online { update.offlineReplicas.append(broker) }
            if state == .corrupt { update.corruptReplica = broker }
            // A delayed report must not discredit the records that the replica has fetched since.
            if replica.isLost, isFenced || wasOffline { update.ineligible = broker }
        }
        switch state {
        case .full:
            let isOffline =
                builder.image.partition(replica.id)?.offlineReplicas.contains(broker) ?? false
            if isOffline, !wasOffline { reply.newlyOffline += 1 }
        case .offline, .corrupt:
            if !wasOffline { reply.newlyOffline += 1 }
            if state == .corrupt { reply.corrupt += 1 }
        case .online:
            if wasOffline { reply.newlyOnline += 1 }
        }
        if before.leader != nil, builder.image.partition(replica.id)?.leader == nil {
            reply.leaderless += 1
        }
        return nil
    }
}
