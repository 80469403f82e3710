import Access
import AdminProtos
import BrokerServices
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore

/// `DescribeCluster`, `DescribeQuorum`, `UpdateFeatures` and `UnregisterBroker`.
extension KafkaAdmin {
    /// The topic name under which Kafka's protocol describes the metadata log.
    private static let metadataTopic = "__cluster_metadata"

    func describeCluster(
        _ request: Kafka.DescribeCluster.Request, for call: KafkaCall<Kafka.DescribeCluster>
    ) {
        call.respond(describe(request, for: call.caller))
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
            await spread.waitForAllBrokers()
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
            let isUnchanged = KafkaApiVersions.fixedFeatures.contains {
                $0 == (update.feature, update.maxVersionLevel)
            }
            if isUnchanged { continue }
            var level = WireFeatureUpdate()
            level.name = update.feature
            level.level = Int32(update.maxVersionLevel)
            wire.updates.append(level)
        }
        guard !wire.updates.isEmpty else { return }
        let _: WireUpdateFeaturesResponse = try await sendToController(
            "Admin/UpdateFeatures", wire, for: caller)
        await spread.waitForAllBrokers()
    }

    private func describe(
        _ request: Kafka.DescribeCluster.Request, for caller: Caller
    ) -> Kafka.DescribeCluster.Response {
        typealias Response = Kafka.DescribeCluster.Response
        guard request.endpointType == 1 else {
            return Response(
                error: .mismatchedEndpointType,
                errorMessage: "this is a broker; controllers do not serve the Kafka protocol",
                endpointType: request.endpointType, clusterID: services.metadata.clusterID)
        }
        let brokers = metadata.brokers.values.filter { request.includeFencedBrokers || !$0.fenced }
        return Response(
            clusterID: services.metadata.clusterID,
            controllerID: services.metadata.adminBroker?.rawValue ?? -1,
            brokers: brokers.sorted { $0.id < $1.id }.map { $0.seen(by: caller) }.map {
                Response.Broker(
                    brokerID: $0.id.rawValue, host: $0.host, port: Int32(clamping: $0.port),
                    rack: $0.rack, isFenced: $0.fenced)
            },
            clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
                ? services.metadata.visibility(for: caller).operations(on: .cluster) : .min)
    }
}

extension MetadataService {
    /// The broker that clients are given as the controller: any unfenced one, since all forward admin requests.
    var adminBroker: NodeID? {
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
