import Access
package import Configuration
package import Essentials
import HashTreeCollections
import Metadata
package import NodeCore
package import Replicas

/// Routes partition requests: serves them locally, forwards them to the leader, or names the leader.
package final class PartitionService: Sendable {
    package let local: NodeID
    package let metadata: BrokerMetadata
    package let replicas: ReplicaManager
    private let authorizer: Authorizer
    package let brokerStatus: @Sendable () -> BrokerSessionStatus
    /// Verifies transactional writes; if `nil`, they are rejected.
    let transactions: TransactionService?
    private let peers: any LeaderPeers
    /// The statically configured `fetch.max.bytes`, which caps every fetch response.
    private let maxFetchBytes: Int
    /// The statically configured `replica.selector`.
    let replicaSelector: ReplicaSelectorPolicy

    private static let defaultFetchBytes = 1 << 20

    package init(
        local: NodeID, metadata: BrokerMetadata, replicas: ReplicaManager,
        peers: any LeaderPeers, maxFetchBytes: Int,
        replicaSelector: ReplicaSelectorPolicy = .rackAware, authorizer: Authorizer = Authorizer(),
        transactions: TransactionService? = nil,
        brokerStatus: @escaping @Sendable () -> BrokerSessionStatus = { BrokerSessionStatus() }
    ) {
        self.local = local
        self.metadata = metadata
        self.replicas = replicas
        self.peers = peers
        self.transactions = transactions
        self.authorizer = authorizer
        self.maxFetchBytes = maxFetchBytes
        self.replicaSelector = replicaSelector
        self.brokerStatus = brokerStatus
    }

    /// Serves the request, forwards it if the call allows that, or fails with the current leader.
    ///
    /// Must be called on the caller's event loop.
    package func perform<Request: PartitionRequest>(
        _ request: Request, _ call: ServiceCall<Request.Response>
    ) {
        // Skip a cancelled request: the client no longer expects the write to happen.
        guard !call.isFinished else { return }
        let image = metadata.current
        do throws(Failure) {
            try authorize(request, of: call.caller)
            if Request.changesRecords {
                try InternalTopics.rejectIfInternal(
                    request.partition.topic, action: "be written to")
            }
            switch try route(request, in: image) {
            case .local(let replica):
                request.serve(on: replica, in: self, call)
            case .remote(let leader):
                guard call.mayBeForwarded, let registration = image.brokers[leader] else {
                    throw Self.notLeader(request.partition, leader: leader, image: image)
                }
                request.forward(to: registration, by: peers, call)
            }
        } catch {
            call.fail(error)
        }
    }

    /// X6: checks the ACLs for both protocols, before the caller can learn whether the topic exists.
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

    /// Performs requests to any number of partitions as one call, and responds with their results in order.
    ///
    /// - Parameter batchSize: how many requests start at once. A later call may overtake the rest.
    package func performAll<Request: PartitionRequest>(
        _ requests: [Request], batchSize: Int = ServiceCall<Void>.partsPerBatch,
        _ call: ServiceCall<[Result<Request.Response, Failure>]>
    ) {
        call.performParts(count: requests.count, batchSize: batchSize) { index, part in
            self.perform(requests[index], part)
        }
    }

    /// Returns the local replica that serves a repeated request; throws with the current leader if there is none.
    package func replica(for request: some PartitionRequest, of caller: Caller) throws(Failure)
        -> Replica
    {
        try authorize(request, of: caller)
        let image = metadata.current
        switch try route(request, in: image) {
        case .local(let replica): return replica
        case .remote(let leader):
            throw Self.notLeader(request.partition, leader: leader, image: image)
        }
    }

    /// Fetches from a specific replica, for a client that lets this broker choose where to read.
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
            request.forward(to: broker, by: peers, call)
        } catch {
            call.fail(error)
        }
    }

    /// The size limit of a fetch response; `requested` is the consumer's limit, if it has one.
    package func maxResponseBytes(requested: Int?) -> Int {
        min(
            requested ?? Self.defaultFetchBytes,
            metadata.current.value(of: Settings.all.fetchMaxBytes, for: .broker(local))
                ?? maxFetchBytes)
    }

    // MARK: Routing

    private enum Route {
        case local(Replica)
        case remote(NodeID)
    }

    /// Routes a request by this broker's metadata; throws if the partition is unknown or has no leader.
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
                    + "\(state.isr) are down; retry when one is online")
        }
        if leader != local, !request.allowsFollower || !state.replicas.contains(local) {
            return .remote(leader)
        }
        guard let replica = replicas.replica(topic: name.topic, partition: name.partition) else {
            throw Failure(
                .leaderNotAvailable,
                "broker \(local) is still opening its replica of \(name); retry shortly")
        }
        // C3: a fenced broker leads nothing. It may learn that before the metadata names the new leader.
        if Request.isRejectedWhenFenced, brokerStatus().isFenced {
            throw Failure(
                .notLeaderOrFollower,
                "broker \(local) is fenced and no longer serves \(name); refresh the metadata"
                    + " and retry at the leader")
        }
        return .local(replica)
    }

    package static func unknownTopic(_ name: String) -> Failure {
        Failure(
            .unknownTopicOrPartition,
            "there is no topic '\(name)'; create it with: millrace topic create \(name)")
    }

    /// The error for a caller that locates leaders itself.
    private static func notLeader(
        _ partition: PartitionName, leader: NodeID, image: MetadataImage
    ) -> Failure {
        let address = image.brokers[leader].map { " at \($0.host):\($0.port)" } ?? ""
        return Failure(
            .notLeaderOrFollower,
            "broker \(leader)\(address) leads \(partition); refresh the metadata and retry there",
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
    /// The element at an untrusted index, or `nil` if it is out of range.
    package subscript(checked index: Int32) -> Element? {
        index >= 0 && Int(index) < count ? self[Int(index)] : nil
    }
}
