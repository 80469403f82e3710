import Configuration
package import Essentials
import HashTreeCollections
package import Metadata

/// An incremental change to one config (KIP-339).
package struct ConfigAlteration: Equatable, Sendable {
    package enum Operation: Equatable, Sendable {
        case set(String)
        /// Reverts to the default.
        case delete
        /// Adds items to a list.
        case append(String)
        /// Removes items from a list.
        case subtract(String)
    }

    package var name: String
    package var operation: Operation

    package init(name: String, operation: Operation) {
        self.name = name
        self.operation = operation
    }
}

extension ControllerState {
    /// Changes configs of a topic, a broker, a group or the cluster atomically.
    ///
    /// The result includes the partition changes that follow from them.
    /// - Parameter isForced: whether the default `min.insync.replicas` may exceed the default replication factor.
    package func alterConfigs(
        of resource: ConfigResource, _ alterations: [ConfigAlteration], isForced: Bool = false,
        controllers: Set<NodeID> = []
    ) throws(Failure) -> ControllerResult<Void> {
        try image.checkExists(resource, controllers: controllers)
        var names: Set<String> = []
        var changes: [ConfigChange] = []
        for alteration in alterations {
            let definition = try ConfigDefinition.checked(alteration.name, for: resource)
            guard names.insert(definition.name).inserted else {
                throw Failure(
                    .invalidRequest, "config '\(alteration.name)' is listed twice; list it once")
            }
            let value = try newValue(of: definition, for: resource, alteration.operation)
            if value != image.configs[resource]?[definition.name] {
                changes.append(
                    ConfigChange(resource: resource, name: definition.name, value: value))
            }
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.change(configs: changes)
        for change in changes { try check(change, in: builder.image) }
        if resource == .clusterDefault, !isForced {
            try checkReplicationDefaults(changes, in: builder.image)
        }
        return builder.result(())
    }

    /// C19: rejects a result of `alterConfigs` that takes a writable partition below `min.insync.replicas`.
    package func checkPartitionsStayWritable(after result: ControllerResult<Void>) throws(Failure) {
        let name = Settings.all.minInSyncReplicas.name
        let changesMinimum = result.records.contains { record in
            if case .config(let change) = record { change.name == name } else { false }
        }
        guard changesMinimum else { return }
        var blocked = 0
        for topic in image.topics.values {
            for state in topic.partitions {
                let replicas = state.originalReplicas.count
                guard state.isr.count < replicas,
                    state.isr.count
                        >= image.minInSyncReplicas(topic: topic.name, replicas: replicas),
                    state.isr.count
                        < result.image.minInSyncReplicas(topic: topic.name, replicas: replicas)
                else { continue }
                blocked += 1
            }
        }
        guard blocked > 0 else { return }
        // X8: the error names no topics, because the caller may not be allowed to describe them.
        throw Failure(
            .invalidConfig,
            "\(blocked) \(blocked == 1 ? "partition" : "partitions") would have fewer in-sync replicas than "
                + "\(name), and reject acks=all writes. Bring back the "
                + "replicas that `millrace topic list --under-replicated` shows; --force skips this check"
        )
    }

    /// Returns the value to store; `nil` to delete the config.
    private func newValue(
        of definition: ConfigDefinition, for resource: ConfigResource,
        _ operation: ConfigAlteration.Operation
    ) throws(Failure) -> String? {
        let value: String
        switch operation {
        case .delete:
            return nil
        case .set(let text):
            value = text
        case .append(let items), .subtract(let items):
            guard definition.values.isList else {
                throw Failure(
                    .invalidConfig, "\(definition.name) is not a list; set it or delete it")
            }
            // As in Kafka, subtracting an item that the list cannot contain changes nothing.
            let skipsValidation =
                operation == .subtract(items) && items.utf8.count <= definition.values.maxBytes
            if !skipsValidation, let problem = definition.validationError(for: items) {
                throw Failure(.invalidConfig, problem)
            }
            let named = ValueFormat.elements(of: items)
            let known = image.configEntry(definition, of: resource, options: options).value
            var list = ValueFormat.elements(of: known)
            if case .append = operation {
                var present = Set(list)
                list += named.filter { present.insert($0).inserted }
            } else {
                list.removeAll(where: Set(named).contains)
            }
            value = list.joined(separator: ",")
        }
        if let problem = definition.validationError(for: value) {
            throw Failure(.invalidConfig, problem)
        }
        return storedForm(of: value, named: definition.name)
    }

    /// Returns the text to store for a valid value: as it was given, once all nodes can read every spelling.
    ///
    /// Release 0.9.0 ignores `True`, and takes a `retention.bytes` of -2 for a size limit.
    func storedForm(of value: String, named name: String) -> String {
        let value = value.trimmingWhitespace
        guard image.featureLevel < MetadataFeatures.kafkaConfigs else { return value }
        return ConfigDefinition.named(name)?.canonical(value) ?? value
    }

    /// Rejects a well-formed change that contradicts other configs, or that the cluster cannot honor.
    ///
    /// - Parameter next: the image with all changes of the request.
    func check(_ change: ConfigChange, in next: MetadataImage) throws(Failure) {
        let all = Settings.all
        if let value = change.value {
            try options.node.checkMessageSize(ofConfig: change.name, value: value)
            try checkLevel(for: change)
        }
        switch (change.resource, change.name) {
        case (.topic(let topic), all.cleanupPolicy.name):
            // A new internal topic with another policy is repaired (C17).
            guard image.topicIDs[topic] != nil,
                change.value.flatMap(all.cleanupPolicy.read) != [.compact]
            else { return }
            try InternalTopics.rejectIfInternal(
                topic, action: "have a cleanup.policy other than compact")
        case (_, all.maxMessageBytes.name):
            if let bytes = change.value.flatMap(all.maxMessageBytes.read) {
                try checkBrokersReceive(batchBytes: bytes)
            }
        case (_, all.minCompactionLag.name), (_, all.maxCompactionLag.name):
            let settings = next.settings(of: change.resource, node: options.node)
            guard let longest = settings.maxCompactionLag, settings.minCompactionLag > longest
            else { return }
            throw Failure(
                .invalidConfig,
                "min.compaction.lag.ms is more than max.compaction.lag.ms; lower the first or raise the second"
            )
        case (_, all.maxConnectionsPerHost.name), (_, all.maxConnectionsByHost.name):
            try checkConnectionLimits(in: next)
        case (.group(let group), _) where change.value != nil:
            try checkConfigs(ofGroup: group, in: next)
        default: break
        }
    }

    /// Rejects a batch size that a broker has reported it cannot receive; any broker may come to lead the topic.
    private func checkBrokersReceive(batchBytes: Int) throws(Failure) {
        let limits = image.brokers.values.compactMap { broker -> (Int, NodeID)? in
            guard let bytes = readiness.report(of: broker)?.maxBatchBytes else { return nil }
            return (bytes, broker.id)
        }
        guard let (limit, broker) = limits.min(by: { $0 < $1 }), batchBytes > limit else { return }
        throw Failure(
            .invalidConfig,
            "max.message.bytes \(batchBytes) is more than broker \(broker) can receive; use at most \(limit), "
                + "or raise its socket.request.max.bytes and queued.max.*.bytes to those of the controllers"
        )
    }

    /// Rejects what release 0.9.0 would ignore, so that it would delete records by another policy, or could not replay.
    private func checkLevel(for change: ConfigChange) throws(Failure) {
        guard image.featureLevel < MetadataFeatures.kafkaConfigs else { return }
        let subject: String
        switch change.resource {
        case .group: subject = "for a group"
        case .broker where ConfigDefinition.named(change.name)?.scope == .topics:
            subject = "for one broker"
        case _ where change.name == Settings.all.cleanupPolicy.name && change.value == "":
            subject = "to an empty list"
        case _ where change.name == Settings.all.maxConnectionsPerHost.name && change.value == "0":
            subject = "to 0"
        default: return
        }
        throw Failure(
            .invalidConfig,
            "setting \(change.name) \(subject) needs metadata level \(MetadataFeatures.kafkaConfigs); "
                + "see `millrace cluster features`")
    }

    /// Rejects dynamic limits with which no host could connect to a broker; the brokers' files are unknown here.
    private func checkConnectionLimits(in next: MetadataImage) throws(Failure) {
        for resource in next.configs.keys {
            switch resource {
            case .topic, .group: continue
            case .broker, .clusterDefault: break
            }
            let settings = next.settings(of: resource)
            guard settings.maxConnectionsPerHost == 0,
                !settings.maxConnectionsByHost.values.contains(where: { $0 > 0 })
            else { continue }
            throw Failure(
                .invalidConfig,
                "with max.connections.per.ip=0 no host could connect; list the nodes and clients in "
                    + "the dynamic config max.connections.per.ip.overrides")
        }
    }

    private func checkConfigs(ofGroup group: String, in next: MetadataImage) throws(Failure) {
        // X5: a group need not exist, so nothing else limits these configs.
        let (maxGroups, maxNameBytes) = (10_000, 1_000)
        guard
            image.configs[.group(group)] != nil
                || (group.utf8.count <= maxNameBytes && image.configuredGroups.count < maxGroups)
        else {
            throw Failure(
                .policyViolation,
                "at most \(maxGroups) groups with ids of up to \(maxNameBytes) bytes can have configs; "
                    + "delete the configs of unused groups, or use a shorter id")
        }
        let defaults = next.settings(of: .clusterDefault, node: options.node)
        let session = next.value(of: Settings.all.consumerSessionTimeout, for: .group(group))
        let interval = next.value(of: Settings.all.consumerHeartbeatInterval, for: .group(group))
        let (shortest, longest) = (defaults.groupMinSessionTimeout, defaults.groupMaxSessionTimeout)
        if let session, session < shortest || session > longest {
            throw Failure(
                .invalidConfig,
                "consumer.session.timeout.ms takes \(shortest.milliseconds) to \(longest.milliseconds), "
                    + "as group.min.session.timeout.ms and group.max.session.timeout.ms specify")
        }
        guard
            (interval ?? defaults.groupHeartbeatInterval)
                < (session ?? defaults.groupSessionTimeout)
        else {
            throw Failure(
                .invalidConfig,
                "consumer.heartbeat.interval.ms must be less than consumer.session.timeout.ms; set both"
            )
        }
    }

    private func checkReplicationDefaults(_ changes: [ConfigChange], in next: MetadataImage)
        throws(Failure)
    {
        let names = [
            Settings.all.minInSyncReplicas.name, Settings.all.defaultReplicationFactor.name,
        ]
        let settings = next.settings(of: .clusterDefault, node: options.node)
        guard changes.contains(where: { names.contains($0.name) }),
            let minimum = settings.minInSyncReplicas,
            let factor = settings.defaultReplicationFactor,
            minimum > factor
        else { return }
        throw Failure(
            .invalidConfig,
            "min.insync.replicas \(minimum) is more than default.replication.factor \(factor), "
                + "so new topics could not meet it; lower the first or raise the second")
    }
}

extension ConfigDefinition {
    /// Returns the definition of `name`, or throws if it cannot be set for `resource`.
    static func checked(
        _ name: String, for resource: ConfigResource
    ) throws(Failure) -> ConfigDefinition {
        if let definition = named(name, for: resource) {
            if definition.applies(to: resource) { return definition }
            let place =
                switch definition.scope {
                case .topics: "for a topic, or for the cluster as the default of all topics"
                case .brokers: "for a broker, or for the cluster as the default of all brokers"
                case .cluster: "for the cluster"
                case .groups: "for a group"
                }
            throw Failure(.invalidConfig, "\(name) is set \(place)")
        }
        if case .topic = resource, let definition = named(forBroker: name) {
            throw Failure(
                .invalidConfig, "\(name) is a broker config; for a topic, set \(definition.name)")
        }
        if NodeConfiguration.key(ListenerKey(name)?.key ?? name) != nil {
            throw Failure(
                .invalidConfig,
                "\(name) is read when a node starts: change it in the node's own configuration "
                    + "file, and restart the node")
        }
        let known = all.filter { $0.applies(to: resource) }.map(\.name)
        throw .unknownConfig("there is no config '\(name)'", name, known)
    }
}

extension MetadataImage {
    /// Throws if the resource is a topic or broker that does not exist, or a group without an id.
    /// - Parameter controllers: the nodes that have their own configs without being registered as brokers (KIP-919).
    package func checkExists(_ resource: ConfigResource, controllers: Set<NodeID> = [])
        throws(Failure)
    {
        switch resource {
        case .topic(let name):
            if topicIDs[name] != nil { return }
            throw Failure(
                .unknownTopicOrPartition,
                "there is no topic '\(name)'; list them with: millrace topic list")
        case .broker(let id):
            if brokers[id] != nil || controllers.contains(id) { return }
            throw Failure(.brokerIDNotRegistered, "broker \(id) is not registered")
        case .group(let name):
            if name.isEmpty { throw Failure(.invalidRequest, "the group id must not be empty") }
        case .clusterDefault:
            return
        }
    }
}

extension MetadataChangeBuilder {
    /// Appends config changes and the partition changes that they cause.
    ///
    /// Lowering `min.insync.replicas` can empty the ELR, whose members will lack what the smaller ISR commits (C8). The
    /// partition changes come first, so that the state is safe if later batches are lost.
    mutating func change(configs changes: [ConfigChange]) {
        let minISRChange = changes.first { $0.name == Settings.all.minInSyncReplicas.name }
        let affected = minISRChange.map { partitionsLeaderlessOrWithELR(under: $0.resource) } ?? []
        var next = self
        next.append(changes.map { .config($0) })

        maySplit = true
        for id in affected {
            guard let name = image.topics[id.topic]?.name else { continue }
            reconcile(id) { update in
                update.minInSyncReplicas = next.image.minInSyncReplicas(
                    topic: name, replicas: update.state.originalReplicas.count)
            }
        }
        append(changes.map { .config($0) })
        maySplit = false
    }

    private func partitionsLeaderlessOrWithELR(under resource: ConfigResource) -> [TopicPartition] {
        switch resource {
        case .clusterDefault:
            return image.leaderlessOrWithELR.sorted()
        case .broker, .group:
            return []
        case .topic(let name):
            guard let topic = image.topic(named: name) else { return [] }
            return topic.partitions.indices.filter { topic.partitions[$0].isLeaderlessOrHasELR }.map
            {
                TopicPartition(topic: topic.id, partition: Int32($0))
            }
        }
    }
}
