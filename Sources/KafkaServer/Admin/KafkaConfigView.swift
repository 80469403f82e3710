import BrokerServices
import Configuration
import Controller
import Essentials
import HashTreeCollections
import Metadata

/// The configs that are in effect on one broker, with Kafka's names and sources.
struct KafkaConfigView {
    let image: MetadataImage
    let node: NodeConfiguration

    /// The topic configs that Kafka lacks.
    ///
    /// They are described as read-only, because MirrorMaker skips those, and Kafka would reject a topic that has them.
    static let millraceOnlyTopicConfigs: Set<String> = [Settings.all.flushPolicy.name]

    /// The topic configs that only some versions of Kafka have.
    ///
    /// They are described as read-only until they are set, for MirrorMaker's `use.defaults.from=source`.
    private static let versionedTopicConfigs: Set<String> = {
        let all = Settings.all
        return [
            all.timestampDifferenceMax.name, all.messageFormatVersion.name, all.downConversion.name,
            all.internalSegmentBytes.name, all.maxDecompressedBytes.name,
            all.acceptsDeadLetters.name,
            all.remoteCopyLag.name, all.remoteCopyLagBytes.name,
        ]
    }()

    /// Whether to leave out a change that does nothing, because a controller of release 0.9.0 may reject its name.
    ///
    /// - Parameter value: `nil` if the config is deleted.
    func omitsChange(of name: String, to value: String?, for resource: ConfigResource) -> Bool {
        guard image.featureLevel < MetadataFeatures.kafkaConfigs,
            image.configs[resource]?[name] == nil,
            let definition = ConfigDefinition.named(name)
        else { return false }
        guard let value else { return true }
        if name == Settings.all.timestampDifferenceMax.name {
            return value == definition.defaultValue
        }
        return definition.hasNoEffect && definition.validationError(for: value) == nil
    }

    /// - Parameter proposed: the configs and replication factor, if the topic does not exist yet.
    func topic(_ name: String, proposed: (configs: [String: String], replicas: Int)? = nil)
        -> [KafkaConfig]
    {
        ConfigDefinition.all.filter { $0.scope == .topics }.map { definition in
            var config = entry(definition, of: .topic(name), source: .topic)
            if let value = proposed?.configs[config.name] {
                config.values.insert(
                    KafkaConfig.Value(config.name, value.trimmingWhitespace, .topic), at: 0)
            } else if let proposed, config.name == Settings.all.minInSyncReplicas.name {
                config.values[config.values.count - 1].value = String(
                    node.minInSyncReplicas
                        ?? MetadataImage.minInSyncReplicas(forReplicas: proposed.replicas))
            }
            config.isReadOnly =
                Self.millraceOnlyTopicConfigs.contains(config.name)
                || (Self.versionedTopicConfigs.contains(config.name) && config.values.count == 1)
            return config
        }
    }

    /// Returns the configs of a group that are stored in the metadata.
    func group(_ name: String) -> [KafkaConfig] {
        ConfigDefinition.all.filter {
            $0.scope == .groups && $0.name != Settings.all.shareExplicitDefaults.name
        }.map {
            entry($0, of: .group(name), source: .group)
        }
    }

    /// Returns the share group configs that were set to their default values, which the coordinator does not record.
    func explicitDefaults(ofGroup name: String) -> Set<ShareGroupConfig> {
        let names = image.value(of: Settings.all.shareExplicitDefaults, for: .group(name)) ?? ""
        return Set(ValueFormat.elements(of: names).compactMap { ShareGroupConfig(rawValue: $0) })
    }

    /// The cluster-wide defaults that are set.
    var cluster: [KafkaConfig] {
        (image.configs[.clusterDefault] ?? [:]).sorted { $0.key < $1.key }.map { name, value in
            let definition = ConfigDefinition.named(name)
            let known = definition?.brokerName ?? name
            return KafkaConfig(
                name: known, values: [KafkaConfig.Value(known, value, .clusterDefault)],
                format: definition?.values, documentation: definition?.documentation ?? "")
        }
    }

    var loggers: [KafkaConfig] {
        let levels = image.settings(of: .broker(node.nodeID), node: node).logLevels
        return LogLevels.loggers.map { name in
            KafkaConfig(
                name: name,
                values: [KafkaConfig.Value(name, levels.level(ofLogger: name), .logger)],
                documentation: "")
        }
    }

