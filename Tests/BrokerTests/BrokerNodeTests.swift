import AdminProtos
import Configuration
import DataProtos
import Essentials
import Foundation
import KafkaWire
import Logging
import Metadata
import NIOCore
import NIOPosix
import Quorum
import RPC
import Raft
import Storage
import SwiftProtobuf
import Testing

@testable import Node

/// Complete brokers and a controller, run in this process.
@Suite(.serialized) struct BrokerNodeTests {
    private static let clusterID = "c"
    private let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private func freePort() async throws -> Int {
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let port = channel.localAddress?.port
        try await channel.close().get()
        return try #require(port)
    }

    private func format(_ path: String, _ id: NodeID) throws -> DirectoryID {
        let directory = DirectoryID.random()
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        try MetaProperties(clusterID: Self.clusterID, nodeID: id, directoryID: directory)
            .write(to: path)
        return directory
    }

    /// A controller's address, and the root of the brokers' directories.
    private struct Cluster {
        var root: String
        var controller: Endpoint
    }

    private func withController(
        session: Duration = .seconds(3), _ body: (Cluster) async throws -> Void
    ) async throws {
        let root = NSTemporaryDirectory() + "broker-nodes-\(UniqueID.random())"
        let cluster = Cluster(
            root: root, controller: Endpoint(host: "127.0.0.1", port: try await freePort()))
        let path = root + "/controller"
        let directory = try format(path, 101)
        let voter = Voter(
            id: 101, directory: directory, host: "127.0.0.1", port: cluster.controller.port)
        try BootstrapSnapshot.write(
            to: path, voters: VoterSet([voter]),
            records: [
                MetadataRecord.featureLevel(
                    name: MetadataFeatures.metadataVersion,
                    level: MetadataFeatures.supported.upperBound
                ).encoded()
            ])
        var configuration = NodeConfiguration(nodeID: 101, role: .controller)
        configuration.bootstrapServers = [cluster.controller]
        configuration.listeners = [ListenerAddress(cluster.controller)]
        configuration.advertisedListeners = [ListenerAddress(cluster.controller)]
        configuration.metadataLogDirectory = path
        configuration.logDirectories = [path]
        configuration.brokerSessionTimeout = session
        configuration.brokerStabilization = .zero
        let controller = ControllerNode(configuration: configuration, logger: logger)
        let result: Result<Void, any Error>
        do {
            try await controller.start()
            try await body(cluster)
            result = .success(())
        } catch {
            result = .failure(error)
        }
        await controller.stop()
        try? FileManager.default.removeItem(atPath: root)
        try result.get()
    }

    private func broker(
        _ id: NodeID, in folder: String, of cluster: Cluster, port: Int,
        session: Duration = .seconds(3), createsTopics: Bool = true, advertisedPort: Int? = nil
    ) throws -> BrokerNode {
        let path = "\(cluster.root)/\(folder)"
        if try MetaProperties.read(from: path) == nil { _ = try format(path, id) }
        var configuration = NodeConfiguration(nodeID: id)
        configuration.bootstrapServers = [cluster.controller]
        configuration.listeners = [ListenerAddress(Endpoint(host: "127.0.0.1", port: port))]
        configuration.advertisedListeners = [
            ListenerAddress(Endpoint(host: "127.0.0.1", port: advertisedPort ?? port))
        ]
        configuration.logDirectories = [path]
        configuration.metadataLogDirectory = path
        configuration.networkThreads = 1
        configuration.brokerHeartbeatInterval = .milliseconds(50)
        configuration.brokerSessionTimeout = session
        configuration.createsTopicsAutomatically = createsTopics
        return BrokerNode(configuration: configuration, logger: logger)
    }

    private func call<Response: Message>(
        _ port: Int, _ method: String, _ request: some Message,
        returning: Response.Type = Response.self
    ) async throws -> Response {
        let client = RPCClient(
            host: "127.0.0.1", port: port,
            eventLoop: MultiThreadedEventLoopGroup.singleton.next(), logger: logger)
        defer { client.close() }
        return try await client.call("/millrace.v1." + method, request, timeout: .seconds(20))
    }

    private func registration(_ port: Int) async throws -> WireClusterNode {
        let response: WireDescribeClusterResponse = try await call(
            port, "Admin/DescribeCluster", WireDescribeClusterRequest())
        return try #require(response.nodes.first { $0.role == "broker" })
    }

