import Access
import Essentials
import HashTreeCollections
import Metadata

/// Where topics and brokers are.
struct MetadataService: Sendable {
    let clusterID: String
    /// This broker.
    let local: NodeID
    let metadata: BrokerMetadata
    let authorizer: Authorizer
    /// The active controller as last heard of.
    let controller: @Sendable () async -> NodeID?
    let standing: @Sendable () -> BrokerStanding

    /// - Parameter topics: the names of the topics to describe; `nil` for all of them.
    func describe(topics: [String]?, for caller: Caller) async -> ClusterDescription {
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
    func topic(
        _ reference: TopicReference, in image: MetadataImage, for caller: Caller
    ) throws(Failure) -> TopicImage? {
        try authorizer.topic(reference, in: image, for: .describe, of: caller)
    }

    func visibility(for caller: Caller) -> Visibility { Visibility(authorizer, for: caller) }

    /// The topics that the caller may know of, by name.
    func visibleTopics(in image: MetadataImage, for caller: Caller) -> [TopicImage] {
        image.topics.values.filter { authorizer.allows(.describe, .topic($0.name), to: caller) }
            .sorted { $0.name < $1.name }
    }
}

extension MetadataImage {
    /// The brokers that are not fenced, by id, with the addresses at which the caller reaches them.
    func servingBrokers(for caller: Caller) -> [BrokerRegistration] {
        brokers.values.filter { !$0.fenced }.sorted { $0.id < $1.id }.map { $0.seen(by: caller) }
    }
}

/// The cluster as one broker knows it.
struct ClusterDescription: Sendable {
    var clusterID: String
    var controller: NodeID?
    /// How long no controller has confirmed this broker: see `BrokerStanding`.
    var unconfirmedMilliseconds: Int64
    /// The brokers that serve, ordered by id.
    var brokers: [BrokerRegistration]
    /// `nil` in place of a topic that there isn't.
    var topics: [(name: String, topic: TopicImage?)] = []
    /// Why the caller is not told of some that it has named.
    var denials: [String: Failure] = [:]
}