    /// All configs of this broker, dynamic and static, sorted by name.
    var broker: [KafkaConfig] {
        let derived = derivedValues
        var configs: [String: KafkaConfig] = [:]
        for (name, value) in derived {
            configs[name] = KafkaConfig(
                name: name, values: [KafkaConfig.Value(name, value, .defaultConfig)],
                isReadOnly: true,
                format: Int32(value) == nil ? .text("") : .integer(0...Int64(Int32.max)),
                documentation: "Reported for Kafka's tools. It is not a setting of Millrace.")
        }
        for (name, value) in KeyStoreConfigs(node).values {
            configs[name] = KafkaConfig(
                name: name, values: [KafkaConfig.Value(name, value, .staticBroker)],
                format: .text(""),
                documentation: "Setting a location to its current value reloads the PEM files.")
        }
        for (key, text, origin) in node.settings {
            let value =
                origin == .builtIn
                ? KafkaConfig.Value(
                    key.name, derived[key.name] ?? (key.hasDefault ? text : nil), .defaultConfig)
                : KafkaConfig.Value(key.name, text, .staticBroker)
            configs[key.name] = KafkaConfig(
                name: key.name, values: [value], isReadOnly: true, format: key.values,
                documentation: key.documentation)
        }
        for definition in ConfigDefinition.all {
            guard let name = definition.brokerName else { continue }
            let fallback =
                configs.removeValue(forKey: definition.nodeKey ?? name)?.values
                ?? [KafkaConfig.Value(name, definition.defaultValue, .defaultConfig)]
            configs[name] = KafkaConfig(
                name: name, values: dynamicDefaults(of: definition) + fallback,
                format: definition.values, documentation: definition.documentation)
        }
        return configs.values.sorted { $0.name < $1.name }
    }

    private func entry(
        _ definition: ConfigDefinition, of resource: ConfigResource, source: KafkaConfig.Source
    ) -> KafkaConfig {
        var values = dynamicDefaults(of: definition)
        if let own = image.configs[resource]?[definition.name] {
            values.insert(KafkaConfig.Value(definition.name, own, source), at: 0)
        }
        let isStatic =
            definition.usesNodeValue && definition.nodeKey.flatMap { node.origins[$0] } != nil
        values.append(
            KafkaConfig.Value(
                definition.brokerName ?? definition.name,
                image.defaultValue(of: definition, for: resource, node: node),
                isStatic ? .staticBroker : .defaultConfig))
        return KafkaConfig(
            name: definition.name, values: values, format: definition.values,
            documentation: definition.documentation)
    }

    /// Returns the values that are set for this broker and for the cluster, in order of precedence.
    private func dynamicDefaults(of definition: ConfigDefinition) -> [KafkaConfig.Value] {
        let levels: [(ConfigResource, KafkaConfig.Source)] = [
            (.broker(node.nodeID), .broker), (.clusterDefault, .clusterDefault),
        ]
        return levels.compactMap { resource, source in
            image.configs[resource]?[definition.name].map {
                KafkaConfig.Value(definition.brokerName ?? definition.name, $0, source)
            }
        }
    }

    /// The current values of the keys whose defaults depend on the cluster, and of Kafka's keys that tools read.
    private var derivedValues: [String: String] {
        let settings = image.settings(of: .broker(node.nodeID), node: node)
        let automatic = min(3, max(1, image.brokers.keys.count { !image.isCordoned($0) }))
        let replicas = settings.defaultReplicationFactor ?? automatic
        let internalReplicas = node.internalReplicationFactor(in: image) ?? automatic
        var values: [String: String] = [
            "broker.id": node.nodeID.description,
            "default.replication.factor": String(automatic),
            "min.insync.replicas": String(MetadataImage.minInSyncReplicas(forReplicas: replicas)),
            "offsets.topic.replication.factor": String(internalReplicas),
            "inter.broker.listener.name": node.nodeListenerName,
            "listener.security.protocol.map": node.securityProtocols.map { "\($0):\($1.rawValue)" }
                .sorted().joined(separator: ","),
            "replica.fetch.max.bytes": String(settings.replicaFetchMaxBytes),
            "group.consumer.min.session.timeout.ms": String(
                settings.groupMinSessionTimeout.milliseconds),
            "group.consumer.max.session.timeout.ms": String(
                settings.groupMaxSessionTimeout.milliseconds),
            "group.coordinator.rebalance.protocols": "classic,consumer,share",
            // Tools enable their features by these. The version is that of `KafkaApiVersions.fixedFeatures`.
            "inter.broker.protocol.version": "4.0-IV3",
            "remote.log.storage.system.enable": "false",
            "authorizer.class.name": node.authorization == .off
                ? "" : "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "cordoned.log.dirs": "",
            "ssl.principal.mapping.rules": "DEFAULT",
            "sasl.oauthbearer.sub.claim.name": "sub",
        ]
        values["log.dir"] = node.logDirectories.first
        values["security.inter.broker.protocol"] =
            node.securityProtocols[node.nodeListenerName]?.rawValue
        for (prefix, topic) in [
            ("transaction.state.log.", InternalTopics.transactionState),
            ("share.coordinator.state.topic.", InternalTopics.shareGroupState),
        ] {
            values[prefix + "replication.factor"] = String(internalReplicas)
            values[prefix + "min.isr"] = String(
                image.minInSyncReplicas(topic: topic, replicas: internalReplicas))
            values[prefix + "num.partitions"] = String(node.offsetsTopicPartitions)
            values[prefix + "segment.bytes"] = String(node.offsetsTopicSegmentBytes)
        }
        return values
    }
}
