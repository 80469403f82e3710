import Configuration
package import Controller
package import Essentials
import FoundationEssentials
import Metadata
package import PeerProtos
import Replication

// Protobuf conversions for the messages between brokers and the active controller.

func uniqueID(_ data: Data, _ field: String) throws(Failure) -> UniqueID {
    guard let id = UniqueID(bytes: data) else {
        throw Failure(.invalidRequest, "\(field) must be 16 bytes, not \(data.count)")
    }
    return id
}

// MARK: Registration

extension RegistrationRequest {
    package init(_ wire: WireRegisterBrokerRequest) throws(Failure) {
        func ids(_ list: [Data], _ field: String) throws(Failure) -> [DirectoryID] {
            var ids: [DirectoryID] = []
            for data in list { ids.append(try uniqueID(data, field)) }
            return ids
        }
        self.init(
            clusterID: wire.clusterID, broker: NodeID(wire.brokerID),
            incarnation: try uniqueID(wire.incarnationID, "incarnation_id"), host: wire.host,
            port: Int(wire.port), rack: wire.rack.isEmpty ? nil : wire.rack,
            directories: try ids(wire.logDirectoryIds, "log_directory_ids"),
            offlineDirectories: try ids(
                wire.offlineLogDirectoryIds, "offline_log_directory_ids"),
            missingDirectories: Int(wire.missingLogDirectories),
            previousEpoch: BrokerEpoch(wire.previousBrokerEpoch),
            flushPolicy: FlushPolicy(rawValue: wire.flushPolicy),
            maxFeatureLevel: wire.maxFeatureLevel, minFeatureLevel: wire.minFeatureLevel)
        otherListeners = wire.otherListeners.compactMap { ListenerAddress($0) }
        isDirectoryBehind = wire.isDirectoryStale
    }
}

extension WireRegisterBrokerRequest {
    init(_ request: RegistrationRequest) {
        self.init()
        clusterID = request.clusterID
        brokerID = request.broker.rawValue
        incarnationID = Data(request.incarnation.bytes)
        host = request.host
        otherListeners = request.otherListeners.map(\.description)
        port = Int32(clamping: request.port)
        rack = request.rack ?? ""
        logDirectoryIds = request.directories.map { Data($0.bytes) }
        offlineLogDirectoryIds = request.offlineDirectories.map { Data($0.bytes) }
        missingLogDirectories = Int32(clamping: request.missingDirectories)
        previousBrokerEpoch = request.previousEpoch.rawValue
        isDirectoryStale = request.isDirectoryBehind
        flushPolicy = request.flushPolicy?.rawValue ?? ""
        minFeatureLevel = request.minFeatureLevel
        maxFeatureLevel = request.maxFeatureLevel
    }
}

extension RegistrationReply {
    init(_ wire: WireRegisterBrokerResponse) {
        self.init(
            epoch: BrokerEpoch(wire.brokerEpoch), hasLostDirectories: wire.hasLostDirectories_p)
    }
}

extension WireRegisterBrokerResponse {
    package init(_ reply: RegistrationReply) {
        self.init()
        brokerEpoch = reply.epoch.rawValue
        hasLostDirectories_p = reply.hasLostDirectories
    }
}

// MARK: Heartbeats

extension HeartbeatRequest {
    package init(_ wire: WireHeartbeatRequest) {
        self.init(
            broker: NodeID(wire.brokerID), epoch: BrokerEpoch(wire.brokerEpoch),
            appliedOffset: Offset(wire.appliedOffset), wantsFence: wire.wantFence,
            wantsShutdown: wire.wantShutdown)
        if wire.hasReport { report = BrokerReport(wire.report) }
    }
}

extension BrokerReport {
    fileprivate init(_ wire: WireBrokerReport) {
        self.init()
        for probe in wire.probes {
            probes[NodeID(probe.brokerID)] = Probe(
                epoch: BrokerEpoch(probe.brokerEpoch), isReached: probe.isReachable)
        }
        wasReady = wire.wasReady
        hasStalledLoop = wire.hasStalledLoop_p
        if wire.internalReplicationFactor > 0 {
            internalReplicationFactor = Int(wire.internalReplicationFactor)
        }
        if wire.internalSegmentBytes > 0 { internalSegmentBytes = Int(wire.internalSegmentBytes) }
        if wire.maxBatchBytes > 0 { maxBatchBytes = Int(wire.maxBatchBytes) }
    }
}

