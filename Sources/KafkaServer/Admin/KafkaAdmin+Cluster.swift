import Access
import AdminProtos
import BrokerServices
import Configuration
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore

/// `DescribeCluster`, `DescribeQuorum`, `UpdateFeatures` and `UnregisterBroker`.
extension KafkaAdmin {
    /// The topic name under which Kafka's protocol describes the metadata log.
    static let metadataTopic = "__cluster_metadata"

    func describeCluster(
        _ request: Kafka.DescribeCluster.Request, _ context: KafkaContext
    ) async -> Kafka.DescribeCluster.Response {
        let caller = context.caller
        var response = Kafka.DescribeCluster.Response()
        do throws(Failure) {
            switch (services.node, EndpointType(rawValue: request.endpointType)) {
            case (.broker(let broker), .broker?):
                response.controllerID = broker.metadata.advertisedController?.rawValue ?? -1
                response.brokers = brokers(
                    includingFenced: request.includeFencedBrokers, for: caller)
            case (.controller(let quorum), .controller?):
                try services.cluster.authorize(.describeCluster, of: caller)
                response = describe(await quorum(), for: caller)
            case (.broker, _):
                throw Failure(
                    .mismatchedEndpointType,
                    "this is a broker; connect with --bootstrap-server (bootstrap.servers)")
            case (.controller, _):
                throw Failure(
                    context.version == 0 ? .invalidRequest : .mismatchedEndpointType,
                    "this is a controller; connect with --bootstrap-controller (bootstrap.controllers)"
                )
            }
            response.clusterID = services.clusterID
            if request.includeClusterAuthorizedOperations {
                response.clusterAuthorizedOperations = services.cluster.visibility(for: caller)
                    .operations(on: .cluster)
            }
        } catch {
            (response.error, response.errorMessage) = error.kafkaError
        }
        response.endpointType = request.endpointType
        return response
    }

    func describeQuorum(
        _ request: Kafka.DescribeQuorum.Request, _ context: KafkaContext
    ) async -> Kafka.DescribeQuorum.Response {
        do throws(Failure) {
            return Kafka.DescribeQuorum.Response(
                to: request,
                try await sendToController(
                    "Quorum/DescribeQuorum", WireDescribeQuorumRequest(), for: context.caller),
                topic: Self.metadataTopic)
        } catch {
            let (code, message) = error.kafkaError
            return Kafka.DescribeQuorum.Response(error: code, errorMessage: message)
        }
    }

    func updateFeatures(
        _ request: Kafka.UpdateFeatures.Request, _ context: KafkaContext
    ) async -> Kafka.UpdateFeatures.Response {
        var response = Kafka.UpdateFeatures.Response()
        do throws(Failure) {
            try await update(request, for: context.caller)
            response.results = request.featureUpdates.map { .init(feature: $0.feature) }
        } catch {
            (response.error, response.errorMessage) = error.kafkaError
        }
        return response
    }

    func unregisterBroker(
        _ request: Kafka.UnregisterBroker.Request, _ context: KafkaContext
    ) async -> Kafka.UnregisterBroker.Response {
        var response = Kafka.UnregisterBroker.Response()
        do throws(Failure) {
            var wire = WireUnregisterBrokerRequest()
            wire.id = request.brokerID
            let _: WireUnregisterBrokerResponse = try await sendToController(
                "Admin/UnregisterBroker", wire, for: context.caller)
            await propagation.waitForAllBrokers()
        } catch {
            (response.error, response.errorMessage) = error.kafkaError
        }
        return response
    }

    /// Raises the requested feature levels atomically.
    private func update(_ request: Kafka.UpdateFeatures.Request, for caller: Caller)
        async throws(Failure)
    {
        var wire = WireUpdateFeaturesRequest()
        try services.cluster.authorize(wire.adminOperation, of: caller)
        wire.validateOnly = request.validateOnly
        for update in request.featureUpdates {
            if let fixed = KafkaApiVersions.fixedFeatures.first(where: { $0.name == update.feature }
            ) {
                guard update.maxVersionLevel == fixed.level else {
                    throw Failure(
                        .invalidUpdateVersion,
                        "\(fixed.name) is fixed at level \(fixed.level) in this release; only "
                            + "\(MetadataFeatures.publicName) can be upgraded")
                }
                continue
            }
            var level = WireFeatureUpdate()
            // An active controller of release 0.9.0 knows only the stored name.
            level.name = MetadataFeatures.storedName(of: update.feature)
            level.level = Int32(update.maxVersionLevel)
            wire.updates.append(level)
        }
        guard !wire.updates.isEmpty else { return }
        let _: WireUpdateFeaturesResponse = try await sendToController(
            "Admin/UpdateFeatures", wire, for: caller)
        await propagation.waitForAllBrokers()
    }

