import Access
import Configuration
import Essentials
import FoundationEssentials
import StateProtos
import SwiftProtobuf

extension MetadataRecord {
    /// The record as one protobuf `MetadataRecord`.
    package func encoded() -> [UInt8] {
        do {
            return try wire.serializedBytes()
        } catch {
            // Encoding fails only for missing proto2 fields and for messages past 2 GiB.
            invariant(false, "can't encode \(self): \(error)")
            return []
        }
    }

    /// Decodes the output of `encoded()`, treating it as untrusted.
    package init(decoding bytes: [UInt8]) throws(MetadataError) {
        let wire: WireMetadataRecord
        do {
            wire = try WireMetadataRecord(serializedBytes: bytes)
        } catch {
            throw .undecodable("\(error)")
        }
        guard let kind = wire.kind else { throw .unknownKind }
        self = try Self.record(of: kind)
    }

    private var wire: WireMetadataRecord {
        var wire = WireMetadataRecord()
        switch self {
        case .featureLevel(let name, let level):
            wire.featureLevel.name = name
            wire.featureLevel.level = level
        case .registerBroker(let broker):
            wire.registerBroker = broker.wire
        case .unregisterBroker(let id, let epoch):
            wire.unregisterBroker.brokerID = id.rawValue
            wire.unregisterBroker.brokerEpoch = epoch.rawValue
        case .brokerChange(let change):
            wire.brokerChange.brokerID = change.id.rawValue
            wire.brokerChange.brokerEpoch = change.epoch.rawValue
            if let fenced = change.fenced { wire.brokerChange.fenced = fenced }
            if let stopping = change.inControlledShutdown {
                wire.brokerChange.inControlledShutdown = stopping
            }
        case .topic(let id, let name, let request, let owner):
            wire.topic.topicID = Data(id.bytes)
            wire.topic.name = name
            if let request { wire.topic.requestID = Data(request.bytes) }
            if owner != .anonymous { wire.topic.owner = owner.name }
        case .removeTopic(let id):
            wire.removeTopic.topicID = Data(id.bytes)
        case .partition(let id, let state):
            wire.partition = state.wire(id)
        case .partitionChange(let change):
            wire.partitionChange = change.wire
        case .config(let change):
            wire.config = change.wire
        case .access(let change):
            wire.access = change.wire
        case .noOp:
            wire.noOp = WireMetadataRecord.NoOp()
        case .producerIDs(let broker, let epoch, let next):
            wire.producerIds.brokerID = broker.rawValue
            wire.producerIds.brokerEpoch = epoch.rawValue
            wire.producerIds.nextProducerID = next
        case .deletedTopics(let first, let ids):
            wire.deletedTopics.first = first
            wire.deletedTopics.topicIds = ids.map { Data($0.bytes) }
        }
        return wire
    }