extension WireBrokerReport {
    fileprivate init(_ report: BrokerReport) {
        self.init()
        probes = report.probes.sorted { $0.key < $1.key }.map { id, result in
            var probe = Probe()
            probe.brokerID = id.rawValue
            probe.brokerEpoch = result.epoch.rawValue
            probe.isReachable = result.isReached
            return probe
        }
        wasReady = report.wasReady
        hasStalledLoop_p = report.hasStalledLoop
        internalReplicationFactor = Int32(clamping: report.internalReplicationFactor ?? 0)
        internalSegmentBytes = Int32(clamping: report.internalSegmentBytes ?? 0)
        maxBatchBytes = Int32(clamping: report.maxBatchBytes ?? 0)
    }
}

extension WireHeartbeatRequest {
    init(_ request: HeartbeatRequest) {
        self.init()
        brokerID = request.broker.rawValue
        brokerEpoch = request.epoch.rawValue
        appliedOffset = request.appliedOffset.rawValue
        wantFence = request.wantsFence
        wantShutdown = request.wantsShutdown
        if let sent = request.report { report = WireBrokerReport(sent) }
    }
}

extension HeartbeatReply {
    init(_ wire: WireHeartbeatResponse) {
        self.init(
            isFenced: wire.isFenced, isCaughtUp: wire.isCaughtUp,
            shouldShutDown: wire.shouldShutDown)
        guard wire.hasReadiness else { return }
        var ready: [NodeID: BrokerEpoch] = [:]
        for (id, epoch) in wire.readiness.readyBrokers { ready[NodeID(id)] = BrokerEpoch(epoch) }
        readiness = ReadinessReport(readyBrokers: ready, reason: wire.readiness.reason)
    }
}

extension WireHeartbeatResponse {
    package init(_ reply: HeartbeatReply) {
        self.init()
        isFenced = reply.isFenced
        isCaughtUp = reply.isCaughtUp
        shouldShutDown = reply.shouldShutDown
        guard let report = reply.readiness else { return }
        readiness.reason = report.reason
        for (id, epoch) in report.readyBrokers {
            readiness.readyBrokers[id.rawValue] = epoch.rawValue
        }
    }
}

// MARK: ISR changes

extension AlterPartitionRequest {
    package init(_ wire: WireAlterPartitionRequest) throws(Failure) {
        var changes: [Change] = []
        for partition in wire.partitions {
            changes.append(
                Change(
                    id: TopicPartition(
                        topic: try uniqueID(partition.topicID, "topic_id"),
                        partition: partition.partition),
                    leaderEpoch: LeaderEpoch(partition.leaderEpoch),
                    partitionEpoch: PartitionEpoch(partition.partitionEpoch),
                    isr: partition.isr.map {
                        Member(broker: NodeID($0.brokerID), epoch: BrokerEpoch($0.brokerEpoch))
                    }))
        }
        self.init(
            broker: NodeID(wire.brokerID), epoch: BrokerEpoch(wire.brokerEpoch), changes: changes)
    }
}

extension WireAlterPartitionRequest {
    init(_ request: AlterPartitionRequest) {
        self.init()
        brokerID = request.broker.rawValue
        brokerEpoch = request.epoch.rawValue
        partitions = request.changes.map { change in
            var wire = PartitionChange()
            wire.topicID = Data(change.id.topic.bytes)
            wire.partition = change.id.partition
            wire.leaderEpoch = change.leaderEpoch.rawValue
            wire.partitionEpoch = change.partitionEpoch.rawValue
            wire.isr = change.isr.map { member in
                var wire = IsrMember()
                wire.brokerID = member.broker.rawValue
                wire.brokerEpoch = member.epoch.rawValue
                return wire
            }
            return wire
        }
    }
}

extension WireAlterPartitionResponse {
    package init(_ outcomes: [AlterPartitionOutcome]) {
        self.init()
        partitions = outcomes.map { PartitionResult($0) }
    }

    var outcomes: [TopicPartition: ISRProposalOutcome] {
        var outcomes: [TopicPartition: ISRProposalOutcome] = [:]
        for result in partitions {
            guard let topic = TopicID(bytes: result.topicID) else { continue }
            outcomes[TopicPartition(topic: topic, partition: result.partition)] =
                result.error.isEmpty
                ? .accepted(
                    isr: result.isr.map { NodeID($0) },
                    leaderEpoch: LeaderEpoch(result.leaderEpoch),
                    partitionEpoch: PartitionEpoch(result.partitionEpoch))
                : ISRProposalOutcome(error: ErrorCode(name: result.error))
        }
        return outcomes
    }
}

