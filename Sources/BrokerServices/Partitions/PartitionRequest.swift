package import Access
package import Essentials
package import Metadata
package import NodeCore
package import Replicas

/// A request that a partition's leader serves, locally or after forwarding.
package protocol PartitionRequest: Sendable {
    associatedtype Response: Sendable

    /// Whether a fenced broker rejects the request, even if its metadata does not name a new leader yet.
    static var isRejectedWhenFenced: Bool { get }

    /// The permission that the caller needs on the topic (X6).
    static var operation: AccessOperation { get }

    var partition: PartitionName { get }

    /// The transactional id on which the caller needs the write permission, if any.
    var transactionalID: String? { get }

    /// Whether a local follower may serve the request too.
    var allowsFollower: Bool { get }

    /// Serves the request on `replica`, the leader unless `allowsFollower`; on the caller's event loop.
    func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<Response>)

    func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<Response>)
}

extension PartitionRequest {
    package var allowsFollower: Bool { false }
    package var transactionalID: String? { nil }

    /// Whether the request modifies the partition, which clients may not do to internal topics.
    static var changesRecords: Bool { operation == .write || operation == .delete }
}

/// A partition identified by topic name, as clients do.
package struct PartitionName: Hashable, Sendable, CustomStringConvertible {
    package var topic: String
    package var partition: Int32

    package init(topic: String, partition: Int32) {
        self.topic = topic
        self.partition = partition
    }

    package var description: String { "\(topic)-\(partition)" }
}

/// Forwards requests to partition leaders on other brokers, which never forward them again.
package protocol LeaderPeers: TransactionPeers {
    func describeProducers(
        _ request: ProducersRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<[ProducersRequest.Producer]>)
    func abortTransaction(
        in partition: PartitionName, start: Offset, at leader: BrokerRegistration,
        _ call: ServiceCall<Void>)
    func produce(
        _ request: ProduceRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<ProduceOutcome>)
    func fetch(
        _ request: FetchRecordsRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<FetchOutcome>)
    func findOffset(
        _ request: OffsetRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<OffsetOutcome>)
    func search(
        _ request: SearchRequest, at leader: BrokerRegistration, _ call: ServiceCall<SearchOutcome>)
    func deleteRecords(
        _ request: DeleteRecordsRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<Offset>)
}
