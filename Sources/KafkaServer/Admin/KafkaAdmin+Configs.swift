import AdminProtos
import BrokerServices
import Configuration
import Controller
import DataProtos
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import Network
import NodeCore
import SwiftProtobuf

/// `DescribeConfigs`, `AlterConfigs`, `IncrementalAlterConfigs` and `ListConfigResources`.
extension KafkaAdmin {
    /// The maximum number of groups that one request describes, because every name has a description.
    private static let maxDescribedGroups = 2_000

    var configView: KafkaConfigView { KafkaConfigView(image: metadata, node: configuration) }

    func describeConfigs(
        _ request: Kafka.DescribeConfigs.Request, _ context: KafkaContext
    ) async -> Kafka.DescribeConfigs.Response {
        var response = Kafka.DescribeConfigs.Response()
        let resources = request.resources.withoutRepetition {
            // "1", "01" and "+1" are the same broker.
            let isBroker = [KafkaConfigResource.brokerType, KafkaConfigResource.loggerType]
                .contains($0.resourceType)
            let broker = isBroker ? Int32($0.resourceName) : nil
            return "\($0.resourceType) \(broker?.description ?? $0.resourceName)"
        }
        let groupCount = resources.count { $0.resourceType == KafkaConfigResource.groupType }
        for resource in resources where !Task.isCancelled {
            var result = Kafka.DescribeConfigs.Response.Result(
                resourceType: resource.resourceType, resourceName: resource.resourceName)
            do throws(Failure) {
                guard groupCount <= Self.maxDescribedGroups else {
                    throw Failure(
                        .invalidRequest,
                        "describe at most \(Self.maxDescribedGroups) groups per request")
                }
                let entries = try await configs(
                    of: KafkaConfigResource(resource.resourceType, resource.resourceName),
                    for: context.caller)
                let keys = Set(resource.configurationKeys ?? [])
                result.configs = entries.filter { keys.isEmpty || keys.contains($0.name) }.map {
                    $0.wire(
                        synonyms: request.includeSynonyms,
                        documentation: request.includeDocumentation)
                }
            } catch {
                (result.error, result.errorMessage) = error.kafkaError
            }
            response.results.append(result)
        }
        return response
    }

    func incrementalAlterConfigs(
        _ request: Kafka.IncrementalAlterConfigs.Request, _ context: KafkaContext
    ) async -> Kafka.IncrementalAlterConfigs.Response {
        var response = Kafka.IncrementalAlterConfigs.Response()
        let repeated = request.resources.repeatedKeys { "\($0.resourceType) \($0.resourceName)" }
        for resource in request.resources where !Task.isCancelled {
            var entry = Kafka.IncrementalAlterConfigs.Response.Resource(
                resourceType: resource.resourceType, resourceName: resource.resourceName)
            do throws(Failure) {
                if repeated.contains("\(resource.resourceType) \(resource.resourceName)") {
                    throw .repeatedResource
                }
                let named = try KafkaConfigResource(resource.resourceType, resource.resourceName)
                let changes = try resource.configs.map { config throws(Failure) in
                    try WireConfigAlteration(config)
                }
                try await alter(
                    named, changes, validateOnly: request.validateOnly, for: context.caller)
            } catch {
                (entry.error, entry.errorMessage) = error.kafkaError
            }
            response.resources.append(entry)
        }
        await propagation.waitForAllBrokers()
        return response
    }

    func alterConfigs(
        _ request: Kafka.AlterConfigs.Request, _ context: KafkaContext
    ) async -> Kafka.AlterConfigs.Response {
        var response = Kafka.AlterConfigs.Response()
        let repeated = request.resources.repeatedKeys { "\($0.resourceType) \($0.resourceName)" }
        for resource in request.resources where !Task.isCancelled {
            var entry = Kafka.AlterConfigs.Response.Resource(
                resourceType: resource.resourceType, resourceName: resource.resourceName)
            do throws(Failure) {
                if repeated.contains("\(resource.resourceType) \(resource.resourceName)") {
                    throw .repeatedResource
                }
                let named = try KafkaConfigResource(resource.resourceType, resource.resourceName)
                try await alter(
                    named, replacement(of: named, by: resource.configs),
                    validateOnly: request.validateOnly, for: context.caller)
            } catch {
                (entry.error, entry.errorMessage) = error.kafkaError
            }
            response.resources.append(entry)
        }
        await propagation.waitForAllBrokers()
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
        let brokers = image.brokers.keys.sorted().map(\.description)
        let names: [(type: Int8, names: [String])] = [
            (KafkaConfigResource.topicType, image.topicIDs.keys.sorted()),
            (KafkaConfigResource.brokerType, brokers), (KafkaConfigResource.loggerType, brokers),
            (KafkaConfigResource.groupType, image.configuredGroups.sorted()),
        ]
        return names.filter { types.isEmpty || types.contains($0.type) }.flatMap { type, names in
            names.map {
                Kafka.ListConfigResources.Response.Resource(resourceName: $0, resourceType: type)
            }
        }
    }

