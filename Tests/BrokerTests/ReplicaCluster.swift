import Configuration
import Controller
import Essentials
import Foundation
import HashTreeCollections
import Logging
import Metadata
import NIOCore
import NIOPosix
import Network
import RPC
import Records
import Replication
import Storage
import Synchronization
import Testing

@testable import KafkaServer
@testable import NodeCore
@testable import RPCServer
@testable import Replicas

/// In-process brokers that replicate over loopback, with a fake controller that the test drives.
final class ReplicaCluster: Sendable {
    final class Node: Sendable {
        let manager: ReplicaManager
        let server: Listener
        let control: any EventLoop
        let groups: GroupComponents

        init(
            manager: ReplicaManager, server: Listener, control: any EventLoop,
            groups: GroupComponents
        ) {
            self.manager = manager
            self.server = server
            self.control = control
            self.groups = groups
        }
    }

    private struct State {
        var image = MetadataImage()
        var nodes: [NodeID: Node] = [:]
        /// The brokers that receive no metadata updates.
        var pausedBrokers: Set<NodeID> = []
        /// The updates that those brokers have missed.
        var missed: [NodeID: [MetadataRecord]] = [:]
        /// The pairs in which the first broker cannot reach the second.
        var blockedLinks: Set<[NodeID]> = []
        var registrations: Int64 = 0
        /// The metadata that a starting broker finds in the log.
        var deletedTopics: Set<TopicID> = []
        /// The status of brokers whose metadata may be stale.
        var statuses: [NodeID: BrokerSessionStatus] = [:]
        var reports: [NodeID: [TopicPartition: [ReplicaReport.State]]] = [:]
        var lost: [NodeID: Set<TopicPartition>] = [:]
    }

