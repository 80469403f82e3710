import Essentials
import NIOCore
import NIOEmbedded
import Synchronization
import Testing

@testable import Network

/// Admission, queueing and eviction (X1, X2).
@Suite struct MemoryBudgetTests {
    private final class World: Sendable {
        let time = Mutex(MonotonicTime.zero)
        let events = Mutex<[String]>([])
        let connections = Mutex<[World]>([])

        func record(_ event: String) { events.withLock { $0.append(event) } }
    }

    private static let megabyte = 1 << 20
    private let world = World()
    private let memory: MemoryBudget
    private var events: [String] { world.events.withLock { $0 } }

    init() {
        var limits = MemoryLimits()
        (limits.requests, limits.responses) = (16 << 20, 16 << 20)
        (limits.unauthenticated, limits.minLimit) = (1 << 20, 4 << 20)
        memory = MemoryBudget(limits) { [world] in world.time.withLock { $0 } }
    }

    private func pass(_ time: Duration) { world.time.withLock { $0 = $0 + time } }

    private func open(_ name: String, host: String = "h", isAuthenticated: Bool = true)
        -> MemoryAccount
    {
        let connection = World()
        world.connections.withLock { $0.append(connection) }
        let caller = Caller(
            address: "\(host):1", listener: "L", connection: ObjectIdentifier(connection))
        let account = memory.openAccount(for: caller) { [world] in world.record("evict \(name)") }
        if isAuthenticated { account.authenticate() }
        return account
    }

    private func queue(_ megabytes: Int, _ name: String, _ account: MemoryAccount) -> Bool {
        account.admit(megabytes << 20) { [world] in world.record("admit \(name)") }
    }

    @Test func largeRequestsWaitInOrderAndSmallOnesPass() {
        let (a, b, c, small) = (open("a"), open("b"), open("c"), open("small"))
        #expect(queue(7, "a", a))
        #expect(!queue(6, "b", b) && !queue(3, "c", c) && !queue(6, "b", b))
        #expect(small.admit(10_000) {})
        a.release(7 << 20)
        #expect(events == ["admit b"])
        #expect(queue(6, "b", b))
        b.close()
        #expect(events == ["admit b", "admit c"] && queue(3, "c", c))
        #expect(memory.usage(of: .requests).bytes == (3 << 20) + 10_000)
    }

    @Test func onlyStalledConnectionsAreEvictedForOneThatWaits() {
        let (idle, parked, slow) = (open("idle"), open("parked"), open("slow"))
        let (writer, waiter) = (open("writer"), open("waiter"))
        idle.take(100_000)
        for account in [parked, slow, writer] { account.take(4 << 20) }
        writer.beginWrite()
        pass(.seconds(60))
        #expect(events.isEmpty)
        slow.received(Self.megabyte)
        #expect(!queue(3, "waiter", waiter))
        #expect(events == ["evict parked"])
    }

    @Test func atTheLimitTheConnectionThatDoesNotReadIsEvicted() {
        let (nonReader, reader) = (open("deaf"), open("reader"))
        let unread = nonReader.forceReserve(response: 7 << 20)
        pass(.seconds(5))
        let response = reader.forceReserve(response: 10 << 20)
        #expect(events == ["evict deaf"])
        _ = consume unread
        #expect(memory.usage(of: .responses).bytes == response.byteCount)
    }

    @Test func aChargeThatDoesNotFitIsRefusedAndEvictsNoSmallerHolder() {
        let greedy = open("greedy")
        // More than half of the pool.
        #expect(!greedy.charge(9 << 20))
        for name in ["a", "b"] { open(name).take(5 << 20) }
        #expect(!greedy.charge(7 << 20) && greedy.charge(5 << 20))
        #expect(events.isEmpty && memory.usage(of: .requests).refusals == 2)
    }

    @Test func anAuthenticatedNodeIsNeitherRejectedNorEvicted() {
        let (node, client) = (open("node"), open("client"))
        node.exemptFromEviction()
        client.take(15 << 20)
        #expect(node.admit(50 << 20, to: .nodes))
        node.take(20 << 20, from: .responses)
        #expect(events.isEmpty)
    }

    @Test func anAddressThatFloodsThePortLosesItsOwnOldestConnections() {
        let login = open("login", host: "good", isAuthenticated: false)
        login.accept(bytes: PortConnection.fixedBytes)
        #expect(login.admit(5_000))
        for number in 0..<100 {
            pass(.milliseconds(1))
            open("\(number)", host: "bad", isAuthenticated: false)
                .take(PortConnection.fixedBytes, from: .unauthenticated)
            #expect(memory.usage(of: .unauthenticated).bytes <= Self.megabyte)
        }
        #expect(events.count > 80 && events == events.indices.map { "evict \($0)" })
        #expect(memory.usage(of: .requests).bytes == 0)
        login.authenticate()
        #expect(memory.usage(of: .requests).bytes == 5_000)
    }

    @Test func aReconnectStormLetsHandshakesFinish() {
        func connect(_ name: String, host: String = "h") {
            open(name, host: host, isAuthenticated: false).accept(bytes: PortConnection.fixedBytes)
        }
        for number in 0..<16 { connect("\(number)") }
        #expect(events == ["evict 15"])
        connect("other", host: "other")
        pass(.seconds(3))
        connect("late")
        #expect(events == ["evict 15", "evict 0", "evict 1"])
    }

