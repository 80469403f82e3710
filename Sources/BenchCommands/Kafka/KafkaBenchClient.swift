import CommandSupport
import Essentials
import KafkaWire
import Millrace
import NIOCore
import NIOPosix
import Synchronization

/// Runs benchmarks over the Kafka protocol, with only the APIs that every Kafka cluster has.
///
/// During a measurement, only produce requests with a retriable error are retried; any other error ends the benchmark.
final class KafkaBenchClient: BenchClient {
    private let bootstrap: [BrokerAddress]
    /// Every connection that was opened, so that a failed benchmark leaves none behind.
    private let connections = Mutex<[KafkaConnection]>([])

    init(bootstrap: [BrokerAddress]) {
        self.bootstrap = bootstrap
    }

    /// Opens a connection that lasts until it or the client is closed.
    func connect(
        to address: BrokerAddress,
        on loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
    ) async throws -> KafkaConnection {
        let connection = try await KafkaConnection.open(to: address, on: loop)
        connections.withLock { $0.append(connection) }
        return connection
    }

    func close() {
        for connection in connections.withLock({ $0 }) { connection.close() }
    }

    // MARK: Topics

    func createTopic(_ name: String, partitions: Int32, replicationFactor: Int32?) async throws {
        let request = Kafka.CreateTopics.Request(
            topics: [
                .init(
                    name: name, partitionCount: partitions,
                    replicationFactor: Int16(clamping: replicationFactor ?? -1))
            ], timeoutMilliseconds: KafkaConnection.brokerTimeoutMilliseconds)
        // Version 4 is the first that allows the default replication factor.
        let response = try await callController(Kafka.CreateTopics.self, request, versions: 4...7)
        let result = response.topics.first
        if let code = result == nil ? .unknownServerError : result?.error {
            throw KafkaFailure(
                action: "create topic \(name)", code: code, message: result?.errorMessage)
        }
    }

    func deleteTopic(_ name: String) async throws {
        let request = Kafka.DeleteTopics.Request(
            topicNames: [name], timeoutMilliseconds: KafkaConnection.brokerTimeoutMilliseconds)
        let response = try await callController(Kafka.DeleteTopics.self, request, versions: 1...5)
        let result = response.topics.first
        if let code = result == nil ? .unknownServerError : result?.error {
            throw KafkaFailure(
                action: "delete topic \(name)", code: code, message: result?.errorMessage)
        }
    }

    func describeTopic(_ name: String, isNew: Bool) async throws -> KafkaTopic {
        try await retrying(for: .seconds(isNew ? 60 : 5)) {
            let topic = try Self.topic(name, in: try await metadata(of: [name]))
            // The metadata names a leader before that broker has opened the partition.
            for leader in topic.leaders {
                let connection = try await KafkaConnection.open(to: leader.address, on: anyLoop)
                defer { connection.close() }
                _ = try await connection.offsets(.latest, of: leader.partitions, in: name)
            }
            return topic
        }
    }

    private static func topic(
        _ name: String, in metadata: Kafka.Metadata.Response
    ) throws -> KafkaTopic {
        let action = "find the leaders of topic \(name)"
        let topic = metadata.topics.first { $0.name == name }
        guard let topic, topic.error == nil, let first = topic.partitions.first else {
            throw KafkaFailure(action: action, code: topic?.error ?? .unknownTopicOrPartition)
        }
        guard
            topic.partitions.map({ Int($0.partition) }).sorted() == Array(topic.partitions.indices)
        else { throw KafkaFailure(action: action, code: .leaderNotAvailable) }
        let leaders = try Dictionary(grouping: topic.partitions, by: \.leaderID).map { id, led in
            guard let address = address(of: id, in: metadata) else {
                throw KafkaFailure(action: action, code: .leaderNotAvailable)
            }
            return KafkaTopic.Leader(address: address, partitions: led.map(\.partition).sorted())
        }
        return KafkaTopic(
            name: name, partitionCount: topic.partitions.count, replicaCount: first.replicas.count,
            leaders: leaders)
    }

    // MARK: Records

