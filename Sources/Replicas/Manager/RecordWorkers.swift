import DequeModule
import Essentials
package import NIOCore
import Port
import Storage
import Synchronization

/// Threads for work on records whose cost the size of a request does not tell: unpacking, compressing, and
/// converting from and to the readable form.
///
/// What one connection asks for is done one after the other, in its order, and connections take turns: so
/// nobody waits for long behind the work that somebody else has caused. The memory that a piece of work may
/// take counts against the pool `decompression`; without room for it the work waits, unless nothing else runs.
package final class RecordWorkers: Sendable {
    /// One piece of work, for whoever may want it no longer.
    package final class Ticket: Sendable {
        // A lock: it is cancelled on one thread and begun on another.
        private let work: Mutex<(@Sendable () -> Void)?>

        fileprivate init(_ work: @escaping @Sendable () -> Void) {
            self.work = Mutex(work)
        }

        /// It isn't begun any more, and what it would have worked on is let go of.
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
        /// Called instead of the work when that is not wanted any more.
        var giveUp: @Sendable () -> Void
    }

    private struct State {
        /// What each connection waits for; there is an entry while something of it runs, too.
        var waiting: [ObjectIdentifier: Deque<Job>] = [:]
        /// The connections of which something waits and nothing runs, in the order of their turns.
        var turns = Deque<ObjectIdentifier>()
        var running = 0
        var isStopped = false
    }

    private let memory: MemoryAccount
    private let pool: WorkerPool
    // A lock, because event loops hand in what threads take out; held for that only.
    private let state = Mutex(State())

    init(memory: MemoryBudget, threads: Int = max(2, System.coreCount / 2)) {
        self.memory = memory.makeInternalAccount()
        pool = WorkerPool(name: "record-worker", threads: threads)
    }

    /// The most memory that a piece of work may take.
    var maxBytes: Int { memory.budget.limits[.decompression] }

    /// Performs `work` on a thread of its own and calls `completion` with the answer on `eventLoop`; with
    /// `nil` if it was cancelled, or the broker stops, before it began.
    ///
    /// Completions come in the order of the calls for the same connection.
    /// - Parameter maxBytes: the most memory that the work takes.
    @discardableResult
    package func perform<Answer: Sendable>(
        for connection: ObjectIdentifier, maxBytes: Int, on eventLoop: any EventLoop,
        _ work: @escaping @Sendable () -> Answer,
        then completion: @escaping @Sendable (Answer?) -> Void
    ) -> Ticket {
        let ticket = Ticket {
            let answer = work()
            eventLoop.execute { completion(answer) }
        }
        let job = Job(ticket: ticket, connection: connection, maxBytes: maxBytes) {
            eventLoop.execute { completion(nil) }
        }
        let isStopped = state.withLock { state in
            if state.isStopped { return true }
            if state.waiting[connection] == nil { state.turns.append(connection) }
            state.waiting[connection, default: Deque()].append(job)
            return false
        }
        if isStopped {
            job.giveUp()
        } else {
            startWork()
        }
        return ticket
    }

    /// Ends the threads, each after the work that it is at.
    func stop() async {
        let left = state.withLock { state in
            defer {
                state.waiting = [:]
                state.turns = []
                state.isStopped = true
            }
            return state.waiting.values.flatMap { $0 }
        }
        for job in left { job.giveUp() }
        await pool.shutdown()
    }

    /// Begins as much as there are threads and memory for.
    private func startWork() {
        while let job = next() {
            pool.submit { [self] isStopping in
                if !isStopping, let work = job.ticket.take() {
                    work()
                } else {
                    job.giveUp()
                }
                ended(job)
            }
        }
    }

    private func next() -> Job? {
        state.withLock { state in
            guard state.running < pool.threadCount, let connection = state.turns.first,
                let job = state.waiting[connection]?.first
            else { return nil }
            // Alone it may go above the limit: nothing else could make room for it.
            if state.running == 0 {
                memory.take(job.maxBytes, from: .decompression)
            } else if !memory.reserve(job.maxBytes, in: .decompression) {
                return nil
            }
            state.turns.removeFirst()
            state.waiting[connection]?.removeFirst()
            state.running += 1
            return job
        }
    }

    private func ended(_ job: Job) {
        memory.release(job.maxBytes, to: .decompression)
        state.withLock { state in
            state.running -= 1
            if state.waiting[job.connection]?.isEmpty == false {
                state.turns.append(job.connection)
            } else {
                state.waiting[job.connection] = nil
            }
        }
        startWork()
    }
}