    @Test func requestsThatCannotQueueDoNotPassTheQueue() {
        let (a, b, kafka) = (open("a"), open("b"), open("kafka"))
        #expect(a.admit(7 << 20) && !queue(4, "kafka", kafka) && !b.admit(4 << 20))
        a.release(7 << 20)
        #expect(events == ["admit kafka"] && b.admit(4 << 20))
    }

    @Test func aTrickleIsNoProgressWithALargeRequest() {
        let (slow, waiter) = (open("slow"), open("waiter"))
        #expect(queue(8, "slow", slow))
        pass(.seconds(3))
        slow.received(300_000)
        #expect(queue(4, "waiter", waiter) && events == ["evict slow"])
    }

    @Test func ordinaryRequestsPassAClientThatAnnouncesAndReconnects() {
        let (producer, size) = (open("producer"), 400_000)
        for round in 0..<4 {
            let attackers = (0..<100).map { open("\(round) \($0)") }
            for attacker in attackers { _ = attacker.admit(size) {} }
            if round > 0 {
                for account in [producer, open("new", host: "other")] {
                    #expect(account.admit(size) {})
                    account.release(size)
                }
            }
            for attacker in attackers { attacker.close() }
        }
    }

    @Test func readsWaitAtTheLimitAndOnlyClientsThatDoNotReadAreEvicted() throws {
        var granted: [MemoryBudget.Reservation] = []
        let large = open("large")
        let response = large.forceReserve(response: 8 << 20)
        let consumers = (0..<10).map { open("\($0)") }
        for consumer in consumers {
            let taken = memory.take(Self.megabyte, for: try #require(consumer.id)) { [world] _ in
                world.record("admit")
            }
            if case .granted(let share) = taken { granted.append(share) }
        }
        for share in granted { share.resize(to: Self.megabyte) }
        #expect(granted.count == 6 && events.isEmpty)
        pass(.seconds(2))
        for account in [large] + consumers[1..<6] { account.sent(64 << 10) }
        pass(.seconds(2))
        memory.update { $0.evictForResponseWaiters() }
        #expect(events.filter { $0 != "admit" } == ["evict 0"])
        withExtendedLifetime((response, granted)) {}
    }

    @Test func usageReportsExhaustedTimeAndLargestHolder() {
        let account = open("a", host: "10.0.0.7")
        account.take(9 << 20)
        pass(.seconds(40))
        #expect(memory.usage(of: .requests).exhaustedTime == .seconds(40))
        #expect(memory.largestHolder(of: .requests) == "10.0.0.7")
        account.release(5 << 20)
        #expect(memory.usage(of: .requests).exhaustedTime == .zero)
    }

    @Test(arguments: [1, 2, 3] as [UInt64])
    func underOverloadEveryRequestIsServedAndNoConnectionIsClosed(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        let accounts = (0..<40).map { open("\($0)") }
        var sizes = accounts.map { _ in
            (0..<3).map { _ in Int.random(in: 1...(2 << 20), using: &generator) }
        }
        var held = accounts.map { _ in 0 }
        for _ in 0..<1_000_000 {
            let index = Int.random(in: accounts.indices, using: &generator)
            if held[index] > 0 {
                accounts[index].release(held[index])
                held[index] = 0
            } else if let size = sizes[index].last, accounts[index].admit(size, orQueue: {}) {
                held[index] = sizes[index].removeLast()
            }
            if sizes.allSatisfy(\.isEmpty) { break }
        }
        #expect(sizes.joined().isEmpty && events.isEmpty, "seed \(seed)")
    }

    @Test func largeWritesReachTLSInPartsAndInOrder() throws {
        let channel = EmbeddedChannel(handler: TLSWriteSplitter())
        let bytes = (0..<200_000).map { UInt8(truncatingIfNeeded: $0 / 7) }
        channel.write(ByteBuffer(bytes: bytes[..<10]), promise: nil)
        try channel.writeOutbound(ByteBuffer(bytes: bytes[10...]))
        var sent: [UInt8] = []
        while let part = try channel.readOutbound(as: ByteBuffer.self) {
            #expect(part.readableBytes <= TLSWriteSplitter.partBytes)
            sent += part.readableBytesView
        }
        #expect(sent == bytes)
    }

    @Test func aConnectionKeepsOnlyASmallReceiveBuffer() {
        var pool = NIOPooledRecvBufferAllocator(
            capacity: Int(SocketOptions.maxMessagesPerRead),
            recvAllocator: ReceiveBuffers(size: ReadSize(), account: open("a")))
        func read(_ bytes: Int) -> Int {
            let capacity = pool.buffer(allocator: ByteBufferAllocator()) { $0.capacity }.1
            pool.record(actualReadBytes: min(bytes, capacity))
            return capacity
        }
        #expect((0..<10).map { _ in read(.max) }.last == 512 << 10)
        #expect((0..<20).map { _ in read(10) }.last == ReadSize.small)
    }
}