extension WireAlterPartitionResponse.PartitionResult {
    fileprivate init(_ outcome: AlterPartitionOutcome) {
        self.init()
        topicID = Data(outcome.id.topic.bytes)
        partition = outcome.id.partition
        error = outcome.error?.name ?? ""
        leaderID = outcome.state?.leader?.rawValue ?? -1
        leaderEpoch = outcome.state?.leaderEpoch.rawValue ?? -1
        isr = outcome.state?.isr.map(\.rawValue) ?? []
        partitionEpoch = outcome.state?.partitionEpoch.rawValue ?? -1
    }
}

// MARK: Replica reports

extension ReplicaReport {
    package init(_ wire: WireReportReplicasRequest) throws(Failure) {
        var replicas: [Replica] = []
        replicas.reserveCapacity(wire.replicas.count)
        for replica in wire.replicas {
            replicas.append(
                Replica(
                    id: TopicPartition(
                        topic: try uniqueID(replica.topicID, "topic_id"),
                        partition: replica.partition),
                    state: State(replica.state),
                    logEpoch: replica.hasLogEpoch ? LeaderEpoch(replica.logEpoch) : nil,
                    isLost: replica.isLost,
                    logEnd: replica.hasLastEpoch
                        ? LogEnd(
                            epoch: LeaderEpoch(replica.lastEpoch),
                            offset: Offset(replica.logEndOffset)) : nil))
        }
        self.init(
            broker: NodeID(wire.brokerID), epoch: BrokerEpoch(wire.brokerEpoch), replicas: replicas)
    }
}

extension ReplicaReport.State {
    init?(_ wire: WireReportReplicasRequest.State) {
        switch wire {
        case .offline: self = .offline
        case .corrupt: self = .corrupt
        case .online: self = .online
        case .full: self = .full
        case .unspecified, .UNRECOGNIZED: return nil
        }
    }
}

extension WireReportReplicasRequest {
    init(_ report: ReplicaReport) {
        self.init()
        brokerID = report.broker.rawValue
        brokerEpoch = report.epoch.rawValue
        replicas = report.replicas.map { replica in
            var wire = Replica()
            wire.topicID = Data(replica.id.topic.bytes)
            wire.partition = replica.id.partition
            wire.state = State(replica.state)
            if let epoch = replica.logEpoch { wire.logEpoch = epoch.rawValue }
            wire.isLost = replica.isLost
            if let end = replica.logEnd {
                wire.lastEpoch = end.epoch.rawValue
                wire.logEndOffset = end.offset.rawValue
            }
            return wire
        }
    }
}

extension WireReportReplicasRequest.State {
    fileprivate init(_ state: ReplicaReport.State?) {
        self =
            switch state {
            case .offline: .offline
            case .corrupt: .corrupt
            case .online: .online
            case .full: .full
            case nil: .unspecified
            }
    }
}

extension WireReportReplicasResponse {
    package init(_ reply: ReplicaReportReply, to report: ReplicaReport) {
        self.init()
        replicas = zip(report.replicas, reply.errors).map { replica, error in
            var result = ReplicaResult()
            result.topicID = Data(replica.id.topic.bytes)
            result.partition = replica.id.partition
            result.error = error?.name ?? ""
            return result
        }
    }

    var results: [ReplicaReportResult] {
        replicas.compactMap { result in
            guard let topic = TopicID(bytes: result.topicID) else { return nil }
            return ReplicaReportResult(
                id: TopicPartition(topic: topic, partition: result.partition),
                error: result.error.isEmpty
                    ? nil : ErrorCode(name: result.error) ?? .unknownServerError)
        }
    }
}

extension ISRProposalOutcome {
    /// Classifies the controller's error; `nil` is a code that this release does not know.
    init(error: ErrorCode?) {
        self =
            switch error {
            case .invalidUpdateVersion, .fencedLeaderEpoch, .notLeaderOrFollower, .unknownTopicID,
                .unknownTopicOrPartition:
                .outdated
            case .ineligibleReplica, .invalidRequest: .refused
            // P12: after any other error the change may still be applied, so the leader keeps the larger ISR.
            default: .unknown
            }
    }
}
