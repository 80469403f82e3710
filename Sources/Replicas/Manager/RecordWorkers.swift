import DequeModule
package import NIOCore
import Network
import Storage
import Synchronization

/// A thread pool for work whose cost the request size does not bound: decompression, compression and conversion.
///
/// Each connection's jobs run in order, and connections are served round-robin, so that none can starve another. A job
/// reserves its memory in the `decompression` pool, and waits for that unless nothing else is running.
package final class RecordWorkers: Sendable {
    /// A handle for cancelling a job.
    package final class Ticket: Sendable {
        // Locked, because one thread may cancel the job while another starts it.
        private let work: Mutex<(@Sendable () -> Void)?>

        fileprivate init(_ work: @escaping @Sendable () -> Void) {
            self.work = Mutex(work)
        }

        /// Prevents the job from starting, and releases what it captured.
        package func cancel() { work.withLock { $0 = nil } }

        fileprivate func take() -> (@Sendable () -> Void)? {
            work.withLock { work in
                defer { work = nil }
                return work
            }
        }
    }

    private struct Job: Sendable {
        var ticket: Ticket
        var connection: ObjectIdentifier
        var maxBytes: Int
        /// Called instead of the work after a cancellation or at shutdown.
        var abandon: @Sendable () -> Void
    }

    private struct State {
        /// The queued jobs by connection; an entry also exists while a job runs.
        var waiting: [ObjectIdentifier: Deque<Job>] = [:]
        /// The connections with queued jobs and no running one, in round-robin order.
        var runQueue = Deque<ObjectIdentifier>()
        var running = 0
        var isStopped = false
    }

    private let memory: MemoryAccount
    private let pool: WorkerPool
    private let state = Mutex(State())

    init(memory: MemoryBudget, threads: Int = max(2, System.coreCount / 2)) {
        self.memory = memory.makeInternalAccount()
        pool = WorkerPool(name: "record-worker", threads: threads)
    }

    /// The most memory that one job may use.
    var maxBytes: Int { memory.budget.limits[.decompression] }

    /// Runs `work` on a worker thread and calls `completion` on `eventLoop`, in order for each connection.
    ///
    /// The result is `nil` if the job was cancelled, or the broker stopped, before it started.
    /// - Parameter maxBytes: the most memory that `work` uses.
    @discardableResult
    package func perform<Value: Sendable>(
        for connection: ObjectIdentifier, maxBytes: Int, on eventLoop: any EventLoop,
        _ work: @escaping @Sendable () -> Value,
        then completion: @escaping @Sendable (Value?) -> Void
    ) -> Ticket {
        let ticket = Ticket {
            let value = work()
            eventLoop.execute { completion(value) }
        }
        let job = Job(ticket: ticket, connection: connection, maxBytes: maxBytes) {
            eventLoop.execute { completion(nil) }
        }
        let isStopped = state.withLock { state in
            if state.isStopped { return true }
            if state.waiting[connection] == nil { state.runQueue.append(connection) }
            state.waiting[connection, default: Deque()].append(job)
            return false
        }
        if isStopped {
            job.abandon()
        } else {
            startWork()
        }
        return ticket
    }

    /// Abandons the queued jobs and waits for the running ones.
    func stop() async {
        let left = state.withLock { state in
            defer {
                state.waiting = [:]
                state.runQueue = []
                state.isStopped = true
            }
            return state.waiting.values.flatMap { $0 }
        }
        for job in left { job.abandon() }
        await pool.shutdown()
    }

    /// Starts as many jobs as threads and memory allow.
    private func startWork() {
        while let job = next() {
            pool.submit { [self] isStopping in
                if !isStopping, let work = job.ticket.take() {
                    work()
                } else {
                    job.abandon()
                }
                jobCompleted(job)
            }
        }
    }

    private func next() -> Job? {
        state.withLock { state in
            guard state.running < pool.threadCount, let connection = state.runQueue.first,
                let job = state.waiting[connection]?.first
            else { return nil }
            // The only job may exceed the limit, because no other job would release memory for it.
            if state.running == 0 {
                memory.take(job.maxBytes, from: .decompression)
            } else if !memory.reserve(job.maxBytes, in: .decompression) {
                return nil
            }
            state.runQueue.removeFirst()
            state.waiting[connection]?.removeFirst()
            state.running += 1
            return job
        }
    }

    private func jobCompleted(_ job: Job) {
        memory.release(job.maxBytes, to: .decompression)
        state.withLock { state in
            state.running -= 1
            if state.waiting[job.connection]?.isEmpty == false {
                state.runQueue.append(job.connection)
            } else {
                state.waiting[job.connection] = nil
            }
        }
        startWork()
    }
}