    private static func record(
        of kind: WireMetadataRecord.OneOf_Kind
    ) throws(MetadataError) -> MetadataRecord {
        switch kind {
        case .featureLevel(let wire):
            return .featureLevel(name: wire.name, level: wire.level)
        case .registerBroker(let wire):
            return .registerBroker(try BrokerRegistration(wire))
        case .unregisterBroker(let wire):
            return .unregisterBroker(
                NodeID(wire.brokerID), epoch: BrokerEpoch(wire.brokerEpoch))
        case .brokerChange(let wire):
            return .brokerChange(
                BrokerChange(
                    id: NodeID(wire.brokerID), epoch: BrokerEpoch(wire.brokerEpoch),
                    fenced: wire.hasFenced ? wire.fenced : nil,
                    inControlledShutdown: wire.hasInControlledShutdown
                        ? wire.inControlledShutdown : nil))
        case .topic(let wire):
            return .topic(
                id: try id(wire.topicID, in: "Topic"), name: wire.name,
                request: wire.requestID.isEmpty
                    ? nil : try id(wire.requestID, in: "Topic", field: "request_id"),
                owner: wire.owner.isEmpty ? .anonymous : Principal(name: wire.owner))
        case .removeTopic(let wire):
            return .removeTopic(try id(wire.topicID, in: "RemoveTopic"))
        case .partition(let wire):
            let topic = try id(wire.topicID, in: "Partition")
            return .partition(
                TopicPartition(topic: topic, partition: wire.partition), PartitionState(wire))
        case .partitionChange(let wire):
            return .partitionChange(try PartitionChange(wire))
        case .config(let wire):
            return .config(try ConfigChange(wire))
        case .access(let wire):
            guard let change = try? AccessChange(wire) else {
                throw .invalidField(record: "AccessChange", field: "kind")
            }
            return .access(change)
        case .noOp:
            return .noOp
        case .producerIds(let wire):
            return .producerIDs(
                broker: NodeID(wire.brokerID), epoch: BrokerEpoch(wire.brokerEpoch),
                next: wire.nextProducerID)
        case .deletedTopics(let wire):
            return .deletedTopics(
                first: wire.first,
                ids: try ids(wire.topicIds, in: "DeletedTopics", field: "topic_ids"))
        }
    }

    fileprivate static func id(
        _ data: Data, in record: String, field: String = "topic_id"
    ) throws(MetadataError) -> UniqueID {
        guard let id = UniqueID(bytes: data) else {
            throw .invalidField(record: record, field: field)
        }
        return id
    }

    fileprivate static func ids(
        _ list: [Data], in record: String, field: String
    ) throws(MetadataError) -> [UniqueID] {
        var ids: [UniqueID] = []
        for data in list { ids.append(try id(data, in: record, field: field)) }
        return ids
    }
}

extension BrokerRegistration {
    fileprivate var wire: WireMetadataRecord.RegisterBroker {
        var wire = WireMetadataRecord.RegisterBroker()
        wire.brokerID = id.rawValue
        wire.incarnationID = Data(incarnation.bytes)
        wire.brokerEpoch = epoch.rawValue
        wire.host = host
        wire.port = Int32(clamping: port)
        wire.rack = rack ?? ""
        wire.otherListeners = otherListeners.map(\.description)
        wire.logDirectoryIds = directories.map { Data($0.bytes) }
        wire.offlineLogDirectoryIds = offlineDirectories.map { Data($0.bytes) }
        wire.lostLogDirectoryIds = lostDirectories.map { Data($0.bytes) }
        wire.fenced = fenced
        wire.inControlledShutdown = inControlledShutdown
        if let featureLevels {
            wire.minFeatureLevel = featureLevels.lowerBound
            wire.maxFeatureLevel = featureLevels.upperBound
        }
        return wire
    }

    fileprivate init(_ wire: WireMetadataRecord.RegisterBroker) throws(MetadataError) {
        let record = "RegisterBroker"
        guard wire.minFeatureLevel <= wire.maxFeatureLevel else {
            throw .invalidField(record: record, field: "min_feature_level")
        }
        self.init(
            id: NodeID(wire.brokerID),
            incarnation: try MetadataRecord.id(
                wire.incarnationID, in: record, field: "incarnation_id"),
            epoch: BrokerEpoch(wire.brokerEpoch), host: wire.host, port: Int(wire.port),
            otherListeners: wire.otherListeners.compactMap { ListenerAddress($0) },
            rack: wire.rack.isEmpty ? nil : wire.rack,
            directories: try MetadataRecord.ids(
                wire.logDirectoryIds, in: record, field: "log_directory_ids"),
            offlineDirectories: try MetadataRecord.ids(
                wire.offlineLogDirectoryIds, in: record, field: "offline_log_directory_ids"),
            lostDirectories: try MetadataRecord.ids(
                wire.lostLogDirectoryIds, in: record, field: "lost_log_directory_ids"),
            fenced: wire.fenced, inControlledShutdown: wire.inControlledShutdown,
            // No release supports only level 0, so 0 means that the field is absent.
            featureLevels: wire.maxFeatureLevel == 0
                ? nil : wire.minFeatureLevel...wire.maxFeatureLevel)
    }
}

