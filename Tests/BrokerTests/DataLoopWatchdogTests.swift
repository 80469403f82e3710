import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Node

@Suite struct DataLoopWatchdogTests {
    /// A task that schedules itself again until it is ended, so that its loop never polls a socket.
    private final class Spinner: Sendable {
        let isEnded = Atomic(false)

        func spin(on loop: any EventLoop) {
            if !isEnded.load(ordering: .relaxed) { loop.execute { self.spin(on: loop) } }
        }
    }

    @Test("C16", .timeLimit(.minutes(5)))
    func aLoopThatRunsTasksButNeverPollsIsStalledUntilItDoes() async throws {
        let watchdog = DataLoopWatchdog(timeout: .seconds(2))
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: watchdog)
        let (loop, spinner) = (group.next(), Spinner())
        try await loop.submit { spinner.spin(on: loop) }.get()
        for expected in [0, 0, 1] {
            watchdog.check([loop], interval: .seconds(1))
            try await loop.submit {}.get()
            #expect(watchdog.stalledLoops == expected)
        }
        spinner.isEnded.store(true, ordering: .relaxed)
        while watchdog.problem != nil { try await Task.sleep(for: .milliseconds(1)) }
        try await group.shutdownGracefully()
    }

    @Test(.timeLimit(.minutes(5))) func aStallIsAFindingBeforeTheBrokerIsFenced() async throws {
        let watchdog = DataLoopWatchdog(timeout: .seconds(10))
        // The watchdog is not this group's delegate, so it never sees a tick.
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        for isReported in [false, false, true] {
            watchdog.check([loop], interval: .seconds(1))
            #expect((watchdog.finding != nil) == isReported)
        }
        #expect(watchdog.problem == nil)
        try await group.shutdownGracefully()
    }
}
