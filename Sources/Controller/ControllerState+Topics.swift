import Configuration
package import Essentials
import HashTreeCollections
import Metadata

package struct NewTopic: Equatable, Sendable {
    package var name: String
    /// Identifies the request, so that a retry does not create a second topic.
    package var request: UniqueID?
    /// 0 takes the cluster's default.
    package var partitions: Int
    /// 0 takes the cluster's default.
    package var replicationFactor: Int
    package var configs: [String: String]
    /// The replicas of each partition, preferred leader first; an alternative to the two counts.
    package var assignments: [[NodeID]]
    /// The principal that its partitions count against.
    package var owner = Principal.anonymous

    package init(
        name: String, request: UniqueID? = nil, partitions: Int = 0, replicationFactor: Int = 0,
        configs: [String: String] = [:], assignments: [[NodeID]] = []
    ) {
        self.name = name
        self.request = request
        self.partitions = partitions
        self.replicationFactor = replicationFactor
        self.configs = configs
        self.assignments = assignments
    }
}

package struct CreatedTopic: Equatable, Sendable {
    package var id: TopicID
    package var name: String
    package var partitions: Int
    package var replicationFactor: Int
}

extension ControllerState {
    /// Creates a topic: its record, one for each partition, and its configs.
    package mutating func createTopic(
        _ topic: NewTopic
    ) throws(Failure) -> ControllerResult<CreatedTopic> {
        try Self.checkName(topic.name)
        if let known = image.topic(named: topic.name) {
            if topic.request != nil, known.request == topic.request {
                // A retry: the response to the first attempt was lost.
                let builder = MetadataChangeBuilder(image: image, options: options)
                return builder.result(
                    CreatedTopic(
                        id: known.id, name: known.name, partitions: known.partitions.count,
                        replicationFactor: known.partitions.first?.replicas.count ?? 0))
            }
            throw Failure(
                .topicAlreadyExists,
                "there is already a topic '\(topic.name)'; choose another name, or delete it first")
        }
        try ConfigDefinition.validate(topicConfigs: topic.configs)
        var topic = topic
        if image.featureLevel < MetadataFeatures.owners { topic.owner = .anonymous }
        let assignments =
            topic.assignments.isEmpty ? try place(topic) : try checkAssignments(of: topic)

        // C12: topics are their ids. The caller never chooses the id, or a late retry after a deletion could reuse it.
        var id = TopicID.random(using: &generator)
        while image.topics[id] != nil { id = TopicID.random(using: &generator) }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.append(.topic(id: id, name: topic.name, request: topic.request, owner: topic.owner))
        var configs = topic.configs
        let minimum = Settings.all.minInSyncReplicas
        if configs[minimum.name] == nil {
            configs[minimum.name] = minimum.write(options.node.minInSyncReplicas)
        }
        let changes = configs.sorted { $0.key < $1.key }.map { name, value in
            ConfigChange(
                resource: .topic(topic.name), name: name, value: storedForm(of: value, named: name))
        }
        for change in changes { builder.append(.config(change)) }
        for change in changes { try check(change, in: builder.image) }
        for (number, replicas) in assignments.enumerated() {
            builder.append(
                .partition(
                    TopicPartition(topic: id, partition: Int32(number)),
                    newPartition(
                        of: topic.name, in: builder.image, on: replicas,
                        isExplicit: !topic.assignments.isEmpty)))
        }
        guard builder.fitsInBatch else {
            throw Failure(
                .recordListTooLarge,
                "\(assignments.count) partitions with their replicas and configs are too many to be "
                    + "created at once; use fewer partitions or fewer replicas")
        }
        return builder.result(
            CreatedTopic(
                id: id, name: topic.name, partitions: assignments.count,
                replicationFactor: assignments.first?.count ?? 0))
    }

    /// The initial state of a partition.
    ///
    /// - Parameters:
    ///   - image: has the topic's configs.
    ///   - isExplicit: whether an operator has chosen the replicas, which pins the partition (C18).
    func newPartition(
        of topic: String, in image: MetadataImage, on replicas: [NodeID], isExplicit: Bool
    ) -> PartitionState {
        let isr = replicas.filter(image.isActive)
        // P3: nothing is committed below min ISR, so an empty log has all committed records. Without these
        // candidates, the loss of the first leader's disk would leave an empty partition without a leader.
        let isBelowMinISR =
            isr.count < image.minInSyncReplicas(topic: topic, replicas: replicas.count)
        var state = PartitionState(
            replicas: replicas, isr: isr,
            eligibleLeaderReplicas: isBelowMinISR ? replicas.filter { !isr.contains($0) } : [],
            leader: readiness.firstLeader(of: isr))
        state.isPinned = isExplicit && image.featureLevel >= MetadataFeatures.pinnedPartitions
        return state
    }

