import AdminProtos

/// Dynamic configs and feature levels.
extension Admin {
    /// Returns the effective configs and their sources, sorted by name.
    ///
    /// - Parameter names: The configs to return; empty for all.
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, `BROKER_ID_NOT_REGISTERED`, `INVALID_CONFIG` for an unknown name, or a
    ///   common error (see `Admin`).
    public func describeConfigs(
        of resource: ConfigResource, names: [String] = []
    ) async throws(MillraceError) -> [ConfigEntry] {
        var request = WireDescribeConfigsRequest()
        (request.resourceType, request.resourceName) = resource.wire
        request.names = names
        let response: WireDescribeConfigsResponse = try await core.callAnyBroker(
            Self.service + "DescribeConfigs", request)
        return response.entries.map(ConfigEntry.init).sorted { $0.name < $1.name }
    }

    /// Alters the given configs atomically, without a restart, and leaves all others unchanged.
    ///
    /// - Parameter force: Raises `min.insync.replicas` even if partitions then reject `acks=all` writes.
    /// - Throws: `INVALID_CONFIG` for an invalid name or value, `UNKNOWN_TOPIC_OR_PARTITION`,
    ///   `BROKER_ID_NOT_REGISTERED`, or a common error (see `Admin`).
    public func alterConfigs(
        of resource: ConfigResource, _ changes: [ConfigAlteration], validateOnly: Bool = false,
        force: Bool = false
    ) async throws(MillraceError) {
        var request = WireAlterConfigsRequest()
        (request.resourceType, request.resourceName) = resource.wire
        request.changes = changes.map(\.wire)
        request.validateOnly = validateOnly
        request.force = force
        let _: WireAlterConfigsResponse = try await core.callAnyBroker(
            Self.service + "AlterConfigs", request)
    }

    // MARK: Features

    /// Returns each feature's finalized level and the levels that all nodes support.
    ///
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func describeFeatures() async throws(MillraceError) -> [FeatureDescription] {
        let response: WireDescribeFeaturesResponse = try await core.callAnyBroker(
            Self.service + "DescribeFeatures", WireDescribeFeaturesRequest())
        return response.features.map(FeatureDescription.init).sorted { $0.name < $1.name }
    }

    /// Finalizes a feature level, after which nodes that do not support it cannot join the cluster.
    ///
    /// - Parameter level: The new level; `nil` for the highest that every node supports.
    /// - Returns: All features after the update.
    /// - Throws: `FEATURE_UPDATE_FAILED` if a node does not support the level or is unreachable,
    ///   `INVALID_UPDATE_VERSION` for an unsupported downgrade, or a common error (see `Admin`).
    public func updateFeature(
        _ name: String, to level: Int32? = nil, validateOnly: Bool = false
    ) async throws(MillraceError) -> [FeatureDescription] {
        var update = WireFeatureUpdate()
        update.name = name
        if let level { update.level = level }
        var request = WireUpdateFeaturesRequest()
        request.updates = [update]
        request.validateOnly = validateOnly
        let response: WireUpdateFeaturesResponse = try await core.callAnyBroker(
            Self.service + "UpdateFeatures", request)
        return response.features.map(FeatureDescription.init).sorted { $0.name < $1.name }
    }
}

// MARK: Wire conversion

extension ConfigResource {
    var wire: (WireConfigResourceType, String) {
        switch self {
        case .topic(let name): (.topic, name)
        case .broker(let id): (.broker, String(id))
        case .cluster: (.cluster, "")
        }
    }
}

extension ConfigAlteration {
    var wire: WireConfigAlteration {
        var change = WireConfigAlteration()
        change.name = name
        switch operation {
        case .set(let value):
            change.operation = .set
            change.value = value
        case .delete:
            change.operation = .delete
        case .append(let item):
            change.operation = .append
            change.value = item
        case .subtract(let item):
            change.operation = .subtract
            change.value = item
        }
        return change
    }
}

extension ConfigEntry {
    init(_ entry: WireConfigEntry) {
        self.init(
            name: entry.name, value: entry.value,
            source: Source(rawValue: entry.source) ?? .default,
            defaultValue: entry.defaultValue, documentation: entry.documentation)
    }
}

extension FeatureDescription {
    init(_ feature: WireFeatureDescription) {
        let (low, high) = (feature.minSupportedLevel, feature.maxSupportedLevel)
        let isKnown = feature.hasMinSupportedLevel && feature.hasMaxSupportedLevel && low <= high
        self.init(
            name: feature.name,
            finalizedLevel: feature.hasFinalizedLevel ? feature.finalizedLevel : nil,
            supportedLevels: isKnown ? low...high : nil)
    }
}
