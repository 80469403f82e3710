import AdminProtos
import BrokerServices
import Configuration
import Controller
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore

/// `DescribeConfigs`, `AlterConfigs`, `IncrementalAlterConfigs` and `ListConfigResources`.
///
/// Kafka's broker resource with an empty name maps to the cluster defaults. There, Kafka uses other names for topic
/// configs, such as `log.retention.ms` for `retention.ms`.
extension KafkaAdmin {
    func describeConfigs(
        _ request: Kafka.DescribeConfigs.Request, _ context: KafkaContext
    ) async -> Kafka.DescribeConfigs.Response {
        var response = Kafka.DescribeConfigs.Response()
        let resources = request.resources.withoutRepetition {
            // "1", "01" and "+1" are the same broker.
            let broker =
                $0.resourceType == NamedResource.brokerType ? Int32($0.resourceName) : nil
            return "\($0.resourceType) \(broker?.description ?? $0.resourceName)"
        }
        for resource in resources where !Task.isCancelled {
            response.results.append(await describe(resource, for: request, of: context.caller))
        }
        return response
    }

    func incrementalAlterConfigs(
        _ request: Kafka.IncrementalAlterConfigs.Request, _ context: KafkaContext
    ) async -> Kafka.IncrementalAlterConfigs.Response {
        var response = Kafka.IncrementalAlterConfigs.Response()
        for resource in request.resources where !Task.isCancelled {
            var entry = Kafka.IncrementalAlterConfigs.Response.Resource(
                resourceType: resource.resourceType, resourceName: resource.resourceName)
            do throws(Failure) {
                if resource.resourceType == Self.groupType {
                    try await alterShareGroup(
                        resource, validateOnly: request.validateOnly, for: context.caller)
                    response.resources.append(entry)
                    continue
                }
                let named = try NamedResource(resource.resourceType, resource.resourceName)
                let changes = try resource.configs.map { config throws(Failure) in
                    try WireConfigAlteration(config, of: named)
                }
                try await alter(
                    named, changes, validateOnly: request.validateOnly, for: context.caller)
            } catch {
                (entry.error, entry.errorMessage) = error.kafkaError
            }
            response.resources.append(entry)
        }
        await spread.waitForAllBrokers()
        return response
    }

    func alterConfigs(
        _ request: Kafka.AlterConfigs.Request, _ context: KafkaContext
    ) async -> Kafka.AlterConfigs.Response {
        var response = Kafka.AlterConfigs.Response()
        for resource in request.resources where !Task.isCancelled {
            var entry = Kafka.AlterConfigs.Response.Resource(
                resourceType: resource.resourceType, resourceName: resource.resourceName)
            do throws(Failure) {
                let named = try NamedResource(resource.resourceType, resource.resourceName)
                try await alter(
                    named, replacement(of: named, by: resource.configs),
                    validateOnly: request.validateOnly, for: context.caller)
            } catch {
                (entry.error, entry.errorMessage) = error.kafkaError
            }
            response.resources.append(entry)
        }
        await spread.waitForAllBrokers()
        return response
    }

    func listConfigResources(
        _ request: Kafka.ListConfigResources.Request, for call: KafkaCall<Kafka.ListConfigResources>
    ) {
        // Version 0 lists client metrics resources, which Millrace does not have.
        do throws(Failure) {
            try services.cluster.authorize(.describeConfigs(topic: nil), of: call.caller)
        } catch {
            return call.respond(.init(error: error.kafkaCode))
        }
        call.respond(
            .init(configResources: call.version == 0 ? [] : list(request.resourceTypes)))
    }

