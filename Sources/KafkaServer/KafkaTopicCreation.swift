import AdminProtos
import BrokerServices
import Configuration
import Controller
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore

/// Handles `CreateTopics` and automatic topic creation.
struct KafkaTopicCreation: Sendable {
    let admin: KafkaAdmin

    /// The maximum number of topics that one request creates automatically.
    private static let maxAutoCreations = 100
    /// The maximum number of topics whose configs a validation returns, because no quota limits validations.
    private static let maxValidatedTopicsWithConfigs = 1_000

    func createTopics(
        _ request: Kafka.CreateTopics.Request, _ context: KafkaContext
    ) async -> Kafka.CreateTopics.Response {
        var response = Kafka.CreateTopics.Response()
        if let limitError = Failure(partitionsInRequest: partitionCount(of: request)) {
            response.topics = request.topics.map { topic in
                var entry = Kafka.CreateTopics.Response.Topic(name: topic.name, configs: [])
                (entry.error, entry.errorMessage) = limitError.kafkaError
                return entry
            }
            return response
        }
        let quota = KafkaMutationQuota(
            Kafka.CreateTopics.self, context, quotaManager: admin.services.cluster.quotaManager)
        let repeated = request.topics.repeatedKeys { $0.name }
        let topics = request.topics.withoutRepetition(by: { $0.name })
        // Stop if the client has disconnected; it will retry.
        for topic in topics where !Task.isCancelled {
            response.topics.append(
                await create(
                    topic, isRepeated: repeated.contains(topic.name),
                    validateOnly: request.validateOnly, within: quota, for: context.caller))
        }
        if !request.validateOnly {
            await admin.propagation.waitForAllBrokers()
            response.throttleMilliseconds = quota.throttleMilliseconds
        }
        guard context.version >= 5 else { return response }
        for index in response.topics.indices where response.topics[index].error == nil {
            if request.validateOnly, index >= Self.maxValidatedTopicsWithConfigs {
                response.topics[index].configError = .policyViolation
                continue
            }
            await addConfigs(
                to: &response.topics[index], proposed: request.validateOnly ? topics[index] : nil,
                for: context.caller)
        }
        return response
    }

    private func partitionCount(of request: Kafka.CreateTopics.Request) -> Int {
        let defaultCount = admin.metadata.settings(of: .clusterDefault, node: admin.configuration)
            .defaultPartitions
        return request.topics.reduce(0) { sum, topic in
            guard topic.assignments.isEmpty else { return sum + topic.assignments.count }
            return sum
                + (topic.partitionCount == -1 ? defaultCount : max(0, Int(topic.partitionCount)))
        }
    }

    private func create(
        _ topic: Kafka.CreateTopics.Request.Topic, isRepeated: Bool, validateOnly: Bool,
        within quota: KafkaMutationQuota, for caller: Caller
    ) async -> Kafka.CreateTopics.Response.Topic {
        var entry = Kafka.CreateTopics.Response.Topic(name: topic.name, configs: [])
        do {
            if isRepeated { throw Failure.repeatedResource }
            guard topic.name != KafkaAdmin.metadataTopic else {
                throw Failure(
                    .invalidRequest, "this name is reserved for the metadata log; choose another")
            }
            try admin.services.cluster.authorize(.createTopic(topic.name), of: caller)
            if !validateOnly { try quota.check() }
            let created = try await admin.services.cluster.createTopic(
                try NewTopic(topic, admin.configView), validateOnly: validateOnly, for: caller)
            entry.topicID = TopicID(created.topicID) ?? .zero
            entry.partitionCount = created.partitions
            entry.replicationFactor = Int16(clamping: created.replicationFactor)
        } catch {
            (entry.error, entry.errorMessage) = Failure(error).kafkaError
        }
        return entry
    }

