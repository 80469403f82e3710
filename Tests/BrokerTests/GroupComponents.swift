import Configuration
import DataProtos
import Essentials
import Logging
import Metadata
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import Testing

@testable import BrokerServices
@testable import KafkaServer
@testable import NodeCore
@testable import Quorum
@testable import RPC
@testable import RPCServer
@testable import Replicas

/// The group and fetch components of one broker in a `ReplicaCluster`.
final class GroupComponents: Sendable {
    let metadata: BrokerMetadata
    let coordinators: BrokerCoordinators
    let peers: BrokerPeers
    let security: NodeSecurity
    private let partitions: PartitionService
    private let groups: GroupService
    private let transactions: TransactionService

    init(
        _ id: NodeID, of cluster: ReplicaCluster, replicas: ReplicaManager,
        eventLoop: any EventLoop, security: NodeSecurity,
        brokerStatus: @escaping @Sendable () -> BrokerSessionStatus
    ) {
        self.security = security
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        metadata = BrokerMetadata(logger: logger)
        metadata.setHighWatermarkSource { 0 }
        let environment = CoordinatorEnvironment(
            nodeID: id, node: NodeConfiguration(nodeID: id), confirmationTimeout: .seconds(5),
            brokerStatus: brokerStatus)
        coordinators = BrokerCoordinators(environment, metadata: metadata, logger: logger) {
            [weak cluster] _ in try cluster?.createOffsetsTopic()
        }
        peers = BrokerPeers(eventLoop: eventLoop, logger: logger)
        partitions = PartitionService(
            local: id, metadata: metadata, replicas: replicas, peers: peers,
            maxFetchBytes: 1 << 20, authorizer: security.authorizer, brokerStatus: brokerStatus)
        groups = GroupService(coordinators: coordinators.groups, authorizer: security.authorizer)
        transactions = TransactionService(
            coordinators: coordinators.transactions, groups: coordinators.groups,
            producerIDs: ProducerIDs { 0..<1_000 }, peers: peers, authorizer: security.authorizer)
    }

    /// Starts coordinators for the partitions that the broker leads; on the control loop.
    func follow(_ replicas: ReplicaManager) {
        coordinators.follow(
            replicas,
            markers: MarkerRoute(partitions: partitions, groups: coordinators.groups, peers: peers))
    }

    func register(in router: inout Router) {
        FetchHandler(partitions: partitions).register(in: &router)
        ListOffsetsHandler.register(partitions, in: &router)
        GroupsHandler(groups: groups, partitions: partitions, peers: peers).register(in: &router)
        router.watchRevocations(by: security)
        if security.authorizer.mode == .enforce { TestUser.identifyCallers(in: &router) }
    }

    /// The Kafka APIs that work without a controller.
    var kafkaRoutes: KafkaRoutes {
        let service = ShareGroupService(
            coordinators: coordinators.shareGroups, peers: peers, authorizer: security.authorizer)
        let shareGroups = KafkaShareGroupAdmin(
            consumers: KafkaShareGroups(service: service, groups: groups), partitions: partitions)
        return KafkaRoutes(handlers: [
            KafkaProduce(partitions: partitions), KafkaFetch.Handler(partitions: partitions),
            KafkaListOffsets(partitions: partitions),
            KafkaFindCoordinator(groups: groups, transactions: transactions),
            KafkaGroups(groups: groups, transactions: transactions, shareGroups: shareGroups),
            shareGroups, shareGroups.consumers, KafkaApiVersions(),
        ])
    }

    /// On the control loop.
    func apply(image: MetadataImage, delta: MetadataDelta) {
        metadata.image = image
        // An empty batch, after which the image is published.
        metadata.committed(
            CommittedBatch(
                baseOffset: image.nextOffset, nextOffset: image.nextOffset, epoch: image.lastEpoch,
                appendTimestamp: 0, records: []))
        security.authorizer.update(image.access)
        coordinators.apply(image: image, delta: delta)
    }
}

/// A client of the groups of a `ReplicaCluster`, connected to one broker.
final class GroupClient: Sendable {
    private let client: RPCClient

