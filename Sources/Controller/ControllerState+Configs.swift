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
    /// Changes configs of a topic, a broker or the cluster atomically.
    ///
    /// The result includes the partition changes that follow from them.
    package func alterConfigs(
        of resource: ConfigResource, _ alterations: [ConfigAlteration]
    ) throws(Failure) -> ControllerResult<Void> {
        try image.checkExists(resource)
        if case .topic(let topic) = resource,
            alterations.contains(where: { $0.name == Settings.all.cleanupPolicy.name })
        {
            try InternalTopics.protect(topic, from: "have a cleanup.policy other than compact")
        }
        var names: Set<String> = []
        var changes: [ConfigChange] = []
        for alteration in alterations {
            guard names.insert(alteration.name).inserted else {
                throw Failure(
                    .invalidRequest, "config '\(alteration.name)' is listed twice; list it once")
            }
            let definition = try ConfigDefinition.checked(alteration.name, for: resource)
            let value = try newValue(of: definition, for: resource, alteration.operation)
            if value != image.configs[resource]?[alteration.name] {
                changes.append(
                    ConfigChange(resource: resource, name: alteration.name, value: value))
            }
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.change(configs: changes)
        try check(builder.image, resource)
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
                let replicas = state.settledReplicas.count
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
            guard case .listOf = definition.values else {
                throw Failure(
                    .invalidConfig, "\(definition.name) is not a list; set it or delete it")
            }
            // Invalid items are rejected even if they would change nothing.
            if let problem = definition.validationError(for: items) {
                throw Failure(.invalidConfig, problem)
            }
            let named = ValueFormat.items(of: items)
            let known = image.configEntry(definition, of: resource, options: options).value
            var list = ValueFormat.items(of: known)
            if case .append = operation {
                list += named.filter { !list.contains($0) }
            } else {
                list.removeAll(where: named.contains)
            }
            guard !list.isEmpty else {
                throw Failure(
                    .invalidConfig,
                    "\(definition.name) would be empty; it takes "
                        + definition.values.dynamicConfigDescription)
            }
            value = list.joined(separator: ",")
        }
        if let problem = definition.validationError(for: value) {
            throw Failure(.invalidConfig, problem)
        }
        return value
    }

    /// Rejects configs that contradict each other.
    private func check(
        _ image: MetadataImage, _ resource: ConfigResource
    ) throws(Failure) {
        guard resource == .clusterDefault else { return }
        let settings = image.settings(of: .clusterDefault, node: options.node)
        if let minimum = settings.minInSyncReplicas, let factor = settings.defaultReplicationFactor,
            minimum > factor
        {
            throw Failure(
                .invalidConfig,
                "min.insync.replicas \(minimum) is more than default.replication.factor \(factor): "
                    + "no acks=all write to a new topic could succeed; lower the first or raise "
                    + "the second")
        }
    }
}

extension ConfigDefinition {
    /// Returns the definition of `name`, or throws if it cannot be set for `resource`.
    static func checked(
        _ name: String, for resource: ConfigResource
    ) throws(Failure) -> ConfigDefinition {
        if let definition = named(name) {
            if definition.applies(to: resource) { return definition }
            let place =
                switch definition.scope {
                case .topics: "for a topic, or for the cluster as the default of all topics"
                case .brokers: "for a broker, or for the cluster as the default of all brokers"
                case .cluster: "for the cluster"
                }
            throw Failure(.invalidConfig, "\(name) is set \(place)")
        }
        if NodeConfiguration.key(name) != nil {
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
    func checkExists(_ resource: ConfigResource) throws(Failure) {
        switch resource {
        case .topic(let name):
            if topicIDs[name] != nil { return }
            throw Failure(
                .unknownTopicOrPartition,
                "there is no topic '\(name)'; list them with: millrace topic list")
        case .broker(let id):
            if brokers[id] != nil { return }
            throw Failure(.brokerIDNotRegistered, "broker \(id) is not registered")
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
        let affected = minISRChange.map { unsettledPartitions(under: $0.resource) } ?? []
        var next = self
        next.append(changes.map { .config($0) })

        maySplit = true
        for id in affected {
            guard let name = image.topics[id.topic]?.name else { continue }
            reconcile(id) { update in
                update.minInSyncReplicas = next.image.minInSyncReplicas(
                    topic: name, replicas: update.state.settledReplicas.count)
            }
        }
        append(changes.map { .config($0) })
        maySplit = false
    }

    private func unsettledPartitions(under resource: ConfigResource) -> [TopicPartition] {
        switch resource {
        case .clusterDefault:
            return image.unsettled.sorted()
        case .broker:
            return []
        case .topic(let name):
            guard let topic = image.topic(named: name) else { return [] }
            return topic.partitions.indices.filter { topic.partitions[$0].isUnsettled }.map {
                TopicPartition(topic: topic.id, partition: Int32($0))
            }
        }
    }
}
