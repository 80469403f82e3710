package import Configuration
package import Essentials
import HashTreeCollections
package import Metadata

/// A config's effective value and its source.
package struct ConfigEntry: Equatable, Sendable {
    package enum Source: String, Equatable, Sendable {
        case topic
        case broker
        case cluster
        case group
        case `default`
    }

    package var name: String
    package var value: String
    package var source: Source
    /// The value that would apply without the resource's own override.
    package var defaultValue: String
    package var documentation: String

    package init(
        name: String, value: String, source: Source, defaultValue: String, documentation: String
    ) {
        self.name = name
        self.value = value
        self.source = source
        self.defaultValue = defaultValue
        self.documentation = documentation
    }
}

extension MetadataImage {
    /// Returns the effective configs in the order of `names`, or all of them by name if it is empty.
    package func describeConfigs(
        of resource: ConfigResource, names: [String] = [], options: ControllerOptions,
        controllers: Set<NodeID> = []
    ) throws(Failure) -> [ConfigEntry] {
        try checkExists(resource, controllers: controllers)
        var definitions: [ConfigDefinition] = []
        for name in names {
            definitions.append(try ConfigDefinition.checked(name, for: resource))
        }
        if names.isEmpty {
            definitions = ConfigDefinition.all.filter { $0.applies(to: resource) }
        }
        return definitions.map { configEntry($0, of: resource, options: options) }
    }

    func configEntry(
        _ definition: ConfigDefinition, of resource: ConfigResource, options: ControllerOptions
    ) -> ConfigEntry {
        let cluster = configs[.clusterDefault]?[definition.name]
        let inherited = resource == .clusterDefault ? nil : cluster
        let fallback = inherited ?? defaultValue(of: definition, for: resource, node: options.node)
        let own = configs[resource]?[definition.name]
        let source: ConfigEntry.Source =
            switch resource {
            case _ where own == nil: inherited == nil ? .default : .cluster
            case .topic: .topic
            case .broker: .broker
            case .group: .group
            case .clusterDefault: .cluster
            }
        return ConfigEntry(
            name: definition.name, value: own ?? fallback, source: source, defaultValue: fallback,
            documentation: definition.documentation)
    }

    /// Returns the value of a config that is set for neither the resource nor the cluster, as `node` sees it.
    package func defaultValue(
        of definition: ConfigDefinition, for resource: ConfigResource, node: NodeConfiguration
    ) -> String {
        if case .group = resource {
            let broker = settings(of: .broker(node.nodeID), node: node)
            switch definition.name {
            case Settings.all.consumerSessionTimeout.name:
                return String(broker.groupSessionTimeout.milliseconds)
            case Settings.all.consumerHeartbeatInterval.name:
                return String(broker.groupHeartbeatInterval.milliseconds)
            default: break
            }
        }
        if case .topic(let name) = resource,
            definition.name == Settings.all.minInSyncReplicas.name,
            let replicas = topic(named: name)?.partitions.first?.originalReplicas.count
        {
            return String(Self.minInSyncReplicas(forReplicas: replicas))
        }
        guard definition.usesNodeValue, let key = definition.nodeKey.flatMap(NodeConfiguration.key)
        else { return definition.defaultValue }
        return node.text(of: key)
    }
}