    /// Returns a resource's configs as they apply on this broker, if the caller may describe them.
    func configs(of resource: KafkaConfigResource, for caller: Caller) async throws(Failure)
        -> [KafkaConfig]
    {
        try services.cluster.authorize(resource.operations.describe, of: caller)
        let view = configView
        switch resource {
        case .configs(.topic(let name)):
            try ControllerState.checkName(name)
            try view.image.checkExists(.topic(name))
            return view.topic(name)
        case .configs(.group(let name)):
            let settings = try await shareSettings(of: name, for: caller)
            let explicit = view.explicitDefaults(ofGroup: name)
            return view.group(name)
                + ShareGroupConfig.allCases.map {
                    $0.entry(for: settings, isSet: explicit.contains($0))
                }
        case .configs(.clusterDefault):
            return view.cluster
        case .configs(.broker(let id)):
            try checkIsLocal(id)
            return view.broker
        case .loggers(let id):
            try checkIsLocal(id)
            return view.loggers
        }
    }

    private func checkIsLocal(_ id: NodeID) throws(Failure) {
        guard id != configuration.nodeID else { return }
        throw Failure(
            .invalidRequest,
            "this is node \(configuration.nodeID); send the request to node \(id)")
    }

    // MARK: Altering

    private func alter(
        _ resource: KafkaConfigResource, _ changes: [WireConfigAlteration], validateOnly: Bool,
        for caller: Caller
    ) async throws(Failure) {
        try services.cluster.authorize(resource.operations.alter, of: caller)
        switch resource {
        case .configs(.group(let name)):
            try await alter(group: name, changes, validateOnly: validateOnly, for: caller)
        case .configs(.broker(let id)):
            let others = try reloadKeyStores(of: id, for: changes, validateOnly: validateOnly)
            try await store(others, of: .broker(id), validateOnly: validateOnly, for: caller)
        case .configs(let resource):
            if case .topic(let name) = resource { try ControllerState.checkName(name) }
            try await store(changes, of: resource, validateOnly: validateOnly, for: caller)
        case .loggers(let id):
            try checkIsLocal(id)
            try await store(
                [logLevelChange(for: changes)], of: .broker(id), validateOnly: validateOnly,
                for: caller)
        }
    }

    /// Reloads the TLS files that `changes` name, and returns the other changes.
    private func reloadKeyStores(
        of id: NodeID, for changes: [WireConfigAlteration], validateOnly: Bool
    ) throws(Failure) -> [WireConfigAlteration] {
        let stores = KeyStoreConfigs(configuration)
        var listeners: Set<String> = []
        for change in changes where KeyStoreConfigs.includes(change.name) {
            guard let value = try change.scalarValue() else { continue }
            try checkIsLocal(id)
            listeners.formUnion(try stores.listenersToReload(setting: change.name, to: value))
        }
        for name in listeners.sorted() {
            try services.cluster.serverTLS[name]?.refresh(validateOnly: validateOnly)
        }
        return changes.filter { !KeyStoreConfigs.includes($0.name) }
    }

    /// Changes a group's configs in the metadata and at its share coordinator, if all changes are valid.
    private func alter(
        group: String, _ changes: [WireConfigAlteration], validateOnly: Bool, for caller: Caller
    ) async throws(Failure) {
        var settings = WireQueueSettings()
        var others: [WireConfigAlteration] = []
        var onlyDeletes = true
        let marker = Settings.all.shareExplicitDefaults.name
        let marked = configView.explicitDefaults(ofGroup: group)
        var explicit = marked
        for change in changes where change.name != marker {
            guard let config = ShareGroupConfig(rawValue: change.name) else {
                others.append(change)
                continue
            }
            // A controller cannot reach the coordinator, and must fail before it stores the other changes.
            _ = try services.broker()
            try config.set(change.scalarValue(), in: &settings)
            if change.operation == .set { onlyDeletes = false }
            explicit.remove(config)
            if change.operation == .set, config.isDefault(in: settings) { explicit.insert(config) }
        }
        if explicit != marked {
            let names = explicit.map(\.rawValue).sorted().joined(separator: ",")
            others.append(WireConfigAlteration(name: marker, names.isEmpty ? .delete : .set, names))
        }
        try await store(others, of: .group(group), validateOnly: validateOnly, for: caller)
        guard !validateOnly, settings != WireQueueSettings() else { return }
        // Deleting configs must not create a share group.
        if onlyDeletes, try await shareSettings(of: group, for: caller) == nil { return }
        try await configureShareGroup(group, settings, for: caller)
    }

