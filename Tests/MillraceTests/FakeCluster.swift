import DataProtos
import Essentials
import FoundationEssentials
import Logging
import NIOCore
import NIOPosix
import Network
import RPC
import Records
import Storage
import Synchronization

@testable internal import Millrace

/// In-process brokers that share one log per partition, with injectable faults.
final class FakeCluster: Sendable {
    /// A fault injected into one produce or fetch request.
    enum Fault: Sendable {
        case refuse(Failure)
        /// The records are appended, but the response is an error.
        case appendThenRefuse(Failure)
        /// No response is sent.
        case silence
    }

    struct Partition: Sendable {
        var leader: NodeID?
        var epoch: LeaderEpoch = 0
        /// Batches with their offsets stamped.
        var batches: [ByteBuffer] = []
        /// The log start offset.
        var start: Offset = 0
        var end: Offset = 0
        var producers = ProducerStates()
    }

    struct State: Sendable {
        var topic = "t"
        var partitions: [Partition] = []
        /// Faults for the next produce requests, one each.
        var produceFaults: [Fault] = []
        var fetchFaults: [Fault] = []
        /// Results for the next timestamp lookups, one each; after that, every record matches.
        var offsetsByTime: [Offset?] = []
        /// The partition and maximum wait of each fetch.
        var fetches: [(partition: Int32, maxWaitMs: Int32)] = []
        /// The broker that received each fetch.
        var readers: [NodeID] = []
        /// The preferred read replica, by consumer rack.
        var suggestions: [String: NodeID] = [:]
        var isr: [NodeID]?
        /// The high watermarks of followers that lag behind.
        var behind: [NodeID: Offset] = [:]
        /// Replicas that do not respond to fetches.
        var silent: Set<NodeID> = []
        /// Runs after each produce request, so that a test can change the cluster at that point.
        var afterProduce: (@Sendable (inout State) -> Void)?
        /// The broker, size in bytes and batch count of each produce request.
        var produces: [(broker: NodeID, bytes: Int, batches: Int)] = []
        var largestBatch = Int.max
        /// Brokers isolated from controllers and other brokers, each with its stale metadata.
        var isolated: [NodeID: [Partition]] = [:]
        /// Whether a controller is available to confirm the other brokers' metadata.
        var hasController = true
        var nextProducerID: Int64 = 0
        /// The leader hint in error responses; by default none, as in older releases.
        var namedLeader: (@Sendable (Partition) -> CurrentLeader?)?
        var metadataRequests = 0
        /// The number of following metadata responses that come from a broker that does not know the topic yet.
        var laggingResponses = 0
        /// The partitions in metadata responses, if they should differ from the actual state.
        var described: [Partition]?

        /// The partitions as the broker knows them.
        func partitions(at broker: NodeID) -> [Partition] { isolated[broker] ?? partitions }

        func rejection(of partition: Partition) -> Failure {
            Failure(
                .notLeaderOrFollower, "ask another", currentLeader: namedLeader?(partition) ?? nil)
        }

        func unconfirmedMilliseconds(at broker: NodeID) -> Int64 {
            hasController && isolated[broker] == nil ? 0 : 5000
        }
    }

    let state: Mutex<State>
    let groups: FakeGroups
    private let servers = Mutex<[NodeID: Listener]>([:])
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let ports = Mutex<[NodeID: Int]>([:])

    private init(topic: String, partitions: Int) {
        var state = State()
        state.topic = topic
        state.partitions = (0..<partitions).map { _ in Partition(leader: 1) }
        self.state = Mutex(state)
        groups = FakeGroups(topic: state.topic, id: .firstTest, partitions: partitions)
    }

