import DequeModule
import NIOCore
import Storage
import Synchronization

/// A thread pool for the blocking reads of one disk, which keeps them off the event loops.
///
/// Partitions are served round-robin, however many readers each has. The queue holds at most one read per request.
final class DiskReads: Sendable {
    /// A handle for cancelling one read.
    final class Ticket: Sendable {
        private let flag = Atomic<Bool>(false)

        /// Skips the read unless it has already started.
        func cancel() { flag.store(true, ordering: .relaxed) }

        var isCancelled: Bool { flag.load(ordering: .relaxed) }
    }

    private struct Job: Sendable {
        var ticket: Ticket
        var body: @Sendable () -> Void
    }

    private struct State {
        var waiting: [ObjectIdentifier: Deque<Job>] = [:]
        /// The partitions with queued reads, in round-robin order.
        var rotation = Deque<ObjectIdentifier>()
        var isStopped = false
    }

    private let pool: WorkerPool
    // Event loops enqueue and pool threads dequeue.
    private let state = Mutex(State())

    init(threads: Int = 4) {
        pool = WorkerPool(name: "disk-read", threads: threads)
    }

    /// Performs `read` and calls `completion` on `eventLoop`, unless the read is cancelled or the broker stops first.
    func perform<Value>(
        _ read: ColdRead<Value>, of partition: ObjectIdentifier, on eventLoop: any EventLoop,
        then completion: @escaping @Sendable (ColdRead<Value>.Outcome) -> Void
    ) -> Ticket {
        let ticket = Ticket()
        let job = Job(ticket: ticket) {
            let outcome = read.perform()
            eventLoop.execute { completion(outcome) }
        }
        state.withLock { state in
            guard !state.isStopped else { return }
            let isFirst = state.waiting[partition] == nil
            state.waiting[partition, default: Deque()].append(job)
            if isFirst { state.rotation.append(partition) }
        }
        // One pool job per read, but each job takes the next read in round-robin order.
        pool.run { [self] in
            if let job = next(), !job.ticket.isCancelled { job.body() }
        }
        return ticket
    }

    /// Drops the queued reads and waits for the running ones.
    func stop() async {
        state.withLock { state in
            state.waiting = [:]
            state.rotation = []
            state.isStopped = true
        }
        await pool.shutdown()
    }

    private func next() -> Job? {
        state.withLock { state in
            guard let partition = state.rotation.popFirst(),
                var jobs = state.waiting.removeValue(forKey: partition), let job = jobs.popFirst()
            else { return nil }
            if !jobs.isEmpty {
                state.waiting[partition] = jobs
                state.rotation.append(partition)
            }
            return job
        }
    }
}
