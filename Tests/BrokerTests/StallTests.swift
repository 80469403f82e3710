import Essentials
import Foundation
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import NodeCore
@testable import Replicas

@Suite struct StallTests {
    @Test func onlyAnOffsetThatIsStuckTooLongIsReported() {
        var detector = StallDetector()
        func update(at second: Int, _ offset: Offset?) -> [String] {
            let samples = offset.map {
                StallDetector.Sample(
                    subject: StallDetector.Subject(partition: "my-topic-3", kind: .follower(2)),
                    offset: $0, limit: .seconds(10))
            }
            return detector.update(samples.map { [$0] } ?? [], now: .zero + .seconds(second))
        }
        #expect(update(at: 0, 5) == [])
        #expect(update(at: 10, 6) == [])
        #expect(update(at: 19, 6) == [])
        #expect(
            update(at: 20, 6) == [
                "the out-of-sync replica of my-topic-3 on broker 2 has been stuck at offset 6 for 10 s; see "
                    + "`millrace topic describe my-topic` and the log of broker 2"
            ])
        #expect(update(at: 25, nil) == [])
        #expect(update(at: 30, 6) == [])
    }

    @Test func aCleanerRoundThatDoesNotEndIsReported() async throws {
        try await ReplicaCluster.run(
            brokers: [1], configure: { $0.cleaner.backoff = .milliseconds(20) }
        ) { cluster in
            let manager = try cluster.manager(1)
            let loop = try #require(manager.shards.first).eventLoop
            let start = SystemClock.now
            let release = DispatchSemaphore(value: 0)
            defer { release.signal() }
            // Each round starts by collecting the logs of all shards.
            loop.execute { release.wait() }
            try await cluster.eventually("the stall is reported") {
                manager.cleaner.problems(now: SystemClock.now + .seconds(60)).contains {
                    $0.hasPrefix("the log cleaner has made no progress")
                }
            }
            #expect(manager.cleaner.problems(now: start).isEmpty)
            release.signal()
            try await cluster.eventually("the finding is gone") {
                manager.cleaner.problems(now: SystemClock.now + .seconds(60)).isEmpty
            }
        }
    }

    /// Endless tasks whose steps take longer than the pause between them.
    private final class Spinner: Sendable {
        let isStopped = Atomic(false)

        func spin(on loop: any EventLoop) {
            guard !isStopped.load(ordering: .relaxed) else { return }
            let end = NIODeadline.now() + .milliseconds(1)
            while NIODeadline.now() < end {}
            loop.executeYielding { self.spin(on: loop) }
        }
    }

    @Test(.timeLimit(.minutes(1))) func yieldingTasksDoNotStarveSockets() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let spinner = Spinner()
        let accepted = loop.makePromise(of: Void.self)
        let server = try await ServerBootstrap(group: group).childChannelInitializer { channel in
            accepted.succeed()
            return channel.eventLoop.makeSucceededVoidFuture()
        }.bind(host: "127.0.0.1", port: 0).get()
        for _ in 0..<3 { loop.executeYielding { spinner.spin(on: loop) } }
        let timeout = loop.scheduleTask(in: .seconds(30)) {
            accepted.fail(Failure(.requestTimedOut, "the loop never polled its sockets"))
        }
        let client = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(to: try #require(server.localAddress)).get()
        await #expect(throws: Never.self) { try await accepted.futureResult.get() }
        timeout.cancel()
        spinner.isStopped.store(true, ordering: .relaxed)
        try await client.close()
        try await group.shutdownGracefully()
    }
}
