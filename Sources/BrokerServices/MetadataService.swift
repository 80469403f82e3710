import Access
package import Essentials
import HashTreeCollections
package import Metadata
package import NodeCore

/// Describes brokers, topics and partition leaders to clients.
package struct MetadataService: Sendable {
    package let clusterID: String
    package let local: NodeID
    package let metadata: BrokerMetadata
    package let authorizer: Authorizer
    /// The last known active controller.
    package let controller: @Sendable () async -> NodeID?
    package let brokerStatus: @Sendable () -> BrokerSessionStatus

    package init(
        clusterID: String, local: NodeID, metadata: BrokerMetadata, authorizer: Authorizer,
        controller: @escaping @Sendable () async -> NodeID?,
        brokerStatus: @escaping @Sendable () -> BrokerSessionStatus
    ) {
        self.clusterID = clusterID
        self.local = local
        self.metadata = metadata
        self.authorizer = authorizer
        self.controller = controller
        self.brokerStatus = brokerStatus
    }

    /// Describes the brokers and the named topics, or all topics if `topics` is `nil`.
    package func describe(topics: [String]?, for caller: Caller) async -> ClusterDescription {
        let image = metadata.current
        let brokerStatus = brokerStatus()
        // A fenced broker may not know any topic yet, so it always reports stale metadata.
        let staleness = brokerStatus.stalenessMilliseconds
        var description = ClusterDescription(
            clusterID: clusterID, controller: await controller(),
            stalenessMilliseconds: brokerStatus.isFenced ? max(1, staleness) : staleness,
            brokers: image.servingBrokers(for: caller))
        if let topics {
            for name in topics.withoutRepetition(by: { $0 }) {
                do throws(Failure) {
                    let found = try topic(TopicReference(name: name), in: image, for: caller)
                    description.topics.append((name, found))
                } catch {
                    description.denials[name] = error
                    description.topics.append((name, nil))
                }
            }
        } else {
            description.topics = visibleTopics(in: image, for: caller).map {
                (name: $0.name, topic: $0)
            }
        }
        return description
    }

    /// Looks up a topic that the caller may describe; returns `nil` if it does not exist.
    package func topic(
        _ reference: TopicReference, in image: MetadataImage, for caller: Caller
    ) throws(Failure) -> TopicImage? {
        try authorizer.topic(reference, in: image, for: .describe, of: caller)
    }

    package func visibility(for caller: Caller) -> Visibility {
        Visibility(authorizer, for: caller)
    }

    /// The topics that the caller may describe (X8), sorted by name.
    package func visibleTopics(in image: MetadataImage, for caller: Caller) -> [TopicImage] {
        image.topics.values.filter { authorizer.allows(.describe, .topic($0.name), to: caller) }
            .sorted { $0.name < $1.name }
    }
}

extension MetadataImage {
    /// The unfenced brokers, sorted by id, with the addresses advertised to the caller.
    package func servingBrokers(for caller: Caller) -> [BrokerRegistration] {
        brokers.values.filter { !$0.fenced }.sorted { $0.id < $1.id }.map {
            $0.advertised(to: caller)
        }
    }
}

/// One broker's view of the cluster.
package struct ClusterDescription: Sendable {
    package var clusterID: String
    package var controller: NodeID?
    /// The time since a controller last confirmed this broker; 0 within the session timeout.
    package var stalenessMilliseconds: Int64
    /// The unfenced brokers, sorted by id.
    package var brokers: [BrokerRegistration]
    /// `topic` is `nil` if it does not exist or is in `denials`.
    package var topics: [(name: String, topic: TopicImage?)] = []
    /// The authorization errors of requested topics.
    package var denials: [String: Failure] = [:]
}