extension PartitionState {
    fileprivate func wire(_ id: TopicPartition) -> WireMetadataRecord.Partition {
        var wire = WireMetadataRecord.Partition()
        wire.topicID = Data(id.topic.bytes)
        wire.partition = id.partition
        wire.replicas = replicas.map(\.rawValue)
        wire.isr = isr.map(\.rawValue)
        wire.eligibleLeaderReplicas = eligibleLeaderReplicas.map(\.rawValue)
        wire.uncleanShutdownReplicas = unprovenReplicas.map(\.rawValue)
        wire.offlineReplicas = offlineReplicas.map(\.rawValue)
        wire.targetReplicas = targetReplicas.map(\.rawValue)
        wire.addingReplicas = addingReplicas.map(\.rawValue)
        wire.formerReplicas = formerReplicas.map { former in
            var wire = WireMetadataRecord.FormerReplica()
            wire.brokerID = former.broker.rawValue
            wire.leaderEpoch = former.leaderEpoch.rawValue
            return wire
        }
        wire.isBalancing = isBalancing
        wire.isPinned = isPinned
        wire.leader = leader?.rawValue ?? -1
        wire.leaderEpoch = leaderEpoch.rawValue
        wire.partitionEpoch = partitionEpoch.rawValue
        return wire
    }

    fileprivate init(_ wire: WireMetadataRecord.Partition) {
        self.init(
            replicas: wire.replicas.map { NodeID($0) }, isr: wire.isr.map { NodeID($0) },
            eligibleLeaderReplicas: wire.eligibleLeaderReplicas.map { NodeID($0) },
            offlineReplicas: wire.offlineReplicas.map { NodeID($0) },
            leader: wire.leader < 0 ? nil : NodeID(wire.leader),
            leaderEpoch: LeaderEpoch(wire.leaderEpoch),
            partitionEpoch: PartitionEpoch(wire.partitionEpoch))
        unprovenReplicas = wire.uncleanShutdownReplicas.map { NodeID($0) }
        targetReplicas = wire.targetReplicas.map { NodeID($0) }
        addingReplicas = wire.addingReplicas.map { NodeID($0) }
        isBalancing = wire.isBalancing
        isPinned = wire.isPinned
        formerReplicas = wire.formerReplicas.map {
            FormerReplica(
                broker: NodeID($0.brokerID), leaderEpoch: LeaderEpoch($0.leaderEpoch))
        }
    }
}

extension PartitionChange {
    fileprivate var wire: WireMetadataRecord.PartitionChange {
        var wire = WireMetadataRecord.PartitionChange()
        wire.topicID = Data(id.topic.bytes)
        wire.partition = id.partition
        if let replicas { wire.replicas.brokers = replicas.map(\.rawValue) }
        // Set explicitly, because an empty list differs from an absent one, which means no change.
        if let isr {
            wire.isr = WireMetadataRecord.BrokerList()
            wire.isr.brokers = isr.map(\.rawValue)
        }
        if let eligibleLeaderReplicas {
            wire.eligibleLeaderReplicas = WireMetadataRecord.BrokerList()
            wire.eligibleLeaderReplicas.brokers = eligibleLeaderReplicas.map(\.rawValue)
        }
        if let unprovenReplica { wire.uncleanShutdownReplica = unprovenReplica.rawValue }
        if let offlineReplicas {
            wire.offlineReplicas = WireMetadataRecord.BrokerList()
            wire.offlineReplicas.brokers = offlineReplicas.map(\.rawValue)
        }
        switch leader {
        case nil: break
        case .some(.none): wire.leader = -1
        case .broker(let id): wire.leader = id.rawValue
        }
        if let leaderEpoch { wire.leaderEpoch = leaderEpoch.rawValue }
        if let targetReplicas {
            wire.targetReplicas = WireMetadataRecord.BrokerList()
            wire.targetReplicas.brokers = targetReplicas.map(\.rawValue)
        }
        if let addingReplicas {
            wire.addingReplicas = WireMetadataRecord.BrokerList()
            wire.addingReplicas.brokers = addingReplicas.map(\.rawValue)
        }
        wire.isBalancing = isBalancing
        if let isPinned { wire.isPinned = isPinned }
        if let electionReason {
            wire.electionReason =
                WireMetadataRecord.ElectionReason(rawValue: Int(electionReason.rawValue))
                ?? .unspecified
        }
        return wire
    }

