import Access
package import Essentials
import HashTreeCollections
package import Metadata
package import NodeCore

/// Where topics and brokers are.
package struct MetadataService: Sendable {
    package let clusterID: String
    /// This broker.
    package let local: NodeID
    package let metadata: BrokerMetadata
    package let authorizer: Authorizer
    /// The active controller as last heard of.
    package let controller: @Sendable () async -> NodeID?
    package let standing: @Sendable () -> BrokerStanding

    package init(clusterID: String, local: NodeID, metadata: BrokerMetadata, authorizer: Authorizer, controller: @escaping @Sendable () async -> NodeID?, standing: @escaping @Sendable () -> BrokerStanding) {
        self.clusterID = clusterID
        self.local = local
        self.metadata = metadata
        self.authorizer = authorizer
        self.controller = controller
        self.standing = standing
    }

    /// - Parameter topics: the names of the topics to describe; `nil` for all of them.
    package func describe(topics: [String]?, for caller: Caller) async -> ClusterDescription {
        let image = metadata.current
        let standing = standing()
        // A broker that is not yet in its place may know of no topic at all.
        let unconfirmed = standing.unconfirmedMilliseconds
        var description = ClusterDescription(
            clusterID: clusterID, controller: await controller(),
            unconfirmedMilliseconds: standing.isFenced ? max(1, unconfirmed) : unconfirmed,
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

    package func visibility(for caller: Caller) -> Visibility { Visibility(authorizer, for: caller) }

    /// The topics that the caller may know of, by name.
    package func visibleTopics(in image: MetadataImage, for caller: Caller) -> [TopicImage] {
        image.topics.values.filter { authorizer.allows(.describe, .topic($0.name), to: caller) }
            .sorted { $0.name < $1.name }
    }
}

extension MetadataImage {
    /// The brokers that are not fenced, by id, with the addresses at which the caller reaches them.
    package func servingBrokers(for caller: Caller) -> [BrokerRegistration] {
        brokers.values.filter { !$0.fenced }.sorted { $0.id < $1.id }.map { $0.seen(by: caller) }
    }
}

/// The cluster as one broker knows it.
package struct ClusterDescription: Sendable {
    package var clusterID: String
    package var controller: NodeID?
    /// How long no controller has confirmed this broker: see `BrokerStanding`.
    package var unconfirmedMilliseconds: Int64
    /// The brokers that serve, ordered by id.
    package var brokers: [BrokerRegistration]
    /// `nil` in place of a topic that there isn't.
    package var topics: [(name: String, topic: TopicImage?)] = []
    /// Why the caller is not told of some that it has named.
    package var denials: [String: Failure] = [:]
}