    /// Deletes a topic and its configs.
    ///
    /// - Parameter expected: the id that the topic must have; if no topic has it, the deletion has already happened.
    package func deleteTopic(
        named name: String, id expected: TopicID? = nil
    ) throws(Failure) -> ControllerResult<TopicID> {
        try InternalTopics.rejectIfInternal(name, action: "be deleted")
        if let expected, image.topics[expected]?.name != name {
            guard image.topics[expected] == nil else {
                throw Failure(
                    .inconsistentTopicID, "topic id \(expected) does not belong to '\(name)'")
            }
            return MetadataChangeBuilder(image: image, options: options).result(expected)
        }
        guard let id = image.topicIDs[name] else {
            throw Failure(
                .unknownTopicOrPartition,
                "there is no topic '\(name)'; list them with: millrace topic list")
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.append(.removeTopic(id))
        return builder.result(id)
    }

    private mutating func place(_ topic: NewTopic) throws(Failure) -> [[NodeID]] {
        let defaults = image.settings(of: .clusterDefault, node: options.node)
        let partitions =
            topic.partitions == 0
            ? defaults.defaultPartitions : topic.partitions
        guard (1...Settings.maxPartitions).contains(partitions) else {
            throw Failure(
                .invalidPartitions,
                "a topic is created with 1 to \(Settings.maxPartitions) "
                    + "partitions, not \(partitions)")
        }
        let brokers = try brokersForReplicas()
        let replicas =
            topic.replicationFactor == 0
            ? defaults.defaultReplicationFactor
                ?? min(3, brokers.count + inactiveBrokers.count) : topic.replicationFactor
        let inactive = try inactiveReplicas(replicationFactor: replicas, brokers)
        try checkLimits(adding: partitions * replicas, to: topic.name, of: topic.owner)
        var placement = ReplicaPlacement(
            brokers: brokers, rotation: Int.random(in: 0..<brokers.count, using: &generator))
        return (0..<partitions).map { placement.next(replicas: replicas) + inactive($0) }
    }

    private var inactiveBrokers: [NodeID] {
        image.brokers.keys.filter { !image.isActive($0) && !image.isCordoned($0) }.sorted()
    }

    /// Returns the brokers that may get new replicas, sorted by id; never empty.
    func brokersForReplicas() throws(Failure) -> [ReplicaPlacement.Candidate] {
        let active = image.activeBrokers
        let brokers = active.filter { !image.isCordoned($0.id) }
        guard !brokers.isEmpty else {
            throw Failure(
                .invalidReplicationFactor,
                active.isEmpty
                    ? "no broker is active (\(image.brokers.count) registered); start some first"
                    : "every active broker is cordoned and gets no new replicas; see: millrace cluster "
                        + "uncordon")
        }
        return brokers.map { broker in
            ReplicaPlacement.Candidate(
                id: broker.id, rack: broker.rack,
                preferred: image.partitionsByBroker[broker.id]?.preferredCount ?? 0,
                replicas: image.replicaCount(of: broker.id))
        }
    }

    /// Returns a function from a partition number to the replicas that it needs in addition to those on `brokers`.
    ///
    /// The replication factor is permanent, so brokers that are temporarily down count too. They get replicas only
    /// where too few brokers are active.
    func inactiveReplicas(
        replicationFactor: Int, _ brokers: [ReplicaPlacement.Candidate]
    ) throws(Failure) -> (Int) -> [NodeID] {
        let inactive = inactiveBrokers
        guard replicationFactor >= 1, replicationFactor <= brokers.count + inactive.count else {
            throw Failure(
                .invalidReplicationFactor,
                "replication factor \(replicationFactor) needs as many active brokers; there are "
                    + "\(brokers.count)"
                    + (brokers.count < image.activeBrokers.count ? " that are not cordoned" : ""))
        }
        let missing = max(0, replicationFactor - brokers.count)
        return { number in (0..<missing).map { inactive[(number + $0) % inactive.count] } }
    }

    private func checkAssignments(of topic: NewTopic) throws(Failure) -> [[NodeID]] {
        let count = topic.assignments.count
        guard count <= Settings.maxPartitions else {
            throw Failure(
                .invalidPartitions,
                "a topic is created with at most \(Settings.maxPartitions) "
                    + "partitions, not \(count)")
        }
        guard topic.partitions == 0 || topic.partitions == count else {
            throw Failure(
                .invalidPartitions,
                "\(count) assignments for \(topic.partitions) partitions; give one each")
        }
        let size = topic.assignments.first?.count ?? 0
        guard topic.replicationFactor == 0 || topic.replicationFactor == size else {
            throw Failure(
                .invalidReplicationFactor,
                "assignments of \(size) replicas for replication factor "
                    + "\(topic.replicationFactor)")
        }
        try check(topic.assignments, firstPartition: 0, replicas: size)
        try checkLimits(adding: topic.assignments, to: topic.name, of: topic.owner)
        return topic.assignments
    }

    /// Validates explicit replica assignments for new partitions.
    func check(
        _ assignments: [[NodeID]], firstPartition: Int, replicas size: Int
    ) throws(Failure) {
        for (index, replicas) in assignments.enumerated() {
            func fail(_ reason: String) -> Failure {
                Failure(
                    .invalidReplicaAssignment,
                    "partition \(firstPartition + index)'s assignment \(reason)")
            }
            guard !replicas.isEmpty, replicas.count == size else {
                throw fail("has \(replicas.count) brokers; give each partition the same number")
            }
            guard Set(replicas).count == size else { throw fail("names a broker twice") }
            if let unregistered = replicas.first(where: { image.brokers[$0] == nil }) {
                throw fail("names broker \(unregistered), which is not registered")
            }
            if let cordoned = replicas.first(where: image.isCordoned) {
                throw fail("names broker \(cordoned), which is cordoned")
            }
            guard replicas.contains(where: image.isActive) else {
                throw fail("names no active broker")
            }
        }
    }
}
