import Access
import BrokerServices
import Controller
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore

/// Handles `Metadata`, including automatic topic creation.
struct KafkaMetadata: Sendable {
    private typealias Response = Kafka.Metadata.Response

    let service: MetadataService
    /// `nil` if automatic topic creation is disabled.
    let topics: KafkaTopicCreation?

    /// How long a request for all topics waits for a starting broker to be unfenced.
    private static let unfenceTimeout = Duration.seconds(3)
    private static let pollInterval = Duration.milliseconds(20)

    func metadata(
        _ request: Kafka.Metadata.Request, _ context: KafkaContext
    ) async -> Kafka.Metadata.Response {
        let (version, caller) = (context.version, context.caller)
        // Java's clients send an empty name beside an id.
        let named = request.topics?.map {
            $0.topicID == .zero ? $0 : .init(topicID: $0.topicID, name: nil)
        }
        let requested =
            version == 0 && request.topics == []
            ? nil : named?.withoutRepetition { $0.name ?? $0.topicID.description }
        let visibility = service.visibility(for: caller)
        var failures: [String: Failure] = [:]
        if let topics, request.allowAutoTopicCreation, !service.brokerStatus().isFenced {
            let names = (requested ?? []).filter { $0.topicID == .zero }.compactMap(\.name)
            failures = await topics.autoCreate(
                visibility.filter(names) { .topic($0) },
                for: caller)
        }
        // A fenced broker may only have metadata from before its restart, and consumers with a pattern subscription
        // would drop all newer topics.
        if requested == nil { await waitUntilUnfenced() }
        let image = service.metadata.current
        var response = Response(
            brokers: image.servingBrokers(for: caller).map {
                Response.Broker($0)
            }, clusterID: service.clusterID)
        response.controllerID = service.advertisedController?.rawValue ?? -1
        if let requested {
            response.topics = requested.map { describe($0, in: image, failures, for: caller) }
        } else {
            response.topics = service.visibleTopics(in: image, for: caller).map {
                Response.Topic($0, in: image)
            }
        }
        if request.includeTopicAuthorizedOperations {
            for index in response.topics.indices where response.topics[index].error == nil {
                response.topics[index].topicAuthorizedOperations = visibility.operations(
                    on: .topic(response.topics[index].name ?? ""))
            }
        }
        if request.includeClusterAuthorizedOperations {
            response.clusterAuthorizedOperations = visibility.operations(on: .cluster)
        }
        return response
    }

    private func waitUntilUnfenced() async {
        let deadline = SystemClock.now + Self.unfenceTimeout
        while service.brokerStatus().isFenced, SystemClock.now < deadline, !Task.isCancelled {
            try? await Task.sleep(for: Self.pollInterval)
        }
    }

    private func describe(
        _ requested: Kafka.Metadata.Request.Topic, in image: MetadataImage,
        _ failures: [String: Failure], for caller: Caller
    ) -> Kafka.Metadata.Response.Topic {
        do throws(Failure) {
            let reference = TopicReference(name: requested.name ?? "", id: requested.topicID)
            if let known = try service.topic(reference, in: image, for: caller) {
                return Response.Topic(known, in: image)
            }
        } catch {
            return Response.Topic(
                error: error.kafkaCode, name: requested.name, topicID: requested.topicID)
        }
        var topic = Response.Topic(name: requested.name, topicID: requested.topicID)
        if service.brokerStatus().isFenced {
            // A fenced broker's metadata may be stale, so the client gets a retriable error.
            topic.error = .leaderNotAvailable
        } else if let name = requested.name {
            topic.error =
                failures[name].map { $0.isRetriable ? .leaderNotAvailable : $0.kafkaCode }
                ?? ErrorCode(ofUnknownTopic: name)
        } else {
            topic.error = .unknownTopicID
        }
        return topic
    }
}

extension ErrorCode {
    /// The error for a topic that does not exist; clients do not retry that of an invalid name.
    init(ofUnknownTopic name: String) {
        do throws(Failure) {
            try ControllerState.checkName(name)
            self = .unknownTopicOrPartition
        } catch {
            self = error.kafkaCode
        }
    }
}

extension Kafka.Metadata.Response.Broker {
    fileprivate init(_ broker: BrokerRegistration) {
        self.init(
            nodeID: broker.id.rawValue, host: broker.host, port: Int32(clamping: broker.port),
            rack: broker.rack)
    }
}

extension Kafka.Metadata.Response.Topic {
    fileprivate init(_ topic: TopicImage, in image: MetadataImage) {
        self.init(
            name: topic.name, topicID: topic.id, isInternal: InternalTopics.contains(topic.name),
            partitions: topic.partitions.enumerated().map { number, state in
                Partition(
                    error: state.leader == nil ? .leaderNotAvailable : nil,
                    partition: Int32(number), leaderID: state.leader?.rawValue ?? -1,
                    leaderEpoch: state.leaderEpoch.rawValue,
                    replicas: state.replicas.map(\.rawValue),
                    inSyncReplicas: state.isr.map(\.rawValue),
                    offlineReplicas: image.unusableReplicas(of: state).map(\.rawValue))
            })
    }
}