    let directory: String
    let maxReplicaLag: Duration
    private let enforcesACLs: Bool
    private let configure: @Sendable (inout ReplicaManager.Options) -> Void
    private let fileSystem: any FileSystem
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 4)
    private let state = Mutex(State())
    private let logger: Logger

    init(
        maxReplicaLag: Duration = .seconds(30),
        fileSystem: any FileSystem = .local, enforcesACLs: Bool = false,
        configure: @escaping @Sendable (inout ReplicaManager.Options) -> Void = { _ in }
    ) throws {
        self.enforcesACLs = enforcesACLs
        directory = NSTemporaryDirectory() + "replica-tests-\(UniqueID.random())"
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true)
        self.maxReplicaLag = maxReplicaLag
        self.configure = configure
        self.fileSystem = fileSystem
        var logger = Logger(label: "test")
        logger.logLevel = ProcessInfo.processInfo.environment["LOG"] == nil ? .critical : .debug
        self.logger = logger
    }

    private static let slots = ClusterSlots()

    /// Runs `body` with brokers 1, 2 and 3, and cleans up afterwards.
    static func run(
        brokers: [NodeID] = [1, 2, 3], maxReplicaLag: Duration = .seconds(30),
        fileSystem: any FileSystem = .local, enforcesACLs: Bool = false,
        configure: @escaping @Sendable (inout ReplicaManager.Options) -> Void = { _ in },
        _ body: (ReplicaCluster) async throws -> Void
    ) async throws {
        await slots.acquire()
        defer { Task { await slots.release() } }
        let cluster = try ReplicaCluster(
            maxReplicaLag: maxReplicaLag, fileSystem: fileSystem,
            enforcesACLs: enforcesACLs,
            configure: configure)
        do {
            for broker in brokers { try await cluster.start(broker) }
            try await body(cluster)
        } catch {
            await cluster.stop()
            throw error
        }
        await cluster.stop()
    }

    func stop() async {
        let nodes = state.withLock { $0.nodes.keys.sorted() }
        for id in nodes { await stop(id) }
        try? await group.shutdownGracefully()
        try? FileManager.default.removeItem(atPath: directory)
    }

    // MARK: Brokers

    /// - Parameters:
    ///   - hasLostDirectories: the controller's response to the registration.
    ///   - mayMetadataBeOlder: whether the broker has no record of the quorum that it followed before.
    func start(
        _ id: NodeID, hasLostDirectories: Bool = false, mayMetadataBeOlder: Bool = false
    ) async throws {
        let control = group.next()
        var configuration = NodeConfiguration(nodeID: id)
        configuration.maxReplicaLag = maxReplicaLag
        // Each test decides when replicas leave the ISR, because test machines are often slow.
        configuration.maxWriteWait = maxReplicaLag
        configuration.replicaFetchMaxWait = .milliseconds(200)
        var options = ReplicaManager.Options(
            clusterID: "test", node: configuration, logDirectories: ["\(directory)/\(id)"])
        configure(&options)
        let manager = try ReplicaManager(
            options: options, fileSystem: fileSystem,
            eventLoops: [group.next(), group.next()], controlLoop: control,
            connectToLeader: ReplicaFetchHandler.connect(logger: logger),
            alterPartition: { try self.alter($0) }, reportReplicas: { try self.report($0) },
            logger: logger)
        manager.disks.onFailure { [weak manager] disk, error in
            manager?.diskFailed(disk, error)
        }
        var router = Router()
        ReplicaFetchHandler.register(ReplicaFetchService(replicas: manager), in: &router)
        if enforcesACLs { configuration.authorization = .enforce }
        let groups = GroupComponents(
            id, of: self, replicas: manager, eventLoop: group.next(),
            security: try NodeSecurity(configuration, logger: logger),
            brokerStatus: { self.state.withLock { $0.statuses[id] ?? BrokerSessionStatus() } })
        try await control.submit { groups.follow(manager) }.get()
        groups.register(in: &router)
        // A test's task may stall for longer than the default between connecting and its first request.
        var limits = PortLimits()
        limits.detectionTimeout = limits.maxIdleTime
        let server = try await Listener.start(
            host: "127.0.0.1", port: 0,
            handlers: [
                RPCHandler(router, logger: logger),
                KafkaHandler(
                    routes: groups.kafkaRoutes, maxRequestBytes: 1 << 24,
                    security: groups.security, logger: logger),
            ], limits: limits, memory: manager.environment.memory, group: group, logger: logger)
        let node = Node(manager: manager, server: server, control: control, groups: groups)
        let epoch = state.withLock { state in
            state.registrations += 1
            return BrokerEpoch(1_000 + state.registrations)
        }
        manager.recordRegistration(epoch: epoch, hasLostDirectories: hasLostDirectories)
        if mayMetadataBeOlder { try await control.submit { manager.markMetadataStale() }.get() }
        let registration = BrokerRegistration(
            id: id, incarnation: .random(), epoch: epoch, host: "127.0.0.1", port: server.port,
            rack: "r\(id)", fenced: false)
        // As in the controller, a registration clears the broker's offline marks.
        let image = state.withLock { $0.image }
        let cleared = image.partitions(on: id).sorted().compactMap { partition -> MetadataRecord? in
            guard let offline = image.partition(partition)?.offlineReplicas, offline.contains(id)
            else { return nil }
            return .partitionChange(
                PartitionChange(id: partition, offlineReplicas: offline.filter { $0 != id }))
        }
        commit(cleared + [.registerBroker(registration)])
        state.withLock { state in
            state.nodes[id] = node
            var delta = MetadataDelta()
            delta.deletedTopics = state.deletedTopics
            deliver(delta, to: id, in: state)
        }
    }

    /// Shuts a broker down cleanly.
    func stop(_ id: NodeID) async {
        guard let node = state.withLock({ $0.nodes.removeValue(forKey: id) }) else { return }
        node.groups.peers.close()
        await node.manager.stop()
        await node.server.stop(grace: .zero)
    }

    func manager(_ id: NodeID) throws -> ReplicaManager {
        try #require(state.withLock { $0.nodes[id]?.manager })
    }

    func port(_ broker: NodeID) throws -> Int {
        try #require(state.withLock { $0.nodes[broker]?.server.port })
    }

    // MARK: Metadata

    /// Applies the records here and on every broker whose metadata is not paused.
    func commit(_ records: [MetadataRecord]) {
        state.withLock { state in
            var delta = MetadataDelta()
            for record in records {
                do {
                    try state.image.apply(record, at: state.image.nextOffset, delta: &delta)
                } catch {
                    Issue.record("\(record) does not apply: \(error)")
                }
            }
            state.deletedTopics.formUnion(delta.deletedTopics)
            for id in state.nodes.keys.sorted() {
                if state.pausedBrokers.contains(id) {
                    state.missed[id, default: []] += records
                } else {
                    deliver(delta, to: id, in: state)
                }
            }
        }
    }

    private func deliver(_ delta: MetadataDelta, to id: NodeID, in state: State) {
        guard let node = state.nodes[id] else { return }
        var image = state.image
        for link in state.blockedLinks where link[0] == id { image.brokers[link[1]]?.port = 1 }
        node.control.execute { [image] in
            node.groups.apply(image: image, delta: delta)
            node.manager.apply(image: image, delta: delta)
        }
    }

    /// Simulates the loss of all controllers' disks: only the broker registrations remain.
    func loseMetadata() {
        state.withLock { state in
            let old = state.image
            state.image = MetadataImage()
            state.image.brokers = old.brokers
            state.image.advance(to: old.nextOffset, epoch: old.lastEpoch)
            let delta = MetadataDelta(from: old, to: state.image)
            for id in state.nodes.keys.sorted() { deliver(delta, to: id, in: state) }
        }
    }

    /// Creates `__consumer_offsets` on all brokers, unless it exists.
    func createOffsetsTopic() throws {
        let (exists, brokers) = state.withLock { state in
            (
                state.image.topic(named: InternalTopics.consumerOffsets) != nil,
                state.nodes.keys.sorted()
            )
        }
        if !exists {
            _ = try createTopic(InternalTopics.consumerOffsets, replicas: brokers, partitions: 2)
        }
    }

    /// Overrides a broker's status; `nil` means that its metadata is current.
    func setStatus(_ status: BrokerSessionStatus?, of broker: NodeID) {
        state.withLock { $0.statuses[broker] = status }
    }

    /// Withholds metadata updates from `broker` until `resumeMetadata`.
    func pauseMetadata(_ broker: NodeID) {
        state.withLock { $0.pausedBrokers.formUnion([broker]) }
    }

    func resumeMetadata(_ broker: NodeID) {
        state.withLock { state in
            state.pausedBrokers.remove(broker)
            // The image is the latest, and anything may have changed meanwhile.
            var delta = MetadataDelta()
            for topic in state.image.topics.values {
                for partition in topic.partitions.indices {
                    delta.changedPartitions.insert(
                        TopicPartition(topic: topic.id, partition: Int32(partition)))
                }
            }
            delta.changedBrokers = Set(state.image.brokers.keys)
            deliver(delta, to: broker, in: state)
        }
    }

    /// Blocks or unblocks the connections from `from` to `to`, in effect when this returns.
    func block(_ from: NodeID, _ to: NodeID, _ isBlocked: Bool = true) async throws {
        let control = state.withLock { state in
            if isBlocked {
                state.blockedLinks.insert([from, to])
            } else {
                state.blockedLinks.remove([from, to])
            }
            var delta = MetadataDelta()
            delta.changedBrokers = [to]
            deliver(delta, to: from, in: state)
            return state.nodes[from]?.control
        }
        // Wait until the fetchers have disconnected on their own loops; otherwise a fetch in flight could still be
        // served and its records confirmed.
        try await control?.submit {}.get()
        for loop in group.makeIterator() { try await loop.submit {}.get() }
    }

    func createTopic(
        _ name: String, replicas: [NodeID] = [1, 2, 3], partitions: Int = 1
    ) throws -> TopicID {
        let id = TopicID.random()
        var records: [MetadataRecord] = [.topic(id: id, name: name)]
        for partition in 0..<partitions {
            let shifted = replicas.indices.map { replicas[($0 + partition) % replicas.count] }
            records.append(
                .partition(
                    TopicPartition(topic: id, partition: Int32(partition)),
                    PartitionState(replicas: shifted, isr: shifted, leader: shifted.first)))
        }
        commit(records)
        return id
    }

    func topicID(_ name: String) -> TopicID? { state.withLock { $0.image.topicIDs[name] } }

    func elect(_ leader: NodeID, isr: [NodeID], of id: TopicPartition) {
        var change = PartitionChange(id: id, isr: isr, leader: .broker(leader))
        let offline = state.withLock { $0.image.partition(id)?.offlineReplicas } ?? []
        if offline.contains(where: isr.contains) {
            change.offlineReplicas = offline.filter { !isr.contains($0) }
        }
        commit([.partitionChange(change)])
    }

    /// Waits until `broker` leads in the latest epoch, because writes in an earlier one have an unknown outcome.
    func awaitLeader(_ broker: NodeID, of id: TopicPartition) async throws {
        let epoch = try partition(id).leaderEpoch
        try await eventually("\(broker) leads") {
            guard let replica = try manager(broker).replica(id) else { return false }
            return try await replica.eventLoop.submit {
                replica.leader?.leaderEpoch == epoch
            }.get()
        }
    }

    func partition(_ id: TopicPartition) throws -> PartitionState {
        try #require(state.withLock { $0.image.partition(id) })
    }

    private func alter(
        _ request: AlterPartitionRequest
    ) throws -> [TopicPartition: ISRProposalOutcome] {
        var outcomes: [TopicPartition: ISRProposalOutcome] = [:]
        for change in request.changes {
            let current = try partition(change.id)
            guard current.leader == request.broker, current.leaderEpoch == change.leaderEpoch,
                current.partitionEpoch == change.partitionEpoch,
                !change.isr.contains(where: { current.offlineReplicas.contains($0.broker) })
            else {
                outcomes[change.id] = ISRProposalOutcome(error: .invalidUpdateVersion)
                continue
            }
            commit([
                .partitionChange(PartitionChange(id: change.id, isr: change.isr.map(\.broker)))
            ])
            let new = try partition(change.id)
            outcomes[change.id] = .accepted(
                isr: new.isr, leaderEpoch: new.leaderEpoch, partitionEpoch: new.partitionEpoch)
        }
        return outcomes
    }

    /// Replaces an offline leader with another in-sync replica.
    private func report(_ report: ReplicaReport) throws -> [ReplicaReportResult] {
        let broker = report.broker
        for replica in report.replicas {
            let id = replica.id
            let reported = try #require(replica.state)
            state.withLock {
                $0.reports[broker, default: [:]][id, default: []].append(reported)
                if replica.isLost { $0.lost[broker, default: []].insert(id) }
            }
            guard let current = state.withLock({ $0.image.partition(id) }) else { continue }
            var change = PartitionChange(id: id)
            let rest = current.isr.filter { $0 != broker }
            var isOffline = reported != .online && current.replicas.contains(broker)
            if let logEpoch = replica.logEpoch, logEpoch > current.leaderEpoch {
                // The metadata is too old to elect a leader. Do this only once: each leader change raises the leader
                // epoch, which would soon pass that of the logs.
                if !current.isr.isEmpty || current.leader != nil {
                    change.isr = []
                    change.leader = PartitionChange.NewLeader.none
                }
            } else if reported == .full, rest.isEmpty || !current.isr.contains(broker) {
                continue
            } else if isOffline, current.isr.contains(broker) {
                // The last in-sync replica stays in the ISR here, so it can't be marked.
                if rest.isEmpty { isOffline = false } else { change.isr = rest }
                if current.leader == broker {
                    change.leader =
                        rest.first.map { .broker($0) } ?? PartitionChange.NewLeader.none
                }
            }
            if isOffline != current.offlineReplicas.contains(broker) {
                change.offlineReplicas =
                    current.offlineReplicas.filter { $0 != broker } + (isOffline ? [broker] : [])
            }
            if change != PartitionChange(id: id) { commit([.partitionChange(change)]) }
        }
        return report.accepted
    }

    /// Returns the reports of `broker` about a replica, in order.
    func reports(
        of id: TopicPartition, by broker: NodeID
    ) -> [ReplicaReport.State] {
        state.withLock { $0.reports[broker]?[id] ?? [] }
    }

    /// Returns the replicas that `broker` has reported as lost.
    func lostReplicas(of broker: NodeID) -> Set<TopicPartition> {
        state.withLock { $0.lost[broker] ?? [] }
    }

    // MARK: Records

    /// Writes one batch to `broker`, as soon as it accepts writes.
    func produce(
        _ values: [String], keys: [String]? = nil, to topic: String, partition: Int32 = 0,
        at broker: NodeID,
        acks: Acknowledgement = .all, timeout: Duration = .seconds(20),
        compression: Compression = .none
    ) async throws -> ProduceOutcome {
        var builder = RecordBatchBuilder()
        for (index, value) in values.enumerated() {
            builder.append(
                key: keys.map { ByteBuffer(string: $0[index]) }, value: ByteBuffer(string: value),
                timestamp: 1_700_000_000_000)
        }
        return try await produce(
            builder.finish(compression: compression), to: topic, partition: partition, at: broker,
            acks: acks, timeout: timeout)
    }

    /// Writes batches to `broker`, as soon as it accepts writes.
    func produce(
        _ batch: ByteBuffer, to topic: String, partition: Int32 = 0, at broker: NodeID,
        acks: Acknowledgement = .all, timeout: Duration = .seconds(20)
    ) async throws -> ProduceOutcome {
        let start = ContinuousClock.now
        while true {
            do {
                let replica = try replica(topic, partition, at: broker)
                return try await withCheckedThrowingContinuation { continuation in
                    replica.eventLoop.execute {
                        replica.produce(
                            batch, from: ObjectIdentifier(self), acks: acks, timeout: timeout
                        ) { result in
                            continuation.resume(with: result)
                        }
                    }
                }
            } catch let error as Failure {
                let isTransient = [.leaderNotAvailable, .notLeaderOrFollower].contains(error.code)
                guard isTransient, ContinuousClock.now - start < .seconds(20) else { throw error }
                try await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    /// Submits all batches, each on its connection, in one turn of the leader's loop; returns their base offsets.
    func produceAtOnce(
        _ batches: [(bytes: ByteBuffer, connection: ObjectIdentifier)], to topic: String,
        at broker: NodeID
    ) async throws -> [Offset] {
        let replica = try replica(topic, 0, at: broker)
        let promises = batches.map { _ in replica.eventLoop.makePromise(of: ProduceOutcome.self) }
        replica.eventLoop.execute {
            for (batch, promise) in zip(batches, promises) {
                replica.produce(
                    batch.bytes, from: batch.connection, acks: .all, timeout: .seconds(60)
                ) { promise.completeWith($0.mapError { $0 }) }
            }
        }
        var offsets: [Offset] = []
        for promise in promises { offsets.append(try await promise.futureResult.get().baseOffset) }
        return offsets
    }

    private func replica(
        _ topic: String, _ partition: Int32, at broker: NodeID
    ) throws -> Replica {
        guard let replica = try manager(broker).replica(topic: topic, partition: partition) else {
            throw Failure(.leaderNotAvailable, "broker \(broker) has no \(topic)-\(partition)")
        }
        return replica
    }

    /// Returns the values that clients can read from `broker`, the leader.
    func consume(
        _ topic: String, partition: Int32 = 0, at broker: NodeID
    ) async throws -> [String] {
        var reader = RecordReader(try await batches(topic, partition: partition, at: broker))
        var values: [String] = []
        while let record = try reader.next() {
            values.append(record.value.map { String(buffer: $0) } ?? "")
        }
        return values
    }

    /// Returns the batches that clients can read from `broker`, the leader.
    func batches(
        _ topic: String, partition: Int32 = 0, at broker: NodeID
    ) async throws -> ByteBuffer {
        let replica = try replica(topic, partition, at: broker)
        return try await replica.eventLoop.submit {
            let log = try replica.readable(from: 0, currentLeaderEpoch: nil)
            var (all, offset) = (ByteBuffer(), Offset(0))
            // A read may end anywhere, as at the end of a segment.
            while true {
                let piece = try log.read(
                    from: offset, below: replica.highWatermark, maxBytes: 1 << 20)
                guard let last = try RecordBatches.headers(of: piece).last else { return all }
                all.writeImmutableBuffer(piece)
                offset = last.nextOffset
            }
        }.get()
    }

    func status(
        _ topic: String, partition: Int32 = 0, at broker: NodeID
    ) async throws -> (end: Offset, durable: Offset, highWatermark: Offset, isLeader: Bool) {
        let replica = try replica(topic, partition, at: broker)
        return try await replica.eventLoop.submit {
            (
                replica.log?.logEndOffset ?? -1, replica.log?.durableOffset ?? -1,
                replica.highWatermark, replica.leader != nil
            )
        }.get()
    }

    /// Returns the bytes of a replica's segments, without the preallocated zeros, which differ between brokers.
    func segments(_ topic: String, partition: Int32 = 0, at broker: NodeID) throws -> [String: Data]
    {
        let folder = "\(directory)/\(broker)/\(topic)-\(partition)"
        var files: [String: Data] = [:]
        for name in try FileManager.default.contentsOfDirectory(atPath: folder)
        where name.hasSuffix(".log") {
            let bytes = try Data(contentsOf: URL(fileURLWithPath: "\(folder)/\(name)"))
            var end = 0
            while bytes.dropFirst(end).contains(where: { $0 != 0 }) {
                end += 12 + bytes.dropFirst(end + 8).prefix(4).reduce(0) { $0 << 8 | Int($1) }
            }
            files[name] = bytes.prefix(end)
        }
        return files
    }

    /// Waits until `condition` holds; a replica's error counts as false.
    func eventually(
        _ what: String, sourceLocation: SourceLocation = #_sourceLocation,
        _ condition: () async throws -> Bool
    ) async throws {
        let start = ContinuousClock.now
        while true {
            do {
                if try await condition() { return }
            } catch is Failure {
                // Still being opened, or about to lead.
            }
            guard ContinuousClock.now - start < .seconds(30) else {
                Issue.record("never: \(what)", sourceLocation: sourceLocation)
                throw CancellationError()
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }
}

/// Limits the number of concurrent clusters, because all tests start at once and their timers would starve them.
private actor ClusterSlots {
    private var free = 8
    private var waiting: [CheckedContinuation<Void, Never>] = []

    func acquire() async {
        if free > 0 {
            free -= 1
        } else {
            await withCheckedContinuation { waiting.append($0) }
        }
    }

    func release() {
        if waiting.isEmpty { free += 1 } else { waiting.removeFirst().resume() }
    }
}