    /// Translates changes of this broker's loggers into one change of its `log.level`.
    private func logLevelChange(for changes: [WireConfigAlteration]) throws(Failure)
        -> WireConfigAlteration
    {
        let (image, name) = (metadata, Settings.all.logLevels.name)
        var levels = image.settings(of: .broker(configuration.nodeID), node: configuration)
            .logLevels
        for change in changes { try levels.setLevel(change.scalarValue(), ofLogger: change.name) }
        return levels == image.settings(of: .clusterDefault, node: configuration).logLevels
            ? WireConfigAlteration(name: name, .delete)
            : WireConfigAlteration(name: name, .set, levels.description)
    }

    /// Sends changes to the active controller.
    private func store(
        _ changes: [WireConfigAlteration], of resource: ConfigResource, validateOnly: Bool,
        for caller: Caller
    ) async throws(Failure) {
        let view = configView
        var request = WireAlterConfigsRequest()
        for var change in changes {
            if let definition = ConfigDefinition.named(change.name, for: resource),
                definition.applies(to: resource)
            {
                change.name = definition.name
            } else if change.operation == .delete {
                // As in Kafka. MirrorMaker deletes every config that is at its default in the source cluster.
                continue
            }
            let value = change.operation == .delete ? nil : change.value
            if view.omitsChange(of: change.name, to: value, for: resource) { continue }
            if let value, value != view.image.configs[resource]?[change.name] {
                try configuration.checkMessageSize(ofConfig: change.name, value: value)
            }
            request.changes.append(change)
        }
        guard !request.changes.isEmpty else {
            return try metadata.checkExists(resource, controllers: [configuration.nodeID])
        }
        switch resource {
        case .topic(let name): (request.resourceType, request.resourceName) = (.topic, name)
        case .group(let name): (request.resourceType, request.resourceName) = (.group, name)
        case .broker(let id):
            (request.resourceType, request.resourceName) = (.broker, id.description)
        case .clusterDefault: request.resourceType = .cluster
        }
        // Kafka accepts a min.insync.replicas above the ISR size, and its protocol has no force flag. The change loses
        // no records and can be undone.
        request.force = true
        request.validateOnly = validateOnly
        let _: WireAlterConfigsResponse = try await sendToController(
            "Admin/AlterConfigs", request, for: caller)
    }

    /// Returns the changes that leave a resource with exactly these configs.
    ///
    /// A topic keeps the configs that Kafka lacks: they are described as read-only, so tools do not send them back.
    private func replacement(
        of named: KafkaConfigResource, by configs: [Kafka.AlterConfigs.Request.Resource.Config]
    ) throws(Failure) -> [WireConfigAlteration] {
        guard case .configs(let resource) = named else {
            throw Failure(.invalidRequest, "use IncrementalAlterConfigs to change loggers")
        }
        let changes = configs.compactMap { config in
            config.value.map { WireConfigAlteration(name: config.name, .set, $0) }
        }
        var others = Set((metadata.configs[resource] ?? [:]).keys)
        if case .topic = resource { others.subtract(KafkaConfigView.millraceOnlyTopicConfigs) }
        if case .group = resource { others.formUnion(ShareGroupConfig.allCases.map(\.rawValue)) }
        others.subtract(
            changes.map { ConfigDefinition.named($0.name, for: resource)?.name ?? $0.name })
        return changes + others.sorted().map { WireConfigAlteration(name: $0, .delete) }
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
        _ config: Kafka.IncrementalAlterConfigs.Request.Resource.Config
    ) throws(Failure) {
        guard let operation = Operation(rawValue: Int(config.configOperation)),
            operation == .delete || config.value != nil
        else {
            throw Failure(
                .invalidRequest,
                "operation \(config.configOperation) on \(config.name) is unknown or has no value")
        }
        self.init(name: config.name, operation, config.value ?? "")
    }

    /// Returns the new value of a config that is not a list; `nil` to delete it.
    fileprivate func scalarValue() throws(Failure) -> String? {
        guard operation == .set || operation == .delete else {
            throw Failure(.invalidRequest, "\(name) is not a list; set it or delete it")
        }
        return operation == .set ? value : nil
    }
}
