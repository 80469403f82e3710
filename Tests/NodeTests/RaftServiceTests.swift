import Configuration
import Essentials
import Logging
import NIOCore
import NIOPosix
import Network
import Quorum
import RPC
import Raft
import Synchronization
import Testing

@testable import NodeCore

/// Round trips of Raft messages over a real connection.
struct RaftServiceTests {
    private static let clusterID = "test-cluster-0000000000"
    private static let directory = DirectoryID.random()
    private static let quiet = Logger(label: "raft") { _ in SwiftLogNoOpLogHandler() }

    /// Responds to every request with the same result, and returns the requests received.
    private func withServer(
        responding result: Result<PeerResponse, Failure>,
        _ body: (_ server: Endpoint, _ loop: any EventLoop) async throws -> Void
    ) async throws -> [PeerRequest] {
        let group = MultiThreadedEventLoopGroup.singleton
        let received = Mutex<[PeerRequest]>([])
        var router = Router()
        RaftService { request, clusterID, completion in
            #expect(clusterID == Self.clusterID)
            received.withLock { $0.append(request) }
            completion(result)
        }.register(in: &router)
        let server = try await Listener.start(
            host: "127.0.0.1", port: 0, handlers: [RPCHandler(router, logger: Self.quiet)],
            group: group,
            logger: Self.quiet)
        do {
            try await body(Endpoint(host: "127.0.0.1", port: server.port), group.next())
        } catch {
            await server.stop(grace: .zero)
            throw error
        }
        await server.stop(grace: .zero)
        return received.withLock { $0 }
    }

    private func send(
        _ request: PeerRequest, at server: Endpoint, on loop: any EventLoop
    ) async -> Result<PeerResponse, Failure> {
        await withCheckedContinuation { continuation in
            loop.execute {
                let peers = RaftPeers(
                    clusterID: Self.clusterID, eventLoop: loop, logger: Self.quiet)
                peers.sendRequest(2, at: server, request, timeout: .seconds(30)) { result in
                    peers.close()
                    continuation.resume(returning: result)
                }
            }
        }
    }

    private static let replica = ReplicaKey(id: 1, directory: directory)
    private static let voter = Voter(id: 1, directory: directory, host: "here", port: 9)
    private static let leader = Endpoint(host: "leader", port: 7)
    private static let batches = ByteBuffer(string: "batches")

    /// Every kind of request, with a response.
    private static let exchanges: [(PeerRequest, PeerResponse)] = [
        (
            PeerRequest(
                .raft(
                    .vote(
                        VoteRequest(
                            candidate: replica, epoch: 5, lastEpoch: 4, endOffset: 30,
                            isPreVote: true, voter: ReplicaKey(id: 2), isStateIntact: false)))),
            PeerResponse(
                .raft(
                    .vote(
                        VoteResponse(
                            epoch: 6, leader: 3, isGranted: true, isStateIntact: true,
                            logEnd: EpochEnd(epoch: 4, endOffset: 31)))),
                leaderEndpoint: leader)
        ),
        (
            PeerRequest(
                .raft(
                    .beginQuorumEpoch(BeginQuorumEpochRequest(leader: 1, epoch: 5, voter: replica))
                ), leaderEndpoint: leader),
            PeerResponse(.raft(.beginQuorumEpoch(EpochResponse(epoch: 5, leader: 1))))
        ),
        (
            PeerRequest(
                .raft(
                    .endQuorumEpoch(
                        EndQuorumEpochRequest(leader: 1, epoch: 5, preferredSuccessors: [3, 2])))),
            PeerResponse(.raft(.endQuorumEpoch(EpochResponse(epoch: 5, leader: nil))))
        ),
        (
            PeerRequest(
                .raft(
                    .fetch(
                        FetchRequest(
                            replica: replica, epoch: 5, fetchOffset: 30, lastFetchedEpoch: 4,
                            highWatermark: 29, maxWait: .milliseconds(500), isDurable: false))),
                maxBytes: 4_000, metadataLevels: 1...3),
            PeerResponse(
                .raft(
                    .fetch(
                        FetchResponse(
                            epoch: 5, leader: 2,
                            outcome: .records([], highWatermark: 31, logStartOffset: 8)))),
                bytes: batches, leaderEndpoint: leader)
        ),
        (
            PeerRequest(
                .raft(
                    .fetchSnapshot(
                        FetchSnapshotRequest(
                            replica: replica, epoch: 5,
                            snapshot: SnapshotID(endOffset: 20, epoch: 3), position: 100))),
                maxBytes: 512),
            PeerResponse(
                .raft(
                    .fetchSnapshot(
                        FetchSnapshotResponse(
                            epoch: 5, leader: 2,
                            outcome: .chunk(
                                position: 100, count: Int64(batches.readableBytes), size: 900)))),
                bytes: batches, leaderEndpoint: leader)
        ),
        (
            PeerRequest(.updateVoter(voter, epoch: 5)),
            PeerResponse(.updateVoter(EpochResponse(epoch: 5, leader: 2)))
        ),
    ]

    @Test(arguments: exchanges)
    func requestAndResponseRoundTrip(
        request: PeerRequest, response: PeerResponse
    ) async throws {
        let received = try await withServer(responding: .success(response)) { server, loop in
            let result = try await send(request, at: server, on: loop).get()
            #expect(result == response)
        }
        #expect(received == [request])
    }

    @Test(arguments: [
        FetchResponse.Outcome.diverging(EpochEnd(epoch: 3, endOffset: 12)),
        .snapshot(SnapshotID(endOffset: 20, epoch: 3)), .notLeader, .fencedEpoch, .unknownEpoch,
        .offsetOutOfRange, .unavailable,
    ])
    func everyFetchOutcomeRoundTrips(outcome: FetchResponse.Outcome) async throws {
        let response = PeerResponse(
            .raft(.fetch(FetchResponse(epoch: 5, leader: nil, outcome: outcome))))
        _ = try await withServer(responding: .success(response)) { server, loop in
            let result = await send(Self.exchanges[3].0, at: server, on: loop)
            #expect(result == .success(response))
        }
    }

    @Test func aRejectionCarriesItsReason() async throws {
        let failure = Failure(.inconsistentClusterID, "this is another cluster")
        _ = try await withServer(responding: .failure(failure)) { server, loop in
            let result = await send(Self.exchanges[0].0, at: server, on: loop)
            #expect(throws: failure) { try result.get() }
        }
    }

    @Test func malformedRequestsAreRejected() async throws {
        let response = Self.exchanges[0].1
        let received = try await withServer(responding: .success(response)) { server, loop in
            let client = RPCClient(
                host: server.host, port: server.port, eventLoop: loop, logger: Self.quiet)
            for path in [
                "Vote", "BeginQuorumEpoch", "EndQuorumEpoch", "Fetch", "FetchSnapshot",
                "UpdateVoter",
            ] {
                let garbage = ByteBuffer(bytes: [0xFF, 0xFF, 0xFF, 0xFF, 0x0F, 0x01])
                let result = await withCheckedContinuation { continuation in
                    client.unary(
                        "/millrace.internal.v1.Raft/\(path)", [garbage], timeout: .seconds(30)
                    ) { continuation.resume(returning: $0) }
                }
                #expect(throws: Failure.self) { try result.get() }
            }
            client.close()
        }
        #expect(received == [])
    }
}