    private func produce(_ value: String, _ port: Int) async throws {
        var request = WireProduceRequest()
        request.topic = "t"
        request.records = [.with { $0.value.text = value }]
        while true {
            do {
                let _: WireProduceResponse = try await call(port, "Broker/Produce", request)
                return
            } catch let error as Failure
                where [.leaderNotAvailable, .unknownTopicOrPartition].contains(error.code)
            {
                // The broker has not applied the topic's creation yet.
                try await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    @Test(
        "A broker registers, serves, shuts down cleanly, and restarts with a new epoch and its records",
        .timeLimit(.minutes(1)))
    func restart() async throws {
        try await withController { cluster in
            let port = try await freePort()
            let first = try broker(1, in: "b", of: cluster, port: port)
            try await first.start()
            var create = WireCreateTopicRequest()
            create.name = "t"
            let _: WireCreateTopicResponse = try await call(port, "Admin/CreateTopic", create)
            try await produce("x", port)
            let before = try await registration(port)
            #expect(before.id == 1 && !before.fenced && before.leaders == 1)
            await first.stop()
            let gone = try await registration(cluster.controller.port)
            #expect(gone.fenced && gone.leaders == 0)

            let second = try broker(1, in: "b", of: cluster, port: port)
            try await second.start()
            let after = try await registration(port)
            #expect(after.brokerEpoch > before.brokerEpoch && !after.fenced && after.leaders == 1)
            try await produce("y", port)
            await second.stop()
        }
    }

    @Test(
        "C2: a second process with the id of a live broker is rejected, and the first is undisturbed",
        .timeLimit(.minutes(1)))
    func duplicateNodeID() async throws {
        try await withController(session: .milliseconds(500)) { cluster in
            let port = try await freePort()
            let first = try broker(
                1, in: "b", of: cluster, port: port, session: .milliseconds(500))
            try await first.start()
            let epoch = try await registration(port).brokerEpoch
            let second = try broker(
                1, in: "other", of: cluster, port: try await freePort(),
                session: .milliseconds(500))
            await #expect {
                try await second.start()
            } throws: { error in
                (error as? Failure)?.code == .duplicateBrokerRegistration
            }
            await second.stop()
            let now = try await registration(port)
            #expect(now.brokerEpoch == epoch && !now.fenced)
            await first.stop()
        }
    }

    @Test(
        "With auto.create.topics.enable=false a Kafka metadata request creates no topic",
        .timeLimit(.minutes(10)))
    func noAutomaticTopics() async throws {
        try await withController(session: .seconds(600)) { cluster in
            let port = try await freePort()
            let node = try broker(
                1, in: "b", of: cluster, port: port, session: .seconds(600), createsTopics: false)
            try await node.start()
            let request = Kafka.Metadata.Request(
                topics: [.init(name: "t")], allowAutoTopicCreation: true)
            try await KafkaTestClient.with(port: port) { client in
                var response = try await client.roundTrip(Kafka.Metadata.self, request)
                // A broker that considers itself fenced does not report a topic as unknown.
                while response.topics.first?.error == .leaderNotAvailable {
                    try await Task.sleep(for: .milliseconds(5))
                    response = try await client.roundTrip(Kafka.Metadata.self, request)
                }
                #expect(response.topics.map(\.error) == [.unknownTopicOrPartition])
            }
            // The controller would refuse a topic that exists.
            var create = WireCreateTopicRequest()
            create.name = "t"
            let _: WireCreateTopicResponse = try await call(port, "Admin/CreateTopic", create)
            await node.stop()
        }
    }

    @Test(
        "C16: a broker whose advertised address leads to another process is reported",
        .timeLimit(.minutes(5)))
    func wrongAdvertisedAddress() async throws {
        try await withController(session: .milliseconds(500)) { cluster in
            let port = try await freePort()
            let first = try broker(1, in: "a", of: cluster, port: port, session: .milliseconds(500))
            try await first.start()
            let second = try broker(
                2, in: "b", of: cluster, port: try await freePort(), session: .milliseconds(500),
                advertisedPort: port)
            try await second.start()
            for (port, expected) in [
                (port, "another process responds there, as broker 1"),
                (cluster.controller.port, "broker 2 has not been reached at 127.0.0.1:\(port)"),
            ] {
                var node = WireDescribeNodeResponse()
                while !node.problems.contains(where: { $0.contains(expected) }) {
                    try await Task.sleep(for: .milliseconds(50))
                    node = try await call(port, "Admin/DescribeNode", WireDescribeNodeRequest())
                }
            }
            await second.stop()
            await first.stop()
        }
    }

    @Test("A broker can be stopped before any controller responds", .timeLimit(.minutes(1)))
    func stopWithoutController() async throws {
        let root = NSTemporaryDirectory() + "broker-nodes-\(UniqueID.random())"
        defer { try? FileManager.default.removeItem(atPath: root) }
        let cluster = Cluster(
            root: root, controller: Endpoint(host: "127.0.0.1", port: try await freePort()))
        let port = try await freePort()
        let node = try broker(1, in: "b", of: cluster, port: port)
        let starting = Task { try await node.start() }
        // It listens before it registers.
        while true {
            do {
                let _: WireMetadataResponse = try await call(
                    port, "Broker/Metadata", WireMetadataRequest())
                break
            } catch {
                try await Task.sleep(for: .milliseconds(10))
            }
        }
        await node.stop()
        await #expect(throws: (any Error).self) { try await starting.value }
    }
}