    init(of cluster: ReplicaCluster, at broker: NodeID, as user: String = "") throws {
        var credentials = CallCredentials()
        credentials.clientID = user
        client = RPCClient(
            host: "127.0.0.1", port: try cluster.port(broker),
            eventLoop: MultiThreadedEventLoopGroup.singleton.next(), credentials: credentials,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    }

    func close() { client.close() }

    func call<Response: Message>(
        _ method: String, _ request: some Message, returning: Response.Type = Response.self
    ) async throws(Failure) -> Response {
        try await client.call(MethodPath.groups + method, request, timeout: .seconds(30))
    }

    func fetch(_ request: WireFetchRequest) async throws(Failure) -> WireFetchResponse {
        try await client.call(MethodPath.fetch, request, timeout: .seconds(120))
    }

    /// Commits `offset` for partition 0 of `topic`; from outside the group, unless a member is given.
    func commit(
        _ offset: Int64, of topic: String, for group: String,
        as member: (id: String, epoch: Int32)? = nil, metadata: String = ""
    ) async throws -> WireOffsetCommitResult {
        var request = WireCommitOffsetsRequest()
        request.group = group
        request.memberID = member?.id ?? ""
        request.memberEpoch = member?.epoch ?? 0
        var commit = WireOffsetCommit()
        commit.topic = topic
        commit.offset = offset
        commit.metadata = metadata
        request.offsets = [commit]
        let response: WireCommitOffsetsResponse = try await call("CommitOffsets", request)
        return try #require(response.results.first)
    }

    /// The group's committed offset for partition 0 of `topic`.
    func committed(of topic: String, for group: String) async throws -> Int64? {
        var request = WireFetchOffsetsRequest()
        request.group = group
        var partitions = WireTopicPartitions()
        partitions.topic = topic
        partitions.partitions = [0]
        request.partitions = [partitions]
        let response: WireFetchOffsetsResponse = try await call("FetchOffsets", request)
        let offset = try #require(response.offsets.first)
        return offset.hasOffset ? offset.offset : nil
    }

    func join(_ request: WireJoinGroupRequest) throws -> GroupStream {
        let stream = GroupStream()
        let call = client.serverStream(
            MethodPath.groups + "Join", [try PayloadEncoding.protobuf.encode(request)],
            onMessage: { stream.record($0) }, onEnd: { stream.end($0) })
        stream.open(call)
        return stream
    }
}

/// Records the events of a member's stream.
final class GroupStream: Sendable {
    private struct State {
        var events: [WireGroupEvent] = []
        var end: Failure??
        var call: ClientStream?
    }

    private let state = Mutex(State())

    fileprivate func open(_ call: ClientStream) { state.withLock { $0.call = call } }

    fileprivate func record(_ message: ByteBuffer) {
        do {
            let event = try PayloadEncoding.protobuf.decode(WireGroupEvent.self, from: message)
            let call = state.withLock { state in
                state.events.append(event)
                return state.call
            }
            call?.consume(message.readableBytes)
        } catch {
            Issue.record("\(error)")
        }
    }

    fileprivate func end(_ error: Failure?) { state.withLock { $0.end = .some(error) } }

    /// Leaves by ending the stream.
    func cancel() { state.withLock { $0.call }?.cancel() }

    var events: [WireGroupEvent] { state.withLock { $0.events } }
    var hasEnded: Bool { state.withLock { $0.end != nil } }
    var error: Failure? { state.withLock { $0.end ?? nil } }

    /// The member's id and epoch in the latest event.
    var member: (id: String, epoch: Int32)? { events.last.map { ($0.memberID, $0.memberEpoch) } }

    /// The member's latest assignment.
    var assigned: [WireAssignedPartition]? {
        events.last { $0.event.map { if case .assignment = $0 { true } else { false } } ?? false }?
            .assignment.partitions
    }

    var records: [WirePartitionRecords] {
        events.compactMap { if case .records(let records)? = $0.event { records } else { nil } }
    }
}
