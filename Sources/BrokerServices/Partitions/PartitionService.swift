import Access
package import Configuration
package import Essentials
import HashTreeCollections
import Metadata
package import NodeCore
package import Replicas

/// What this broker does for clients with partitions: the rule "here, or at the leader, or say who leads".
package final class PartitionService: Sendable {
    package let local: NodeID
    package let metadata: BrokerMetadata
    package let replicas: ReplicaManager
    private let authorizer: Authorizer
    /// What this broker knows of its own place, at any time.
    package let standing: @Sendable () -> BrokerStanding
    /// Confirms that records may be written in a transaction; without it none are.
    let transactions: TransactionService?
    private let peers: any LeaderPeers
    /// `fetch.max.bytes` of this broker's file: the most that one answer holds, whatever is asked for.
    private let maxFetchBytes: Int
    /// `replica.selector` of the same file.
    let replicaSelector: ReplicaSelectorPolicy

    private static let defaultFetchBytes = 1 << 20

    package init(
        local: NodeID, metadata: BrokerMetadata, replicas: ReplicaManager,
        peers: any LeaderPeers, maxFetchBytes: Int,
        replicaSelector: ReplicaSelectorPolicy = .rackAware, authorizer: Authorizer = Authorizer(),
        transactions: TransactionService? = nil,
        standing: @escaping @Sendable () -> BrokerStanding = { BrokerStanding() }
    ) {
        self.local = local
        self.metadata = metadata
        self.replicas = replicas
        self.peers = peers
        self.transactions = transactions
        self.authorizer = authorizer
        self.maxFetchBytes = maxFetchBytes
        self.replicaSelector = replicaSelector
        self.standing = standing
    }

    /// Serves the request here, or passes it on to the partition's leader if the call allows that; else the
    /// caller hears who leads.
    ///
    /// On the caller's event loop.
    package func perform<Request: PartitionRequest>(
        _ request: Request, _ call: ServiceCall<Request.Answer>
    ) {
        // What nobody waits for any more is not begun: a write would come as a surprise.
        guard !call.isOver else { return }
        let image = metadata.current
        do throws(Failure) {
            try authorize(request, of: call.caller)
            if Request.changesRecords {
                try InternalTopics.protect(request.partition.topic, from: "be written to")
            }
            switch try route(request, in: image) {
            case .here(let replica):
                request.serve(on: replica, in: self, call)
            case .elsewhere(let leader):
                guard call.mayBePassedOn, let registration = image.brokers[leader] else {
                    throw Self.notLeader(request.partition, leader: leader, image: image)
                }
                request.pass(to: registration, by: peers, call)
            }
        } catch {
            call.fail(error)
        }
    }

    /// Refuses what the access rules do not allow, before the caller learns whether there is such a topic.
    func authorize<Request: PartitionRequest>(_ request: Request, of caller: Caller) throws(Failure)
    {
        if let id = request.transactionalID {
            try authorizer.require(.write, .transactionalID(id), of: caller)
        }
        try authorize(Request.self, on: request.partition.topic, of: caller)
    }

    /// Checks the permission that requests of this type need on a topic.
    package func authorize<Request: PartitionRequest>(
        _ type: Request.Type, on topic: String, of caller: Caller
    ) throws(Failure) {
        try authorizer.require(Request.operation, .topic(topic), of: caller)
    }

    /// Changes whenever `authorize` may decide differently than before.
    package var accessVersion: Int { authorizer.version }

    /// Performs requests to any number of partitions as one call.
    ///
    /// Each is served where its partition is led, and the call gets all their answers at once, in the order of
    /// the requests.
    ///
    /// - Parameter batchSize: so many start at once. A call that is made later may overtake the others.
    package func performAll<Request: PartitionRequest>(
        _ requests: [Request], batchSize: Int = ServiceCall<Void>.partsPerBatch,
        _ call: ServiceCall<[Result<Request.Answer, Failure>]>
    ) {
        call.performParts(count: requests.count, batchSize: batchSize) { index, part in
            self.perform(requests[index], part)
        }
    }

    /// The replica here that serves the request, for somebody who makes it again and again.
    ///
    /// - Throws: who leads, if that is another broker.
    package func replica(for request: some PartitionRequest, of caller: Caller) throws(Failure) -> Replica {
        try authorize(request, of: caller)
        let image = metadata.current
        switch try route(request, in: image) {
        case .here(let replica): return replica
        case .elsewhere(let leader):
            throw Self.notLeader(request.partition, leader: leader, image: image)
        }
    }

    /// Has a certain replica serve somebody who leaves it to this broker where to read.
    package func fetch(
        _ request: FetchRecordsRequest, from replica: NodeID, _ call: ServiceCall<FetchOutcome>
    ) {
        var request = request
        request.fromReplica = true
        guard replica != local, let broker = metadata.current.brokers[replica] else {
            return perform(request, call)
        }
        do throws(Failure) {
            try authorize(request, of: call.caller)
            request.pass(to: broker, by: peers, call)
        } catch {
            call.fail(error)
        }
    }

    /// How many bytes the answer to a fetch may hold.
    ///
    /// - Parameter wanted: what the reader asks for; `nil` if it leaves that to the broker.
    package func fetchBytes(wanted: Int?) -> Int {
        min(
            wanted ?? Self.defaultFetchBytes,
            metadata.current.value(of: Settings.all.fetchMaxBytes, for: .broker(local))
                ?? maxFetchBytes)
    }

    // MARK: Who leads

    private enum Route {
        case here(Replica)
        case elsewhere(NodeID)
    }

    /// Where a request belongs, by the metadata that this broker has.
    ///
    /// - Throws: when topic or partition are unknown, or the partition has no leader.
    private func route<Request: PartitionRequest>(
        _ request: Request, in image: MetadataImage
    ) throws(Failure) -> Route {
        let name = request.partition
        guard let topic = image.topic(named: name.topic) else {
            throw Self.unknownTopic(name.topic)
        }
        guard let state = topic.partitions[checked: name.partition] else {
            throw Failure(
                .unknownTopicOrPartition,
                "topic '\(name.topic)' has partitions 0 to \(topic.partitions.count - 1), not"
                    + " \(name.partition)")
        }
        guard let leader = state.leader else {
            throw Failure(
                .leaderNotAvailable,
                "partition \(name) has no leader while its in-sync replicas "
                    + "\(state.isr) are down; try again when one is back")
        }
        if leader != local, !request.isForFollowers || !state.replicas.contains(local) {
            return .elsewhere(leader)
        }
        guard let replica = replicas.replica(topic: name.topic, partition: name.partition) else {
            throw Failure(
                .leaderNotAvailable,
                "broker \(local) is about to serve \(name); try again in a moment")
        }
        // The controller's word may be here before the metadata that name the new leader.
        if Request.isRefusedWhenFenced, standing().isFenced {
            throw Failure(
                .notLeaderOrFollower,
                "broker \(local) is fenced and serves \(name) no more; refresh the metadata"
                    + " and go to its leader")
        }
        return .here(replica)
    }

    package static func unknownTopic(_ name: String) -> Failure {
        Failure(
            .unknownTopicOrPartition,
            "there is no topic '\(name)'; create it with: millrace topic create \(name)")
    }

    /// The refusal for a caller that must find the leader itself.
    private static func notLeader(
        _ partition: PartitionName, leader: NodeID, image: MetadataImage
    ) -> Failure {
        let address = image.brokers[leader].map { " at \($0.host):\($0.port)" } ?? ""
        return Failure(
            .notLeaderOrFollower,
            "broker \(leader)\(address) leads \(partition); refresh the metadata and go there",
            currentLeader: image.leader(of: partition))
    }
}

extension MetadataImage {
    fileprivate func leader(of name: PartitionName) -> CurrentLeader? {
        guard let found = topic(named: name.topic),
            let state = found.partitions[checked: name.partition],
            let leader = state.leader, let broker = brokers[leader]
        else { return nil }
        return CurrentLeader(
            id: leader, epoch: state.leaderEpoch, host: broker.host, port: broker.port,
            topic: found.id)
    }
}

extension RandomAccessCollection where Index == Int {
    /// The element at an index that came from outside; `nil` when there is none.
    package subscript(checked index: Int32) -> Element? {
        index >= 0 && Int(index) < count ? self[Int(index)] : nil
    }
}
