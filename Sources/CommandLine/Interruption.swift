import Glibc
import Storage
import Synchronization

/// SIGINT and SIGTERM for the client commands, which end well: flush, report, exit.
///
/// The first signal is noted, and the command has a second to end by itself; the second signal ends the
/// process at once.
enum Interruption {
    /// Both ends of a pipe that a signal writes to, so that `poll` can wait for it.
    private static let pipe = makePipe()
    private static let count = Atomic<Int>(0)
    private static let first = Atomic<Int32>(SIGINT)
    /// Microseconds from the first signal to the end.
    private static let grace: UInt32 = 1_000_000

    static var isRequested: Bool { count.load(ordering: .acquiring) > 0 }

    /// The exit code that a shell reports for a process that the signal has ended: 130 for Ctrl-C.
    static var exitCode: Int32 { 128 + first.load(ordering: .relaxed) }

    /// Becomes readable with the first signal.
    static var descriptor: Int32 { pipe.reader }

    /// Takes over both signals, and ignores SIGPIPE: a closed pipe is then an error of `write`.
    ///
    /// - Parameter lastWords: called on a thread of its own before the process is ended because the
    ///   command did not end by itself.
    static func listen(lastWords: @escaping @Sendable () -> Void = {}) {
        signal(SIGPIPE, SIG_IGN)
        guard pipe.writer >= 0 else { return }  // This makes the pipe before a signal can need it.
        var action = sigaction()
        action.__sigaction_handler.sa_handler = { Interruption.signalled($0) }
        sigaction(SIGINT, &action, nil)
        sigaction(SIGTERM, &action, nil)
        onRequest {
            usleep(grace)
            lastWords()
            _exit(exitCode)
        }
    }

    /// Runs `body` on a thread of its own at the first signal.
    static func onRequest(_ body: @escaping @Sendable () -> Void) {
        SystemThread.detach(name: "signals") {
            var poll = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
            while Glibc.poll(&poll, 1, -1) < 0, errno == EINTR {}
            body()
        }
    }

    /// In a signal handler: atomic values, `write` and `_exit` only.
    private static func signalled(_ number: Int32) {
        if count.load(ordering: .relaxed) == 0 { first.store(number, ordering: .relaxed) }
        if count.add(1, ordering: .acquiringAndReleasing).newValue > 1 { _exit(exitCode) }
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