    private func list(
        _ types: [Int8]
    ) -> [Kafka.ListConfigResources.Response.Resource] {
        let image = metadata
        func has(_ type: Int8) -> Bool { types.isEmpty || types.contains(type) }
        var resources: [Kafka.ListConfigResources.Response.Resource] = []
        if has(NamedResource.topicType) {
            resources += image.topicIDs.keys.sorted().map { name in
                Kafka.ListConfigResources.Response.Resource(
                    resourceName: name, resourceType: NamedResource.topicType)
            }
        }
        if has(NamedResource.brokerType) {
            resources += image.brokers.keys.sorted().map { id in
                Kafka.ListConfigResources.Response.Resource(
                    resourceName: String(id.rawValue), resourceType: NamedResource.brokerType)
            }
        }
        return resources
    }

    // MARK: Altering

    private func alter(
        _ resource: NamedResource, _ changes: [WireConfigAlteration], validateOnly: Bool,
        for caller: Caller
    ) async throws(Failure) {
        try services.cluster.authorize(.alterConfigs(topic: resource.topic), of: caller)
        let changes = changes.filter {
            !KafkaConfig.isIgnored($0.name, $0.operation == .delete ? nil : $0.value)
        }
        guard !changes.isEmpty else { return }
        var request = WireAlterConfigsRequest()
        request.resourceType = resource.wireType
        request.resourceName = resource.name
        request.changes = changes
        // Kafka accepts a min.insync.replicas above the ISR size, and its protocol has no force flag. The change loses
        // no records and can be undone.
        request.force = true
        request.validateOnly = validateOnly
        let _: WireAlterConfigsResponse = try await sendToController(
            "Admin/AlterConfigs", request, for: caller)
    }

    /// Returns the changes that leave a resource with exactly these configs.
    private func replacement(
        of resource: NamedResource, by configs: [Kafka.AlterConfigs.Request.Resource.Config]
    ) -> [WireConfigAlteration] {
        var changes = configs.compactMap { config in
            config.value.map {
                WireConfigAlteration(name: resource.ownName(of: config.name), .set, $0)
            }
        }
        let kept = Set(changes.map(\.name))
        for name in (metadata.configs[resource.resource]?.keys.sorted() ?? [])
        where !kept.contains(name) {
            changes.append(WireConfigAlteration(name: name, .delete))
        }
        return changes
    }

    // MARK: Describing

    private func describe(
        _ resource: Kafka.DescribeConfigs.Request.Resource,
        for request: Kafka.DescribeConfigs.Request, of caller: Caller
    ) async -> Kafka.DescribeConfigs.Response.Result {
        var result = Kafka.DescribeConfigs.Response.Result(
            resourceType: resource.resourceType, resourceName: resource.resourceName)
        do throws(Failure) {
            let named = try NamedResource(resource.resourceType, resource.resourceName)
            try services.cluster.authorize(.describeConfigs(topic: named.topic), of: caller)
            let entries =
                switch named.resource {
                case .topic(let name): try await configs(ofTopic: name, for: caller)
                case .broker(let id): try brokerConfigs(id)
                case .clusterDefault: clusterConfigs()
                }
            let keys = resource.configurationKeys.map { Set($0) }
            result.configs = entries.filter { keys?.contains($0.name) ?? true }.map {
                $0.wire(
                    synonyms: request.includeSynonyms, documentation: request.includeDocumentation)
            }
        } catch {
            (result.error, result.errorMessage) = error.kafkaError
        }
        return result
    }

    func configs(ofTopic name: String, for caller: Caller) async throws(Failure) -> [KafkaConfig] {
        var request = WireDescribeConfigsRequest()
        request.resourceType = .topic
        request.resourceName = name
        let response: WireDescribeConfigsResponse = try await sendToController(
            "Admin/DescribeConfigs", request, for: caller)
        let cluster = metadata.configs[.clusterDefault]
        return response.entries.map { entry in
            let fallback: KafkaConfig.Source =
                cluster?[entry.name] == nil ? .builtIn : .clusterDefault
            let definition = ConfigDefinition.named(entry.name)
            let name = definition?.nodeKey ?? entry.name
            var values = [KafkaConfig.Value(name, entry.defaultValue, fallback)]
            if entry.source == ConfigEntry.Source.topic.rawValue {
                values.insert(KafkaConfig.Value(entry.name, entry.value, .topic), at: 0)
            }
            return KafkaConfig(
                name: entry.name, values: values, format: definition?.values,
                documentation: entry.documentation)
        }
    }