    /// Adds a new topic's configs to its result, or the error that prevented reading them.
    ///
    /// - Parameter proposed: the request, if it was only validated.
    private func addConfigs(
        to topic: inout Kafka.CreateTopics.Response.Topic,
        proposed: Kafka.CreateTopics.Request.Topic?, for caller: Caller
    )
        async
    {
        do throws(Failure) {
            let configs: [KafkaConfig]
            if let proposed {
                try admin.services.cluster.authorize(
                    .describeConfigs(topic: topic.name), of: caller)
                let view = admin.configView
                configs = view.topic(
                    topic.name,
                    proposed: (try NewTopic(proposed, view).configs, Int(topic.replicationFactor)))
            } else {
                configs = try await admin.configs(of: .configs(.topic(topic.name)), for: caller)
            }
            topic.configs = configs.map { config in
                let wire = config.wire(synonyms: false, documentation: false)
                return Kafka.CreateTopics.Response.Topic.Config(
                    name: wire.name, value: wire.value, readOnly: wire.readOnly,
                    configSource: wire.configSource)
            }
        } catch {
            topic.configError = error.kafkaCode
        }
    }

    /// Creates the missing topics with the cluster's defaults, and returns the failures by topic name.
    ///
    /// Internal topics are skipped: brokers create them on demand, with their own settings.
    func autoCreate(_ names: [String], for caller: Caller) async -> [String: Failure] {
        var failures: [String: Failure] = [:]
        let image = admin.metadata
        let missing = names.filter { image.topic(named: $0) == nil && !InternalTopics.contains($0) }
            .prefix(Self.maxAutoCreations)
        for name in missing {
            do {
                try await admin.services.cluster.createTopicAutomatically(name, for: caller)
            } catch {
                let failure = Failure(error)
                // Another client may have created it concurrently.
                if failure.code != .topicAlreadyExists { failures[name] = failure }
                // Without a controller the others would fail too, each after several seconds.
                if failure.isRetriable { break }
            }
        }
        if failures.count < missing.count { await admin.propagation.waitForAllBrokers() }
        return failures
    }
}

extension Failure {
    /// The error for a topic or config resource that one request changes twice; neither entry takes effect.
    static var repeatedResource: Failure {
        Failure(.invalidRequest, "the request has a duplicate of this resource; list each one once")
    }

    /// The error for a whole request that would create too many partitions, as in Kafka; `nil` within the limit.
    init?(partitionsInRequest count: Int) {
        guard count > Settings.maxPartitions else { return nil }
        self.init(
            .policyViolation,
            "one request creates at most \(Settings.maxPartitions) partitions, not \(count); send several"
        )
    }
}

extension NewTopic {
    /// - Throws: for invalid counts, including 0, which means the default in `NewTopic` (Kafka uses -1).
    fileprivate init(_ topic: Kafka.CreateTopics.Request.Topic, _ view: KafkaConfigView)
        throws(Failure)
    {
        self.init(name: topic.name)
        for config in topic.configs
        where !view.omitsChange(of: config.name, to: config.value, for: .topic(topic.name)) {
            try view.node.checkMessageSize(ofConfig: config.name, value: config.value ?? "")
            configs[config.name] = config.value
        }
        if topic.assignments.isEmpty {
            guard topic.partitionCount == -1 || topic.partitionCount > 0 else {
                throw Failure(
                    .invalidPartitions,
                    "a topic needs at least 1 partition, not \(topic.partitionCount)")
            }
            guard topic.replicationFactor == -1 || topic.replicationFactor > 0 else {
                throw Failure(
                    .invalidReplicationFactor,
                    "the replication factor must be at least 1, not \(topic.replicationFactor)")
            }
            partitions = max(0, Int(topic.partitionCount))
            replicationFactor = max(0, Int(topic.replicationFactor))
            return
        }
        guard topic.partitionCount == -1, topic.replicationFactor == -1 else {
            throw Failure(
                .invalidRequest,
                "with an assignment, set the partition count and the replication factor to -1")
        }
        let sorted = topic.assignments.sorted { $0.partition < $1.partition }
        guard sorted.enumerated().allSatisfy({ Int($0.element.partition) == $0.offset }) else {
            throw Failure(
                .invalidReplicaAssignment,
                "the assignment must list each partition once, starting at 0")
        }
        assignments = sorted.map { $0.brokerIDs.map { NodeID($0) } }
    }
}