    private func brokers(includingFenced: Bool, for caller: Caller) -> [Kafka.DescribeCluster
        .Response.Broker]
    {
        let brokers = metadata.brokers.values.filter { includingFenced || !$0.fenced }
        return brokers.sorted { $0.id < $1.id }.map { $0.advertised(to: caller) }.map {
            .init(
                brokerID: $0.id.rawValue, host: $0.host, port: Int32(clamping: $0.port),
                rack: $0.rack, isFenced: $0.fenced)
        }
    }

    /// Lists the controllers at the addresses that the caller can use (KIP-919).
    private func describe(_ quorum: ControllerEndpoints, for caller: Caller)
        -> Kafka.DescribeCluster.Response
    {
        var quorum = quorum
        if caller.listener != configuration.nodeListenerName,
            let own = configuration.advertisedListeners.first(where: { $0.name == caller.listener })
        {
            // The other controllers' addresses on this listener are unknown, so this one forwards all requests.
            quorum = ControllerEndpoints(
                leader: configuration.nodeID, addresses: [configuration.nodeID: own.endpoint])
        }
        return .init(
            controllerID: quorum.leader?.rawValue ?? -1,
            brokers: quorum.addresses.sorted { $0.key < $1.key }.map { id, address in
                .init(
                    brokerID: id.rawValue, host: address.host, port: Int32(clamping: address.port))
            })
    }
}

/// The kind of node that a `DescribeCluster` request asks for.
private enum EndpointType: Int8 {
    case broker = 1
    case controller = 2
}

extension MetadataService {
    /// The broker that clients are given as the controller: any unfenced one, since all forward admin requests.
    var advertisedController: NodeID? {
        let unfenced = metadata.current.brokers.values.filter { !$0.fenced }.map(\.id)
        return unfenced.contains(local) ? local : unfenced.min()
    }
}

extension Kafka.DescribeQuorum.Response {
    fileprivate init(
        to request: Kafka.DescribeQuorum.Request, _ quorum: WireDescribeQuorumResponse,
        topic name: String
    ) {
        self.init(
            topics: request.topics.withoutRepetition(by: \.name).map { topic in
                Topic(
                    name: topic.name,
                    partitions: topic.partitions.withoutRepetition(by: \.partition).map {
                        partition in
                        guard topic.name == name, partition.partition == 0 else {
                            return Topic.Partition(
                                partition: partition.partition, error: .unknownTopicOrPartition,
                                errorMessage: "only the metadata log has a quorum")
                        }
                        return Topic.Partition(
                            leaderID: quorum.leaderID, leaderEpoch: quorum.leaderEpoch,
                            highWatermark: quorum.highWatermark,
                            currentVoters: quorum.voters.map { .init($0) },
                            observers: quorum.observers.map { .init($0) })
                    })
            },
            nodes: quorum.voters.map { voter in
                Node(
                    nodeID: voter.id,
                    listeners: [
                        .init(
                            name: "CONTROLLER", host: voter.host,
                            port: UInt16(clamping: voter.port))
                    ])
            })
    }
}

extension Kafka.DescribeQuorum.Response.Topic.Partition.Replica {
    fileprivate init(_ replica: WireQuorumReplica) {
        self.init(
            replicaID: replica.id, replicaDirectoryID: UniqueID(replica.directoryID) ?? .zero,
            logEndOffset: replica.hasLogEndOffset ? replica.logEndOffset : -1,
            lastFetchTimestamp: replica.hasLastFetchTimestamp ? replica.lastFetchTimestamp : -1,
            lastCaughtUpTimestamp: replica.hasLastCaughtUpTimestamp
                ? replica.lastCaughtUpTimestamp : -1)
    }
}
