import NIOCore
import NIOPosix
import Synchronization

/// The event loop on which requests with thousands of elements are handled, so that they delay only each other (X4).
///
/// It has no sockets. Its one thread starts with the first such request, and lives as long as the process.
final class LargeRequestLoop: TaskExecutor {
    static let shared = LargeRequestLoop()

    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    var eventLoop: any EventLoop { group.next() }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}

/// A handler that is queued on an event loop.
///
/// When its client disconnects, the request stops counting against the memory budget, so it must be released at once.
final class QueuedHandler: Sendable {
    // A lock, because the connection's loop cancels what another loop runs.
    private let body: Mutex<(@Sendable () -> Void)?>

    init(_ body: @escaping @Sendable () -> Void) { self.body = Mutex(body) }

    func run() { body.withLock { $0.take() }?() }

    func cancel() { body.withLock { $0 = nil } }
}