    fileprivate init(_ wire: WireMetadataRecord.PartitionChange) throws(MetadataError) {
        let topic = try MetadataRecord.id(wire.topicID, in: "PartitionChange")
        self.init(
            id: TopicPartition(topic: topic, partition: wire.partition),
            replicas: wire.hasReplicas ? wire.replicas.brokers.map { NodeID($0) } : nil,
            isr: wire.hasIsr ? wire.isr.brokers.map { NodeID($0) } : nil,
            eligibleLeaderReplicas: wire.hasEligibleLeaderReplicas
                ? wire.eligibleLeaderReplicas.brokers.map { NodeID($0) } : nil,
            leader: wire.hasLeader
                ? (wire.leader < 0 ? NewLeader.none : .broker(NodeID(wire.leader))) : nil,
            offlineReplicas: wire.hasOfflineReplicas
                ? wire.offlineReplicas.brokers.map { NodeID($0) } : nil,
            leaderEpoch: wire.hasLeaderEpoch ? LeaderEpoch(wire.leaderEpoch) : nil,
            targetReplicas: wire.hasTargetReplicas
                ? wire.targetReplicas.brokers.map { NodeID($0) } : nil,
            addingReplicas: wire.hasAddingReplicas
                ? wire.addingReplicas.brokers.map { NodeID($0) } : nil,
            // A reason from a later release decodes as `nil`.
            electionReason: ElectionReason(
                rawValue: Int32(clamping: wire.electionReason.rawValue)))
        unprovenReplica = wire.hasUncleanShutdownReplica ? NodeID(wire.uncleanShutdownReplica) : nil
        isPinned = wire.hasIsPinned ? wire.isPinned : nil
        isBalancing = wire.isBalancing
    }
}

extension ConfigChange {
    fileprivate var wire: WireMetadataRecord.Config {
        var wire = WireMetadataRecord.Config()
        switch resource {
        case .topic(let topic):
            wire.resourceKind = .topic
            wire.resourceName = topic
        case .broker(let id):
            wire.resourceKind = .broker
            wire.resourceName = id.description
        case .group(let group):
            wire.resourceKind = .group
            wire.resourceName = group
        case .clusterDefault:
            wire.resourceKind = .broker
        }
        wire.name = name
        if let value { wire.value = value }
        return wire
    }

    fileprivate init(_ wire: WireMetadataRecord.Config) throws(MetadataError) {
        let resource: ConfigResource
        switch wire.resourceKind {
        case .topic:
            resource = .topic(wire.resourceName)
        case .group:
            resource = .group(wire.resourceName)
        case .broker where wire.resourceName.isEmpty:
            resource = .clusterDefault
        case .broker:
            guard let id = Int32(wire.resourceName) else {
                throw .invalidField(record: "Config", field: "resource_name")
            }
            resource = .broker(NodeID(id))
        case .unspecified, .UNRECOGNIZED:
            throw .invalidField(record: "Config", field: "resource_kind")
        }
        self.init(
            resource: resource, name: wire.name, value: wire.hasValue ? wire.value : nil)
    }
}
