package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas

/// Something that a partition's leader is asked for.
///
/// Each is a value with its own file: what is asked, what the leader does here, and how the leader on another
/// broker is asked.
package protocol PartitionRequest: Sendable {
    associatedtype Answer: Sendable

    /// A broker that the controller has fenced refuses to serve it, though its metadata may not yet name
    /// another leader.
    static var isRefusedWhenFenced: Bool { get }

    /// What the caller has to be allowed to do with the topic.
    static var operation: AccessOperation { get }

    var partition: PartitionName { get }

    /// The transactional id that the caller has to be allowed to write with, if any.
    var transactionalID: String? { get }

    /// A replica here that follows serves it as well as the leader.
    var isForFollowers: Bool { get }

    /// Has `replica`, which leads unless the request is for followers, answer `call`; on the caller's event loop.
    func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<Answer>)

    /// Has the leader on another broker answer `call`.
    func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<Answer>)
}

extension PartitionRequest {
    package var isForFollowers: Bool { false }
    package var transactionalID: String? { nil }

    /// It changes what is in the partition, which clients may not do to internal topics.
    static var changesRecords: Bool { operation == .write || operation == .delete }
}

/// A partition as clients name it.
package struct PartitionName: Hashable, Sendable, CustomStringConvertible {
    package var topic: String
    package var partition: Int32

    package init(topic: String, partition: Int32) {
        self.topic = topic
        self.partition = partition
    }

    package var description: String { "\(topic)-\(partition)" }
}

/// Asks other brokers, as the leaders of partitions, what this one was asked.
///
/// The answer goes to the call. Nobody passes it on a second time.
package protocol LeaderPeers: TransactionPeers {
    func describeProducers(
        _ request: ProducersRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<[ProducersRequest.Producer]>)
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
