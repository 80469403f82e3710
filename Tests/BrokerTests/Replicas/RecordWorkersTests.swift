import NIOCore
import NIOPosix
import Network
import Synchronization
import Testing

@testable import Replicas

@Suite struct RecordWorkersTests {
    private final class Connection {}

    private let first = Connection()
    private let second = Connection()
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    private func perform<Value: Sendable>(
        _ workers: RecordWorkers, for connection: Connection, maxBytes: Int = 1,
        _ work: @escaping @Sendable () -> Value
    ) -> EventLoopFuture<Value?> {
        let promise = loop.makePromise(of: Value?.self)
        workers.perform(
            for: ObjectIdentifier(connection), maxBytes: maxBytes, on: loop, work
        ) { promise.succeed($0) }
        return promise.futureResult
    }

    @Test func aConnectionsJobsRunInOrderWithoutBlockingOthers() async throws {
        let workers = RecordWorkers(memory: MemoryBudget(), threads: 2)
        let gate = loop.makePromise(of: Void.self)
        let order = Mutex<[Int]>([])
        let slow = perform(workers, for: first) { try? gate.futureResult.wait() }
        let later = (0..<10).map { number in
            perform(workers, for: first) { order.withLock { $0.append(number) } }
        }
        #expect(try await perform(workers, for: second) { 7 }.get() == 7)
        #expect(order.withLock { $0.isEmpty })
        gate.succeed()
        _ = try await slow.get()
        for future in later { _ = try await future.get() }
        #expect(order.withLock { $0 } == Array(0..<10))
        await workers.stop()
    }

    @Test func workWaitsForMemoryUnlessNothingElseRuns() async throws {
        var limits = MemoryLimits()
        limits.requests = 200
        let memory = MemoryBudget(limits)
        let workers = RecordWorkers(memory: memory, threads: 2)
        #expect(workers.maxBytes == 100)
        let gate = loop.makePromise(of: Void.self)
        let held = Mutex<[Int]>([])
        let large = perform(workers, for: first, maxBytes: 300) {
            held.withLock { $0.append(memory.usage(of: .decompression).bytes) }
            try? gate.futureResult.wait()
        }
        let small = perform(workers, for: second, maxBytes: 50) {
            held.withLock { $0.append(memory.usage(of: .decompression).bytes) }
        }
        gate.succeed()
        _ = try await large.get()
        _ = try await small.get()
        #expect(held.withLock { $0 } == [300, 50])
        await workers.stop()
        #expect(memory.usage(of: .decompression).bytes == 0)
    }

    @Test func aCancelledJobDoesNotRun() async throws {
        let workers = RecordWorkers(memory: MemoryBudget(), threads: 2)
        let gate = loop.makePromise(of: Void.self)
        let slow = perform(workers, for: first) { try? gate.futureResult.wait() }
        let result = loop.makePromise(of: Int?.self)
        let ticket = workers.perform(for: ObjectIdentifier(first), maxBytes: 1, on: loop) {
            7
        } then: {
            result.succeed($0)
        }
        ticket.cancel()
        gate.succeed()
        _ = try await slow.get()
        #expect(try await result.futureResult.get() == nil)
        await workers.stop()
        #expect(try await perform(workers, for: first) { 7 }.get() == nil)
    }
}