    /// Runs `body` with a cluster of brokers 1 to `brokers`, all partitions led by broker 1.
    static func with(
        brokers: Int32 = 2, topic: String = "t", partitions: Int = 1,
        _ body: (FakeCluster, MillraceClient) async throws -> Void
    ) async throws {
        let cluster = FakeCluster(topic: topic, partitions: partitions)
        for id in 1...brokers { try await cluster.start(NodeID(id)) }
        let list = cluster.ports.withLock { ports in
            ports.values.sorted().map { BrokerAddress(host: "127.0.0.1", port: $0) }
        }
        let client = MillraceClient(configuration: .init(bootstrap: list))
        let result: Result<Void, any Error>
        do {
            result = .success(try await body(cluster, client))
        } catch {
            result = .failure(error)
        }
        await client.close()
        for server in cluster.servers.withLock({ Array($0.values) }) {
            await server.stop(grace: .zero)
        }
        try await cluster.group.shutdownGracefully()
        try result.get()
    }

    /// Starts the broker, or restarts it on its previous port.
    func start(_ id: NodeID) async throws {
        var router = Router()
        router.register("/millrace.v1.Broker/Metadata") { self.metadata($0, at: id) }
        router.register("/millrace.v1.Broker/Produce") { self.produce($0, at: id) }
        router.register("/millrace.v1.Broker/Fetch") { self.fetch($0, at: id) }
        router.register("/millrace.v1.Broker/ListOffsets") { self.listOffsets($0, at: id) }
        router.register("/millrace.v1.Broker/InitProducerId") { self.initProducerID($0) }
        groups.register(in: &router, at: id) { broker in self.ports.withLock { $0[broker] } }
        let port = ports.withLock { $0[id] } ?? 0
        let logger = Logger(label: "fake") { _ in SwiftLogNoOpLogHandler() }
        let server = try await Listener.start(
            host: "127.0.0.1", port: port, handlers: [RPCHandler(router, logger: logger)],
            group: group,
            logger: logger)
        servers.withLock { $0[id] = server }
        ports.withLock { $0[id] = server.port }
    }

    /// Breaks the broker's connections and stops listening.
    func kill(_ id: NodeID) async {
        await servers.withLock { $0.removeValue(forKey: id) }?.stop(grace: .zero)
    }

    /// Adds leader hints to error responses from now on.
    func nameLeaders() {
        let ports = ports.withLock { $0 }
        state.withLock { state in
            state.namedLeader = { partition in
                partition.leader.map { leader in
                    CurrentLeader(
                        id: leader, epoch: partition.epoch, host: "127.0.0.1",
                        port: ports[leader] ?? 1)
                }
            }
        }
    }

    /// Isolates the broker from everything but clients.
    func isolate(_ broker: NodeID) {
        state.withLock { $0.isolated[broker] = $0.partitions }
    }

    func moveLeader(of partition: Int = 0, to broker: NodeID?) {
        state.withLock { $0.partitions[partition].move(to: broker) }
    }

    /// Every record's value, by partition, in the order of the log.
    func values(of partition: Int = 0) throws -> [String] {
        let batches = state.withLock { $0.partitions[partition].batches }
        var values: [String] = []
        for batch in batches {
            var reader = RecordReader(batch)
            while let record = try reader.next() {
                values.append(record.value.map { String(buffer: $0) } ?? "")
            }
        }
        return values
    }

    // MARK: Services

    private func metadata(_ call: ServerCall, at broker: NodeID) {
        let (request, ports) = (try? call.decode(WireMetadataRequest.self), ports.withLock { $0 })
        let response = state.withLock { state in
            state.metadataRequests += 1
            var response = WireMetadataResponse()
            response.clusterID = "fake"
            response.stalenessMs = state.unconfirmedMilliseconds(at: broker)
            response.brokers = ports.keys.sorted().map { id in
                var broker = WireBrokerNode()
                broker.id = id.rawValue
                broker.host = "127.0.0.1"
                broker.port = Int32(ports[id] ?? 0)
                return broker
            }
            for name in request?.topics ?? [] {
                var topic = WireMetadataResponse.describing(
                    name,
                    leaders: (state.described ?? state.partitions(at: broker)).map {
                        ($0.leader?.rawValue, $0.epoch.rawValue)
                    }
                ).topics
                for index in topic[0].partitions.indices {
                    topic[0].partitions[index].isr = (state.isr ?? ports.keys.sorted()).map(
                        \.rawValue)
                }
                if name != state.topic || state.laggingResponses > 0 {
                    state.laggingResponses = max(0, state.laggingResponses - 1)
                    topic[0].partitions = []
                    topic[0].error = "UNKNOWN_TOPIC_OR_PARTITION"
                }
                response.topics += topic
            }
            return response
        }
        call.respond(response)
    }

