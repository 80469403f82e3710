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
struct KafkaTopics: Sendable {
    let metadata: BrokerMetadata
    let admin: KafkaAdmin

    /// The maximum number of topics that one request creates automatically.
    private static let mostAtOnce = 100

    func createTopics(
        _ request: Kafka.CreateTopics.Request, _ context: KafkaContext
    ) async -> Kafka.CreateTopics.Response {
        var response = Kafka.CreateTopics.Response()
        if let refusal = Failure(partitionsInRequest: partitionCount(of: request)) {
            response.topics = request.topics.map { topic in
                var answer = Kafka.CreateTopics.Response.Topic(name: topic.name, configs: [])
                (answer.error, answer.errorMessage) = refusal.kafkaAnswer
                return answer
            }
            return response
        }
        // Stop if the client has disconnected; it will retry.
        for topic in request.topics where !Task.isCancelled {
            response.topics.append(
                await create(topic, validateOnly: request.validateOnly, for: context.caller))
        }
        guard !request.validateOnly else { return response }
        await admin.spread.untilAllKnow()
        guard context.version >= 5 else { return response }
        for index in response.topics.indices where response.topics[index].error == nil {
            await addConfigs(to: &response.topics[index], for: context.caller)
        }
        return response
    }

    private func partitionCount(of request: Kafka.CreateTopics.Request) -> Int {
        let defaultCount = metadata.current.settings(of: .clusterDefault, node: admin.configuration)
            .defaultPartitions
        return request.topics.reduce(0) { sum, topic in
            guard topic.assignments.isEmpty else { return sum + topic.assignments.count }
            return sum
                + (topic.partitionCount == -1 ? defaultCount : max(0, Int(topic.partitionCount)))
        }
    }

    private func create(
        _ topic: Kafka.CreateTopics.Request.Topic, validateOnly: Bool, for caller: Caller
    ) async -> Kafka.CreateTopics.Response.Topic {
        var answer = Kafka.CreateTopics.Response.Topic(name: topic.name, configs: [])
        do {
            let made = try await admin.services.cluster.createTopic(
                try NewTopic(topic), validateOnly: validateOnly, for: caller)
            answer.topicID = TopicID(made.topicID) ?? .zero
            answer.partitionCount = made.partitions
            answer.replicationFactor = Int16(clamping: made.replicationFactor)
        } catch {
            (answer.error, answer.errorMessage) = Failure(error).kafkaAnswer
        }
        return answer
    }

    /// Adds a new topic's configs to its result, or the error that prevented reading them.
    private func addConfigs(to topic: inout Kafka.CreateTopics.Response.Topic, for caller: Caller)
        async
    {
        do throws(Failure) {
            topic.configs = try await admin.configs(ofTopic: topic.name, for: caller).map {
                config in
                let wire = config.wire(synonyms: false, documentation: false)
                return Kafka.CreateTopics.Response.Topic.Config(
                    name: wire.name, value: wire.value, configSource: wire.configSource)
            }
        } catch {
            topic.configError = error.kafkaCode
        }
    }

    /// Creates the missing topics with the cluster's defaults, and returns the failures by topic name.
    ///
    /// Internal topics are skipped: brokers create them on demand, with their own settings.
    func make(_ names: [String], for caller: Caller) async -> [String: Failure] {
        var refusals: [String: Failure] = [:]
        let image = metadata.current
        let missing = names.filter { image.topic(named: $0) == nil && !InternalTopics.contains($0) }
            .prefix(Self.mostAtOnce)
        for name in missing {
            do {
                try await admin.services.cluster.createTopicAutomatically(name, for: caller)
            } catch {
                let failure = Failure(error)
                // Another client may have created it concurrently.
                if failure.code != .topicAlreadyExists { refusals[name] = failure }
                // Without a controller the others would fail too, each after several seconds.
                if failure.isRetriable { break }
            }
        }
        if refusals.count < missing.count { await admin.spread.untilAllKnow() }
        return refusals
    }
}

extension Failure {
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
    fileprivate init(_ topic: Kafka.CreateTopics.Request.Topic) throws(Failure) {
        self.init(name: topic.name)
        for config in topic.configs where !KafkaConfig.isNeedless(config.name, config.value) {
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
        let sorted = topic.assignments.sorted { $0.partition < $1.partition }
        guard sorted.enumerated().allSatisfy({ Int($0.element.partition) == $0.offset }) else {
            throw Failure(
                .invalidRequest, "the assignment must list each partition once, starting at 0")
        }
        assignments = sorted.map { $0.brokerIDs.map { NodeID($0) } }
    }
}
