import Access
package import Essentials
import HashTreeCollections

extension MetadataImage {
    /// Applies the record at `offset`.
    ///
    /// R22: equal prefixes give equal images. Every node runs this code, which depends only on the image and the
    /// record.
    package mutating func apply(
        _ record: MetadataRecord, at offset: Offset
    ) throws(MetadataError) {
        try advance(past: offset)
        var changes: MetadataDelta?
        try replay(record, changes: &changes)
    }

    /// Applies the record at `offset`, and adds its effects to `delta`.
    package mutating func apply(
        _ record: MetadataRecord, at offset: Offset, delta: inout MetadataDelta
    ) throws(MetadataError) {
        try advance(past: offset)
        var changes: MetadataDelta? = delta
        // Keeps a single owner, or each insertion would copy the delta's sets.
        delta = MetadataDelta()
        defer { delta = changes ?? MetadataDelta() }
        try replay(record, changes: &changes)
    }

    /// Applies a record without checking its offset, and adds its effects to `changes` unless that is `nil`.
    mutating func replay(
        _ record: MetadataRecord, changes: inout MetadataDelta?
    ) throws(MetadataError) {
        switch record {
        case .featureLevel(let name, let level):
            let supported = MetadataFeatures.supportedLevels(of: name)?.upperBound ?? 0
            guard level <= supported else {
                throw .unsupportedFeature(name, level: level, supported: supported)
            }
            features[name] = level
            changes?.changedFeatures.insert(name)
        case .registerBroker(let registration):
            brokers[registration.id] = registration
            changes?.changedBrokers.insert(registration.id)
        case .unregisterBroker(let id, let epoch):
            guard let known = brokers[id], known.epoch == epoch else {
                throw .unknownBroker(id, epoch: epoch)
            }
            brokers[id] = nil
            changes?.changedBrokers.insert(id)
        case .brokerChange(let change):
            try apply(change)
            changes?.changedBrokers.insert(change.id)
        case .topic(let id, let name, let request, let owner):
            guard topicIDs[name] == nil, topics[id] == nil else { throw .topicExists(name) }
            topics[id] = TopicImage(id: id, name: name, request: request)
            topics[id]?.owner = owner
            topicIDs[name] = id
            changes?.createdTopics.insert(id)
        case .removeTopic(let id):
            let topic = try remove(id)
            if featureLevel >= MetadataFeatures.deletedTopics { deletedTopics.insert(id) }
            if configs.removeValue(forKey: .topic(topic.name)) != nil {
                changes?.changedConfigs.insert(.topic(topic.name))
            }
            changes?.remove(topic)
        case .partition(let id, let state):
            try apply(state, of: id)
            changes?.changedPartitions.insert(id)
        case .partitionChange(let change):
            try apply(change)
            changes?.changedPartitions.insert(change.id)
        case .config(let change):
            configs[change.resource, default: [:]][change.name] = change.value
            if configs[change.resource]?.isEmpty == true { configs[change.resource] = nil }
            changes?.changedConfigs.insert(change.resource)
        case .access(let change):
            let isLegacy = featureLevel < MetadataFeatures.bytewisePrincipals
            let legacy = isLegacy ? access.legacyEquivalent(of: change) : nil
            access.apply(legacy ?? change)
        case .producerIDs(_, _, let next):
            nextProducerID = max(nextProducerID, next)
        case .deletedTopics(let first, let ids):
            try deletedTopics.append(ids, first: first)
        case .noOp:
            break
        }
    }

    private mutating func apply(_ change: BrokerChange) throws(MetadataError) {
        guard var broker = brokers[change.id], broker.epoch == change.epoch else {
            throw .unknownBroker(change.id, epoch: change.epoch)
        }
        broker.fenced = change.fenced ?? broker.fenced
        if change.fenced == false { broker.forgetLostDirectories() }
        broker.inControlledShutdown = change.inControlledShutdown ?? broker.inControlledShutdown
        brokers[change.id] = broker
    }

    private mutating func remove(_ id: TopicID) throws(MetadataError) -> TopicImage {
        guard let topic = topics.removeValue(forKey: id) else { throw .unknownTopic(id) }
        topicIDs[topic.name] = nil
        for (number, state) in topic.partitions.enumerated() {
            updateIndexes(
                TopicPartition(topic: id, partition: Int32(number)), from: state, to: nil)
            countReplicas(-state.replicas.count, of: topic.owner)
        }
        return topic
    }

    private mutating func apply(
        _ state: PartitionState, of id: TopicPartition
    ) throws(MetadataError) {
        guard let count = topics[id.topic]?.partitions.count else { throw .unknownTopic(id.topic) }
        guard Int(id.partition) == count else { throw .unknownPartition(id) }
        if let rule = state.violatedInvariant { throw .invalidPartition(id, rule) }
        topics[id.topic]?.partitions.append(state.withSharedStorage)
        updateIndexes(id, from: nil, to: state)
        countReplicas(state.replicas.count, of: topics[id.topic]?.owner ?? .anonymous)
    }

    private mutating func apply(_ change: PartitionChange) throws(MetadataError) {
        guard let old = partition(change.id) else { throw .unknownPartition(change.id) }
        var new = old
        new.replicas = change.replicas ?? old.replicas
        new.isr = change.isr ?? old.isr
        new.eligibleLeaderReplicas = change.eligibleLeaderReplicas ?? old.eligibleLeaderReplicas
        new.unprovenReplicas = new.eligibleLeaderReplicas.filter {
            $0 == change.unprovenReplica || old.unprovenReplicas.contains($0)
        }
        new.offlineReplicas = change.offlineReplicas ?? old.offlineReplicas
        if let target = change.targetReplicas {
            new.targetReplicas = target
            new.isBalancing = change.isBalancing
        }
        new.isPinned = change.isPinned ?? old.isPinned
        new.addingReplicas = change.addingReplicas ?? old.addingReplicas
        guard old.partitionEpoch.rawValue < .max, old.leaderEpoch.rawValue < .max else {
            throw .invalidPartition(change.id, "an epoch has reached its maximum")
        }
        // C7: each change raises the partition epoch by one, and each leader change raises the leader epoch.
        new.partitionEpoch = old.partitionEpoch.next
        let leaderEpoch = change.leaderEpoch ?? old.leaderEpoch.next
        switch change.leader {
        case nil:
            break
        case .some(.none):
            new.leader = nil
            new.leaderEpoch = leaderEpoch
        case .broker(let leader):
            new.leader = leader
            new.leaderEpoch = leaderEpoch
        }
        guard change.leader == nil || new.leaderEpoch > old.leaderEpoch else {
            throw .invalidPartition(change.id, "its leader epoch does not increase")
        }
        new.recordFormerReplicas(of: old, isLeaderComplete: change.electionReason != .unclean)
        if let rule = new.violatedInvariant { throw .invalidPartition(change.id, rule) }
        topics[change.id.topic]?.partitions[Int(change.id.partition)] = new.withSharedStorage
        updateIndexes(change.id, from: old, to: new)
        if new.replicas.count != old.replicas.count, let owner = topics[change.id.topic]?.owner {
            countReplicas(new.replicas.count - old.replicas.count, of: owner)
        }
    }
}