    private func produce(_ call: ServerCall, at broker: NodeID) {
        guard let request = try? call.decode(WireProduceRequest.self) else { return }
        let batches = ByteBuffer(bytes: request.recordBatches)
        let outcome = state.withLock { state -> Result<WireProduceResponse, Failure>? in
            defer { state.afterProduce?(&state) }
            let count = (try? RecordBatches.headers(of: batches))?.count ?? 0
            state.produces.append((broker, batches.readableBytes, count))
            // The followers are unreachable, so nothing is acknowledged.
            if state.isolated[broker] != nil { return nil }
            let index = Int(request.partition)
            guard state.partitions[index].leader == broker else {
                return .failure(state.rejection(of: state.partitions[index]))
            }
            let fault = state.produceFaults.isEmpty ? nil : state.produceFaults.removeFirst()
            if case .refuse(let error) = fault { return .failure(error) }
            guard let headers = try? RecordBatches.headers(of: batches) else {
                return .failure(Failure(.corruptMessage, "not batches"))
            }
            if headers.contains(where: { $0.totalSize > state.largestBatch }) {
                return .failure(Failure(.messageTooLarge, "a batch is too large"))
            }
            if case .silence = fault { return nil }
            let base: Offset
            do throws(ProducerError) {
                base = try state.partitions[index].append(batches, headers)
            } catch {
                return .failure(Failure(error.code, "\(error)"))
            }
            if case .appendThenRefuse(let error) = fault { return .failure(error) }
            var result = WireProduceResult()
            result.partition = request.partition
            result.baseOffset = base.rawValue
            var response = WireProduceResponse()
            response.results = [result]
            return .success(response)
        }
        switch outcome {
        case .success(let response): call.respond(response)
        case .failure(let error): call.fail(error)
        case nil: break
        }
    }

    private func initProducerID(_ call: ServerCall) {
        let id = state.withLock { state -> Int64? in
            guard state.hasController else { return nil }
            state.nextProducerID += 1
            return state.nextProducerID
        }
        guard let id else { return call.fail(Failure(.notController, "no producer ids available")) }
        var response = WireInitProducerIdResponse()
        response.producerID = id
        call.respond(response)
    }

    private func fetch(_ call: ServerCall, at broker: NodeID) {
        guard let request = try? call.decode(WireFetchRequest.self) else { return }
        let outcome = state.withLock { state -> Result<WireFetchResponse, Failure>? in
            state.fetches.append((request.partition, request.maxWaitMs))
            state.readers.append(broker)
            var partition = state.partitions(at: broker)[Int(request.partition)]
            if state.silent.contains(broker) { return nil }
            guard partition.leader == broker || request.fromReplica else {
                return .failure(state.rejection(of: partition))
            }
            if partition.leader != broker {
                if let end = state.behind[broker] { partition.forget(from: end) }
                // This fake does not wait for offsets beyond the log end.
                guard max(request.offset + 1, request.minHighWatermark) <= partition.end.rawValue
                else {
                    guard state.behind[broker] == nil else {
                        return .failure(Failure(.offsetNotAvailable, "not here yet"))
                    }
                    return partition.read(from: partition.end, maxBytes: 0)
                }
            } else if let better = state.suggestions[request.rack] {
                var response = WireFetchResponse()
                response.highWatermark = partition.end.rawValue
                response.preferredReadReplica = better.rawValue
                return .success(response)
            }
            if !state.fetchFaults.isEmpty {
                switch state.fetchFaults.removeFirst() {
                case .refuse(let error), .appendThenRefuse(let error): return .failure(error)
                case .silence: return nil
                }
            }
            if request.hasLastFetchedEpoch,
                request.offset > partition.end(of: LeaderEpoch(request.lastFetchedEpoch)).rawValue
            {
                return .failure(Failure(.offsetOutOfRange, "what was read is not here"))
            }
            return partition.read(from: Offset(request.offset), maxBytes: Int(request.maxBytes))
                .map { response in
                    var response = response
                    response.stalenessMs = state.unconfirmedMilliseconds(at: broker)
                    return response
                }
        }
        switch outcome {
        case .success(let response) where response.recordBatches.isEmpty:
            // Delay an empty response, as a real broker does.
            call.eventLoop.scheduleTask(in: .milliseconds(2)) { call.respond(response) }
        case .success(let response): call.respond(response)
        case .failure(let error): call.fail(error)
        case nil: break
        }
    }