    /// Returns all configs of this broker, dynamic and static.
    private func brokerConfigs(_ id: NodeID) throws(Failure) -> [KafkaConfig] {
        guard id == configuration.nodeID else {
            throw Failure(
                .invalidRequest,
                "this is broker \(configuration.nodeID); send the request to broker \(id)")
        }
        let image = metadata
        return configuration.settings.map { key, value, origin in
            let definition = ConfigDefinition.all.first { $0.nodeKey == key.name }
            let name = definition?.name ?? key.name
            var values: [KafkaConfig.Value] = []
            if let own = image.configs[.broker(id)]?[name] {
                values.append(KafkaConfig.Value(key.name, own, .broker))
            }
            if let all = image.configs[.clusterDefault]?[name] {
                values.append(KafkaConfig.Value(key.name, all, .clusterDefault))
            }
            let isOwn = origin != .builtIn
            values.append(
                KafkaConfig.Value(
                    key.name, isOwn || key.hasDefault ? value : nil,
                    isOwn ? .configuration : .builtIn))
            return KafkaConfig(
                name: key.name, values: values, isReadOnly: definition?.scope != .brokers,
                format: key.values, documentation: key.documentation)
        }
    }

    /// Returns the dynamic cluster-wide defaults.
    private func clusterConfigs() -> [KafkaConfig] {
        (metadata.configs[.clusterDefault] ?? [:]).sorted { $0.key < $1.key }.map { name, value in
            let definition = ConfigDefinition.named(name)
            let known = definition?.nodeKey ?? name
            return KafkaConfig(
                name: known, values: [KafkaConfig.Value(known, value, .clusterDefault)],
                format: definition?.values, documentation: definition?.documentation ?? "")
        }
    }
}

/// A config resource, parsed from Kafka's resource type and name.
private struct NamedResource {
    static let topicType: Int8 = 2
    static let brokerType: Int8 = 4

    let resource: ConfigResource
    /// The name in the gRPC API; empty for the cluster.
    let name: String

    init(_ type: Int8, _ name: String) throws(Failure) {
        self.name = name
        switch (type, Int32(name)) {
        case (Self.topicType, _): resource = .topic(name)
        case (Self.brokerType, let id?): resource = .broker(NodeID(id))
        case (Self.brokerType, nil) where name.isEmpty: resource = .clusterDefault
        case (Self.brokerType, nil):
            throw Failure(.invalidRequest, "'\(name)' is not a broker id")
        default:
            throw Failure(.invalidRequest, "only topic and broker resources are supported")
        }
    }

    /// `nil` for a broker or the cluster.
    var topic: String? { if case .topic = resource { name } else { nil } }

    var wireType: WireConfigResourceType {
        switch resource {
        case .topic: .topic
        case .broker: .broker
        case .clusterDefault: .cluster
        }
    }

    /// Returns Millrace's name for a Kafka config name.
    func ownName(of name: String) -> String {
        if case .topic = resource { return name }
        return ConfigDefinition.all.first { $0.nodeKey == name }?.name ?? name
    }
}

extension WireConfigAlteration {
    fileprivate init(name: String, _ operation: Operation, _ value: String = "") {
        self.init()
        self.name = name
        self.operation = operation
        self.value = value
    }

    fileprivate init(
        _ config: Kafka.IncrementalAlterConfigs.Request.Resource.Config, of resource: NamedResource
    ) throws(Failure) {
        guard let operation = Operation(rawValue: Int(config.configOperation)),
            operation == .delete || config.value != nil
        else {
            throw Failure(
                .invalidRequest,
                "operation \(config.configOperation) on \(config.name) is unknown or has no value")
        }
        self.init(name: resource.ownName(of: config.name), operation, config.value ?? "")
    }
}
