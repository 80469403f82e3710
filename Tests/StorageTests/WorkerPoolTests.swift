import Glibc
import Storage
import Synchronization
import Testing

@Suite struct WorkerPoolTests {
    private final class Events: Sendable {
        private let values = Mutex<[String]>([])

        var all: [String] { values.withLock { $0 } }

        func add(_ event: String) { values.withLock { $0.append(event) } }
        func wait(for event: String) { while !all.contains(event) { usleep(1_000) } }
    }

    @Test func oneThreadRunsJobsInOrder() async {
        let (pool, events) = (WorkerPool(name: "test", threads: 1), Events())
        for name in ["a", "b"] { pool.run { events.add(name) } }
        await pool.runAndWait { events.add("c") }
        #expect(events.all == ["a", "b", "c"])
        await pool.shutdown()
    }

    @Test func aBlockedJobOccupiesOnlyOneThread() async {
        let (pool, events) = (WorkerPool(name: "test", threads: 2), Events())
        pool.run { events.wait(for: "second") }
        await pool.runAndWait { events.add("second") }
        await pool.shutdown()
    }

    @Test func shutdownSkipsQueuedRunsAndWaitsForSubmittedJobs() async {
        let (pool, events) = (WorkerPool(name: "test", threads: 1), Events())
        pool.submit { _ in events.wait(for: "stopped") }
        pool.run { events.add("skipped") }
        pool.submit { events.add("stopping: \($0)") }
        pool.stop()
        events.add("stopped")
        await pool.shutdown()
        #expect(events.all == ["stopped", "stopping: true"])
    }

    @Test func aPoolThatHasShutDownCallsJobsAtOnce() async {
        let (pool, events) = (WorkerPool(name: "test", threads: 1), Events())
        await pool.shutdown()
        pool.run { events.add("skipped") }
        pool.submit { events.add("stopping: \($0)") }
        #expect(events.all == ["stopping: true"])
    }
}