    func makeProducer(
        for topic: KafkaTopic, _ configuration: ProducerConfiguration
    ) async throws -> any BenchProducer {
        // One thread sends to all brokers, as in Java's producer.
        let loop = anyLoop
        var connections: [KafkaConnection] = []
        for leader in topic.leaders {
            connections.append(try await connect(to: leader.address, on: loop))
        }
        var accumulator = KafkaAccumulator(topic: topic, configuration: configuration)
        if configuration.isIdempotent, configuration.acks == .all, let first = connections.first {
            accumulator.producer = try await retrying(for: .seconds(60)) {
                let response = try await first.call(
                    Kafka.InitProducerId.self, .init(transactionTimeoutMilliseconds: .max),
                    versions: 0...4)
                if let code = response.error {
                    throw KafkaFailure(action: "get a producer ID", code: code)
                }
                return (response.producerID, response.producerEpoch)
            }
        }
        return try KafkaProducer(
            client: self, topic: topic, configuration: configuration, accumulator: accumulator,
            connections: connections, loop: loop)
    }

    func read(
        _ topic: KafkaTopic, _ configuration: ConsumerConfiguration, limit: Int
    ) async throws -> BenchReadTotals {
        let totals = Mutex(BenchReadTotals())
        let fetchBytes = configuration.fetchBytes
        try await withThrowingTaskGroup(of: Void.self) { group in
            for leader in topic.leaders {
                group.addTask { @Sendable in
                    let connection = try await self.connect(to: leader.address)
                    defer { connection.close() }
                    let (name, partitions) = (topic.name, leader.partitions)
                    var fetcher = try KafkaFetcher(
                        connection, topic: name, fetchBytes: fetchBytes,
                        from: try await connection.offsets(.earliest, of: partitions, in: name),
                        to: try await connection.offsets(.latest, of: partitions, in: name))
                    while let read = try await fetcher.next() {
                        let count = totals.withLock { totals in
                            totals.records += read.records
                            totals.bytes += read.bytes
                            return totals.records
                        }
                        if count >= limit { break }
                    }
                }
            }
            for try await _ in group {}
        }
        return totals.withLock { $0 }
    }

    // MARK: Requests

    private var anyLoop: any EventLoop { MultiThreadedEventLoopGroup.singleton.next() }

    private static func address(of id: Int32, in metadata: Kafka.Metadata.Response)
        -> BrokerAddress?
    {
        metadata.brokers.first { $0.nodeID == id && (1...65_535).contains($0.port) }
            .map { BrokerAddress(host: $0.host, port: Int($0.port)) }
    }

    private func metadata(of topics: [String]) async throws -> Kafka.Metadata.Response {
        let request = Kafka.Metadata.Request(
            topics: topics.map { .init(name: $0) }, allowAutoTopicCreation: false)
        return try await callAny(of: bootstrap, Kafka.Metadata.self, request, versions: 4...12)
    }

    private func callController<API: KafkaAPI>(
        _ api: API.Type, _ request: API.Request, versions: ClosedRange<Int16>
    ) async throws -> API.Response {
        let cluster = try await metadata(of: [])
        let servers = Self.address(of: cluster.controllerID, in: cluster).map { [$0] } ?? bootstrap
        return try await callAny(of: servers, api, request, versions: versions)
    }

    /// Sends a request to the first of `servers` that accepts a connection.
    private func callAny<API: KafkaAPI>(
        of servers: [BrokerAddress], _ api: API.Type, _ request: API.Request,
        versions: ClosedRange<Int16>
    ) async throws -> API.Response {
        var failure: any Error = CommandFailure("there is no bootstrap server; specify --bootstrap")
        for server in servers {
            let connection: KafkaConnection
            do {
                connection = try await KafkaConnection.open(to: server, on: anyLoop)
            } catch {
                failure = error
                continue
            }
            defer { connection.close() }
            return try await connection.call(api, request, versions: versions)
        }
        throw failure
    }

    /// Repeats `body` while it fails with a retriable error code, for at most `limit`.
    private func retrying<Result>(
        for limit: Duration, _ body: () async throws -> Result
    ) async throws -> Result {
        let end = SystemClock.now + limit
        while true {
            do {
                return try await body()
            } catch let error as KafkaFailure where SystemClock.now < end {
                guard error.code.isRetriable || error.code == .unknownTopicOrPartition else {
                    throw error
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
