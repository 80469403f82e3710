import NIOCore

/// Threads that run blocking jobs in submission order, off the event loops.
///
/// The threads start with the first job, so an unused pool costs nothing. They keep the pool alive until it is stopped.
package final class WorkerPool: @unchecked Sendable {
    // Sendable: the variables are accessed only while `condition` is locked.
    package typealias Job = @Sendable (_ isStopping: Bool) -> Void

    private let name: String
    /// The number of threads that the pool starts with.
    package let threadCount: Int
    private let condition = Condition()
    private var jobs = CircularBuffer<Job>()
    private var liveThreads = 0
    private var isStopping = false
    private var shutdownWaiters: [CheckedContinuation<Void, Never>] = []

    /// - Parameter name: the name of the threads, at most 15 bytes.
    package init(name: String, threads: Int) {
        self.name = name
        threadCount = max(1, threads)
    }

    /// Starts the threads now, so that a limit on the number of threads stops the node at startup and not hours later.
    package func start() { run {} }

    /// Adds threads to a started pool until it has at least `threads`.
    package func grow(to threads: Int) {
        condition.lock()
        defer { condition.unlock() }
        while !isStopping, liveThreads < threads {
            liveThreads += 1
            SystemThread.detach(name: name) { self.work() }
        }
    }

    /// Runs `body` on one of the threads, unless the pool is stopped first.
    package func run(_ body: @escaping @Sendable () -> Void) {
        submit { isStopping in if !isStopping { body() } }
    }

    /// Runs `body` even if the pool is stopped, and returns when it has run.
    package func runAndWait(_ body: @escaping @Sendable () -> Void) async {
        await withCheckedContinuation { continuation in
            submit { _ in
                body()
                continuation.resume()
            }
        }
    }

    /// Calls `job` exactly once: on one of the threads, or on the caller's if the pool has shut down.
    package func submit(_ job: @escaping Job) {
        condition.lock()
        if liveThreads == 0 {
            guard !isStopping else {
                condition.unlock()
                return job(true)
            }
            liveThreads = threadCount
            for _ in 0..<threadCount { SystemThread.detach(name: name) { self.work() } }
        }
        jobs.append(job)
        condition.unlock()
        condition.wakeOne()
    }

    /// Makes the threads exit once the queue is empty, without waiting for them.
    package func stop() {
        condition.lock()
        isStopping = true
        condition.unlock()
        condition.wakeAll()
    }

    /// Stops the pool, and returns when no job is queued or running.
    package func shutdown() async {
        stop()
        await withCheckedContinuation { continuation in
            condition.lock()
            defer { condition.unlock() }
            if liveThreads == 0 { return continuation.resume() }
            shutdownWaiters.append(continuation)
        }
    }

    private func work() {
        while let next = nextJob() { next.job(next.isStopping) }
    }

    /// Blocks until there is a job, or returns `nil` when the thread must exit.
    private func nextJob() -> (job: Job, isStopping: Bool)? {
        condition.lock()
        defer { condition.unlock() }
        while jobs.isEmpty, !isStopping { condition.wait() }
        if let job = jobs.popFirst() { return (job, isStopping) }
        liveThreads -= 1
        while liveThreads == 0, let waiter = shutdownWaiters.popLast() { waiter.resume() }
        return nil
    }
}
