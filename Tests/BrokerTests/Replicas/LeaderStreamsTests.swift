import Essentials
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Replicas

/// How the fetchers of two event loops connect to leaders of different versions.
@Suite struct LeaderStreamsTests {
    /// Records what is sent to the leader.
    private final class Connection: LeaderConnection {
        let onEvent: @Sendable (LeaderEvent) -> Void
        let requests = Mutex<[ReplicaFetchRequest]>([])
        let consumedBytes = Mutex(0)
        let isClosed = Mutex(false)

        init(_ onEvent: @escaping @Sendable (LeaderEvent) -> Void) { self.onEvent = onEvent }

        func send(_ request: ReplicaFetchRequest) { requests.withLock { $0.append(request) } }
        func consumed(_ bytes: Int) { consumedBytes.withLock { $0 += bytes } }
        func close() { isClosed.withLock { $0 = true } }
    }

    private final class Harness: Sendable {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let opened = Mutex<[Connection]>([])
        /// The events of each fetcher: "lost", or the partitions of a response.
        let events = Mutex<[[String]]>([[], []])

        var connections: [Connection] { opened.withLock { $0 } }

        func makeStreams(count: Int = 2) -> LeaderStreams {
            LeaderStreams(eventLoops: Array(repeating: loop, count: count)) { _, _, _, onEvent in
                let connection = Connection(onEvent)
                self.opened.withLock { $0.append(connection) }
                return connection
            }
        }

        /// Runs `body` on the loop, and waits for the tasks that follow from it.
        @discardableResult
        func run<T: Sendable>(_ body: @escaping @Sendable () -> T) async throws -> T {
            let result = try await loop.submit(body).get()
            for _ in 0..<2 { try await loop.submit {}.get() }
            return result
        }

        func connect(_ shard: Int, _ streams: LeaderStreams) async throws -> any LeaderConnection {
            try await run {
                streams.connector(for: shard)("leader", 1, self.loop) { event in
                    let text =
                        switch event {
                        case .lost: "lost"
                        case .responses(let response, _):
                            "\(response.partitions.map(\.id.partition))"
                        }
                    self.events.withLock { $0[shard].append(text) }
                }
            }
        }

        /// Responds on the newest connection with 10 bytes for each partition, in a message of 100 bytes.
        func respond(_ partitions: [Int32] = [], isOld: Bool) async throws {
            let response = ReplicaFetchResponse(
                partitions: partitions.map {
                    FollowerResponse(
                        id: TopicPartition(topic: .zero, partition: $0), leaderEpoch: 0,
                        fetchOffset: 0, highWatermark: 0, logStartOffset: 0, hasMore: false,
                        content: .batches(ByteBuffer(repeating: 0, count: 10)))
                }, acceptsParallelStreams: !isOld)
            try await run { self.connections.last?.onEvent(.responses(response, size: 100)) }
        }

        func takeEvents() -> [[String]] {
            events.withLock { events in
                defer { events = [[], []] }
                return events
            }
        }

        /// Returns streams that have found out that the leader is old.
        func makeSharedStreams() async throws -> LeaderStreams {
            let streams = makeStreams()
            _ = try await connect(0, streams)
            try await respond(isOld: true)
            #expect(takeEvents() == [["lost"], []])
            opened.withLock { $0 = [] }
            return streams
        }
    }

    private let harness = Harness()

    @Test func eachEventLoopHasItsOwnConnection() async throws {
        let streams = harness.makeStreams()
        for shard in 0..<2 {
            _ = try await harness.connect(shard, streams)
            try await harness.respond(isOld: false)
        }
        #expect(harness.connections.count == 2)
        #expect(harness.takeEvents() == [["[]"], ["[]"]])
    }

    @Test func manyEventLoopsShareEightConnections() async throws {
        let streams = harness.makeStreams(count: 20)
        for shard in 0..<20 {
            let connection = try await harness.connect(shard, streams)
            try await harness.run {
                connection.send(
                    ReplicaFetchRequest(
                        clusterID: "", follower: 1, brokerEpoch: 1, maxBytes: 5, updates: [],
                        streamID: shard + 1))
            }
        }
        let ids = harness.connections.map { $0.requests.withLock { Set($0.map(\.streamID)) } }
        #expect(ids == (1...8).map { [$0] })
    }

    @Test func aSharedStreamStaysOpenUntilItsLastFetcherLeaves() async throws {
        let streams = try await harness.makeSharedStreams()
        let first = try await harness.connect(0, streams)
        let second = try await harness.connect(1, streams)
        try await harness.respond([0, 2], isOld: true)
        _ = harness.takeEvents()
        try await harness.run { first.leave() }
        #expect(harness.connections.map { $0.consumedBytes.withLock { $0 } } == [100])
        #expect(harness.connections.map { $0.isClosed.withLock { $0 } } == [false])
        try await harness.run { second.leave() }
        #expect(harness.connections.map { $0.isClosed.withLock { $0 } } == [true])
        #expect(harness.takeEvents() == [[], []])
    }

    @Test func anOldLeaderGetsOneStreamWhoseResponsesAreDistributed() async throws {
        let streams = try await harness.makeSharedStreams()
        _ = try await harness.connect(0, streams)
        try await harness.respond(isOld: true)
        let second = try await harness.connect(1, streams)
        try await harness.respond([0, 1, 3], isOld: true)
        #expect(harness.takeEvents() == [["[]", "[0]"], ["[]", "[1, 3]"]])
        let connection = try #require(harness.connections.first)
        #expect(harness.connections.count == 1)
        #expect(connection.consumedBytes.withLock { $0 } == 170)
        try await harness.run {
            second.consumed(20)
            second.send(
                ReplicaFetchRequest(
                    clusterID: "", follower: 1, brokerEpoch: 1, maxBytes: 5, updates: [],
                    streamID: 2))
        }
        #expect(connection.consumedBytes.withLock { $0 } == 190)
        #expect(
            connection.requests.withLock { $0.map { [$0.streamID, $0.maxBytes] } } == [[0, 10]])
    }

    @Test func closingOnePartOfASharedStreamEndsItForAll() async throws {
        let streams = try await harness.makeSharedStreams()
        let first = try await harness.connect(0, streams)
        let second = try await harness.connect(1, streams)
        try await harness.run { first.close() }
        #expect(harness.takeEvents()[1] == ["lost"])
        _ = try await harness.connect(0, streams)
        // A late close of the old stream leaves the new one alone.
        try await harness.run { second.close() }
        #expect(harness.connections.map { $0.isClosed.withLock { $0 } } == [true, false])
    }

    @Test func anUpgradedLeaderGetsParallelStreamsAgain() async throws {
        let streams = try await harness.makeSharedStreams()
        _ = try await harness.connect(0, streams)
        try await harness.respond(isOld: false)
        #expect(harness.takeEvents() == [["lost"], []])
        for shard in 0..<2 { _ = try await harness.connect(shard, streams) }
        #expect(harness.connections.count == 3)
    }
}
