import AdminProtos
import Essentials
import Logging
import NIOCore
import NIOPosix
import Network
import RPC
import SwiftProtobuf
import Synchronization
import Testing

@testable internal import Millrace

@Suite(.timeLimit(.minutes(1))) struct AdminTests {
    private let address = BrokerAddress(host: "c4", port: 9093)

    @Test func aVoterIsAddedWithItsAddressAndDirectory() async throws {
        try await FakeNode.with { node, admin in
            node.respond("Quorum/AddVoter") { (_: WireAddVoterRequest) in
                var response = WireAddVoterResponse()
                response.voters = [.voter(4)]
                return .success(response)
            }
            let voters = try await admin.addVoter(4, at: address, directoryID: "d")
            #expect(voters.map(\.id) == [4])
            let request: WireAddVoterRequest = try node.request()
            #expect(request.id == 4 && request.host == "c4" && request.port == 9093)
            #expect(request.directoryID == "d")
        }
    }

    @Test func addingAVoterIsRetriedAfterALostResponse() async throws {
        try await FakeNode.with { node, admin in
            let attempts = Atomic<Int>(0)
            node.respond("Quorum/AddVoter") {
                (_: WireAddVoterRequest) -> Result<WireAddVoterResponse, Failure> in
                guard attempts.add(1, ordering: .relaxed).newValue > 1 else {
                    return .failure(Failure(status: .unavailable, "the response is lost"))
                }
                var response = WireAddVoterResponse()
                response.voters = [.voter(4)]
                return .success(response)
            }
            let voters = try await admin.addVoter(4, at: address)
            #expect(voters.map(\.id) == [4])
            #expect(attempts.load(ordering: .relaxed) == 2)
        }
    }

    @Test func addingAnExistingVoterIsAnError() async throws {
        try await FakeNode.with { node, admin in
            node.respond("Quorum/AddVoter") { (_: WireAddVoterRequest) in
                Result<WireAddVoterResponse, Failure>.failure(
                    Failure(.duplicateVoter, "4 is a voter"))
            }
            await #expect(throws: MillraceError.self) {
                try await admin.addVoter(4, at: address)
            }
        }
    }

    @Test func removingAVoterSucceedsAfterALostResponse() async throws {
        try await FakeNode.with { node, admin in
            let attempts = Atomic<Int>(0)
            node.respond("Quorum/RemoveVoter") { (_: WireRemoveVoterRequest) in
                let attempt = attempts.add(1, ordering: .relaxed).newValue
                let error =
                    attempt == 1
                    ? Failure(status: .unavailable, "the response is lost")
                    : Failure(.voterNotFound, "no such voter")
                return Result<WireRemoveVoterResponse, Failure>.failure(error)
            }
            node.respond("Quorum/DescribeQuorum") { (_: WireDescribeQuorumRequest) in
                var response = WireDescribeQuorumResponse()
                response.voters = [.voter(1)]
                return .success(response)
            }
            let voters = try await admin.removeVoter(4)
            #expect(voters.map(\.id) == [1])
        }
    }

    @Test func retriesOfATransferWithoutATargetUseTheSameVoter() async throws {
        try await FakeNode.with { node, admin in
            let attempts = Atomic<Int>(0)
            node.respond("Quorum/DescribeQuorum") { (_: WireDescribeQuorumRequest) in
                var response = WireDescribeQuorumResponse()
                response.leaderID = 1
                let ends: [(Int32, Int64)] = [(1, 9), (2, 7), (3, 9), (4, 9)]
                response.voters = ends.map { id, end in
                    var voter = WireQuorumReplica.voter(id)
                    voter.logEndOffset = end
                    if id != 4 { voter.lag = 9 - end }
                    return voter
                }
                return .success(response)
            }
            node.respond("Quorum/TransferLeadership") {
                (request: WireTransferLeadershipRequest)
                    -> Result<WireTransferLeadershipResponse, Failure> in
                guard attempts.add(1, ordering: .relaxed).newValue > 1 else {
                    return .failure(Failure(status: .unavailable, "the response is lost"))
                }
                var response = WireTransferLeadershipResponse()
                response.leaderID = request.to
                response.leaderEpoch = 5
                return .success(response)
            }
            let leader = try await admin.transferLeadership()
            #expect(leader == QuorumLeader(id: 3, epoch: 5))
            #expect(attempts.load(ordering: .relaxed) == 2)
        }
    }

    @Test func brokersAreDiscoveredThroughABootstrapController() async throws {
        try await FakeCluster.with(brokers: 1) { cluster, client in
            let broker = try #require(client.core.configuration.bootstrap.first)
            try await FakeNode.with { node, admin in
                node.respond("Admin/DescribeNode") {
                    (_: WireDescribeNodeRequest) -> Result<WireDescribeNodeResponse, Failure> in
                    var known = WireClusterNode()
                    known.host = broker.host
                    known.port = Int32(broker.port)
                    var response = WireDescribeNodeResponse()
                    response.role = "controller"
                    response.brokers = [known]
                    return .success(response)
                }
                _ = try await admin.listTopics()
                let requests = cluster.state.withLock { $0.metadataRequests }
                #expect(requests > 0)
            }
        }
    }

    @Test func configChangesCarryTheResourceAndKeys() async throws {
        try await FakeNode.with { node, admin in
            node.respond("Admin/AlterConfigs") { (_: WireAlterConfigsRequest) in
                .success(WireAlterConfigsResponse())
            }
            try await admin.alterConfigs(
                of: .broker(3),
                [
                    ConfigAlteration("a", .set("1")), ConfigAlteration("b", .delete),
                    ConfigAlteration("c", .append("x")), ConfigAlteration("d", .subtract("y")),
                ], validateOnly: true)
            let request: WireAlterConfigsRequest = try node.request()
            #expect(request.resourceType == .broker && request.resourceName == "3")
            #expect(request.validateOnly)
            #expect(request.changes.map(\.name) == ["a", "b", "c", "d"])
            #expect(request.changes.map(\.operation) == [.set, .delete, .append, .subtract])
            #expect(request.changes.map(\.value) == ["1", "", "x", "y"])
        }
    }

    @Test func metadataIsAListOfNamesOrAValue() async throws {
        try await FakeNode.with { node, admin in
            node.respond("Quorum/ShowMetadata") { (request: WireShowMetadataRequest) in
                var response = WireShowMetadataResponse()
                response.path = request.path
                response.offset = 7
                if request.path == "/" {
                    response.entries = ["brokers"]
                } else {
                    response.value = "1"
                }
                return .success(response)
            }
            let root = try await admin.showMetadata()
            #expect(root == MetadataEntry(path: "/", content: .directory(["brokers"]), offset: 7))
            let value = try await admin.showMetadata(at: "/x")
            #expect(value.content == .value("1"))
        }
    }

    @Test func aFeatureHasNoSupportedLevelsUntilAllNodesHaveReported() async throws {
        try await FakeNode.with { node, admin in
            node.respond("Admin/DescribeFeatures") { (_: WireDescribeFeaturesRequest) in
                var known = WireFeatureDescription()
                known.name = "b"
                known.finalizedLevel = 1
                known.minSupportedLevel = 1
                known.maxSupportedLevel = 2
                var unknown = WireFeatureDescription()
                unknown.name = "a"
                var nothingInCommon = known
                nothingInCommon.name = "c"
                nothingInCommon.minSupportedLevel = 3
                var response = WireDescribeFeaturesResponse()
                response.features = [known, unknown, nothingInCommon]
                return .success(response)
            }
            let features = try await admin.describeFeatures()
            #expect(features.map(\.name) == ["a", "b", "c"])
            #expect(features.map(\.supportedLevels) == [nil, 1...2, nil])
            #expect(features.map(\.finalizedLevel) == [nil, 1, 1])
        }
    }

    @Test func theQuorumDescriptionIncludesLogAndSnapshotIfReported() async throws {
        try await FakeNode.with { node, admin in
            node.respond("Quorum/DescribeQuorum") { (_: WireDescribeQuorumRequest) in
                var response = WireDescribeQuorumResponse()
                response.leaderID = 4
                response.logStartOffset = 10
                response.logEndOffset = 20
                response.snapshot.endOffset = 15
                response.snapshot.epoch = 2
                return .success(response)
            }
            let quorum = try await admin.describeQuorum()
            #expect(quorum.logStartOffset == 10 && quorum.logEndOffset == 20)
            #expect(
                quorum.snapshot == SnapshotDescription(endOffset: 15, epoch: 2, sizeBytes: nil))
        }
    }
}