    private func listOffsets(_ call: ServerCall, at broker: NodeID) {
        guard let request = try? call.decode(WireListOffsetsRequest.self) else { return }
        let (partition, unconfirmedMilliseconds) = state.withLock { state in
            (
                state.partitions(at: broker)[Int(request.partition)],
                state.unconfirmedMilliseconds(at: broker)
            )
        }
        guard partition.leader == broker else {
            return call.fail(Failure(.notLeaderOrFollower, "ask another"))
        }
        var response = WireListOffsetsResponse()
        var offset: Offset? = partition.start
        switch request.position {
        case .latest: offset = partition.end
        case .timestamp:
            offset = state.withLock { state in
                state.offsetsByTime.isEmpty ? partition.start : state.offsetsByTime.removeFirst()
            }
        default: break
        }
        if let offset { response.offset = offset.rawValue }
        response.stalenessMs = unconfirmedMilliseconds
        call.respond(response)
    }
}

extension FakeCluster.Partition {
    mutating func move(to broker: NodeID?) {
        leader = broker
        epoch = epoch.next
    }

    /// Appends the batches that are not duplicates, and returns the offset of the first batch.
    mutating func append(
        _ buffer: ByteBuffer, _ headers: [RecordBatchHeader]
    ) throws(ProducerError) -> Offset {
        let admission = try producers.admit(headers, logEnd: end)
        var rest = buffer
        let base = admission.firstOffset ?? end
        for (number, header) in headers.enumerated() {
            guard var batch = rest.readSlice(length: header.totalSize) else { break }
            if number < admission.duplicates { continue }
            RecordBatchHeader.stamp(
                &batch, at: batch.readerIndex, baseOffset: end, leaderEpoch: epoch)
            batches.append(batch)
            var stamped = header
            stamped.baseOffset = end
            producers.apply(stamped)
            end += Int64(header.recordCount)
        }
        return base
    }

    /// Truncates the log to `end`, or to the preceding batch boundary.
    mutating func forget(from end: Offset) {
        batches.removeAll { batch in
            (try? RecordBatchHeader(batch, at: batch.readerIndex)).map { $0.nextOffset > end }
                ?? true
        }
        let last = batches.last.flatMap { try? RecordBatchHeader($0, at: $0.readerIndex) }
        self.end = last?.nextOffset ?? start
    }

    /// Returns the end offset of a leader epoch.
    func end(of epoch: LeaderEpoch) -> Offset {
        let headers = batches.compactMap { try? RecordBatchHeader($0, at: $0.readerIndex) }
        return headers.last { $0.leaderEpoch <= epoch }?.nextOffset ?? 0
    }

    func read(from offset: Offset, maxBytes: Int) -> Result<WireFetchResponse, Failure> {
        guard offset >= start, offset <= end else {
            return .failure(Failure(.offsetOutOfRange, "\(offset) is not in \(start) ... \(end)"))
        }
        var response = WireFetchResponse()
        response.highWatermark = end.rawValue
        response.leaderEpoch = epoch.rawValue
        var bytes: [UInt8] = []
        for batch in batches where bytes.count < maxBytes {
            guard let header = try? RecordBatchHeader(batch, at: batch.readerIndex),
                header.nextOffset > offset
            else { continue }
            bytes += Array(batch.readableBytesView)
        }
        response.recordBatches = .init(bytes)
        return .success(response)
    }
}
