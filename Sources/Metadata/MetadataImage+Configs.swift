package import Configuration
package import Essentials
import HashTreeCollections

/// The effective settings of a topic, a broker or the cluster: `image.settings(of: .topic("t")).segmentBytes`.
///
/// The resource's own config takes precedence over the cluster's, and that over the node's configuration. For a
/// topic, the calling broker's own default precedes the cluster's. Each access parses a string, so hot paths should
/// cache the value.
@dynamicMemberLookup
package struct EffectiveSettings: Equatable, Sendable {
    private let own: TreeDictionary<String, String>
    private let broker: TreeDictionary<String, String>
    private let cluster: TreeDictionary<String, String>
    private let node: NodeConfiguration

    fileprivate init(
        own: TreeDictionary<String, String>?, broker: TreeDictionary<String, String>?,
        cluster: TreeDictionary<String, String>?,
        node: NodeConfiguration
    ) {
        self.own = own ?? [:]
        self.broker = broker ?? [:]
        self.cluster = cluster ?? [:]
        self.node = node
    }

    package subscript<Value>(dynamicMember path: KeyPath<Settings, Setting<Value>>) -> Value {
        let setting = Settings.all[keyPath: path]
        if let value = (own[setting.name] ?? broker[setting.name] ?? cluster[setting.name]).flatMap(
            setting.read)
        {
            return value
        }
        return setting.config?.usesNodeValue == false ? setting.defaultValue : node[setting]
    }

    /// Whether the resource has its own value.
    package func overrides<Value>(_ path: KeyPath<Settings, Setting<Value>>) -> Bool {
        own[Settings.all[keyPath: path].name] != nil
    }
}

extension MetadataImage {
    /// - Parameter node: the configuration of the calling node.
    package func settings(
        of resource: ConfigResource, node: NodeConfiguration = .defaults
    ) -> EffectiveSettings {
        var broker: TreeDictionary<String, String>?
        if case .topic = resource { broker = configs[.broker(node.nodeID)] }
        return EffectiveSettings(
            own: configs[resource], broker: broker, cluster: configs[.clusterDefault], node: node)
    }

    /// Returns the value set for the resource or the cluster; `nil` if the node's configuration applies.
    package func value<Value>(
        of setting: Setting<Value>, for resource: ConfigResource
    ) -> Value? {
        (configs[resource]?[setting.name] ?? configs[.clusterDefault]?[setting.name])
            .flatMap(setting.read)
    }

    /// The groups that have configs, in no particular order.
    package var configuredGroups: [String] {
        configs.keys.compactMap { if case .group(let name) = $0 { name } else { nil } }
    }

    /// Whether a broker is excluded from new replica assignments.
    package func isCordoned(_ broker: NodeID) -> Bool {
        (value(of: Settings.all.cordonedLogDirectories, for: .broker(broker)) ?? []).contains("*")
    }

    /// Returns how many in-sync replicas an `acks=all` write needs, at most `replicas`.
    ///
    /// The default is 2 for three or more replicas, otherwise 1.
    package func minInSyncReplicas(topic: String, replicas: Int) -> Int {
        let configured = value(of: Settings.all.minInSyncReplicas, for: .topic(topic)) ?? nil
        return min(configured ?? Self.minInSyncReplicas(forReplicas: replicas), replicas)
    }

    package static func minInSyncReplicas(forReplicas replicas: Int) -> Int {
        replicas >= 3 ? 2 : 1
    }
}

extension ConfigDefinition {
    /// Whether it may be set for `resource`.
    package func applies(to resource: ConfigResource) -> Bool {
        switch resource {
        case .clusterDefault: scope != .groups
        case .topic: scope == .topics
        case .broker: isPerBroker
        case .group: scope == .groups
        }
    }

    /// Returns the config that `name` means for `resource`; brokers and the cluster also take Kafka's broker names.
    package static func named(_ name: String, for resource: ConfigResource) -> ConfigDefinition? {
        switch resource {
        case .topic, .group: named(name)
        case .broker, .clusterDefault: named(forBroker: name)
        }
    }
}