/// A node with scripted responses, which records the last request.
private final class FakeNode: Sendable {
    private typealias Handler = @Sendable (ServerCall) -> Void
    private let handlers = Mutex<[String: Handler]>([:])
    private let last = Mutex<(any Message & Sendable)?>(nil)

    static func with(_ body: (FakeNode, Admin) async throws -> Void) async throws {
        let node = FakeNode()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        var router = Router()
        for method in [
            "Quorum/AddVoter", "Quorum/RemoveVoter", "Quorum/TransferLeadership",
            "Quorum/DescribeQuorum", "Quorum/ShowMetadata", "Admin/AlterConfigs",
            "Admin/DescribeFeatures", "Admin/DescribeNode",
        ] {
            router.register("/millrace.v1." + method) { call in
                node.handlers.withLock { $0[method] }?(call)
            }
        }
        let logger = Logger(label: "fake") { _ in SwiftLogNoOpLogHandler() }
        let server = try await Listener.start(
            host: "127.0.0.1", port: 0, handlers: [RPCHandler(router, logger: logger)],
            group: group,
            logger: logger)
        let client = try MillraceClient(bootstrap: "127.0.0.1:\(server.port)")
        let result: Result<Void, any Error>
        do {
            result = .success(try await body(node, Admin(client: client)))
        } catch {
            result = .failure(error)
        }
        await client.close()
        await server.stop(grace: .zero)
        try await group.shutdownGracefully()
        try result.get()
    }

    func respond<Request: Message & Sendable, Response: Message & Sendable>(
        _ method: String, _ body: @escaping @Sendable (Request) -> Result<Response, Failure>
    ) {
        handlers.withLock { handlers in
            handlers[method] = { call in
                guard let request = try? call.decode(Request.self) else { return }
                self.last.withLock { $0 = request }
                switch body(request) {
                case .success(let response): call.respond(response)
                case .failure(let error): call.fail(error)
                }
            }
        }
    }

    func request<Request: Message>() throws -> Request {
        try #require(last.withLock { $0 } as? Request)
    }
}

extension WireQuorumReplica {
    fileprivate static func voter(_ id: Int32) -> WireQuorumReplica {
        var voter = WireQuorumReplica()
        voter.id = id
        voter.host = "c4"
        voter.port = 9093
        return voter
    }
}
