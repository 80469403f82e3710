import Glibc
import Storage
import Synchronization

/// Handles SIGINT and SIGTERM for client commands, so that they can flush and report before exiting.
///
/// After the first signal, the command has one second to finish. A second signal exits immediately.
package enum InterruptHandler {
    /// A self-pipe that the signal handler writes to, so that `poll` can wait for a signal.
    private static let pipe = makePipe()
    private static let signalCount = Atomic<Int>(0)
    private static let firstSignal = Atomic<Int32>(SIGINT)
    /// The grace period after the first signal, in microseconds.
    private static let gracePeriod: UInt32 = 1_000_000

    package static var isRequested: Bool { signalCount.load(ordering: .acquiring) > 0 }

    /// The conventional exit status for the signal: 130 for Ctrl-C.
    package static var exitCode: Int32 { 128 + firstSignal.load(ordering: .relaxed) }

    /// A file descriptor that becomes readable at the first signal.
    static var descriptor: Int32 { pipe.reader }

    /// Installs the handlers, and ignores SIGPIPE so that writing to a closed pipe returns an error.
    ///
    /// - Parameter beforeForcedExit: Called on a dedicated thread if the command outlasts the grace period.
    package static func install(beforeForcedExit: @escaping @Sendable () -> Void = {}) {
        signal(SIGPIPE, SIG_IGN)
        guard pipe.writer >= 0 else { return }  // Creates the pipe before a signal can arrive.
        var action = sigaction()
        action.__sigaction_handler.sa_handler = { InterruptHandler.handleSignal($0) }
        sigaction(SIGINT, &action, nil)
        sigaction(SIGTERM, &action, nil)
        onRequest {
            usleep(gracePeriod)
            beforeForcedExit()
            _exit(exitCode)
        }
    }

    /// Runs `body` on a dedicated thread at the first signal.
    package static func onRequest(_ body: @escaping @Sendable () -> Void) {
        SystemThread.detach(name: "signals") {
            var poll = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
            while Glibc.poll(&poll, 1, -1) < 0, errno == EINTR {}
            body()
        }
    }

    /// Runs in the signal handler, so it may use only atomics, `write` and `_exit`.
    private static func handleSignal(_ number: Int32) {
        if signalCount.load(ordering: .relaxed) == 0 {
            firstSignal.store(number, ordering: .relaxed)
        }
        if signalCount.add(1, ordering: .acquiringAndReleasing).newValue > 1 { _exit(exitCode) }
        var byte: UInt8 = 1
        _ = write(pipe.writer, &byte, 1)
    }

    private static func makePipe() -> (reader: Int32, writer: Int32) {
        var ends: [Int32] = [-1, -1]
        guard Glibc.pipe(&ends) == 0 else { return (-1, -1) }
        for end in ends {
            _ = fcntl(end, F_SETFD, FD_CLOEXEC)
            _ = fcntl(end, F_SETFL, O_NONBLOCK)
        }
        return (ends[0], ends[1])
    }
}
