import Glibc
import Storage

/// The requests of the outside world that this process end, and the signals that a node survives.
///
/// A handler only writes to a pipe, whose other end a thread reads that does nothing else: so a second
/// SIGTERM or SIGINT ends the process at once, whatever the rest of it is doing. (Blocking the signals
/// for `sigwait` is not enough: the first thread of a Swift program with an asynchronous `main` waits in
/// `sigsuspend`, which lets them through.)
///
/// SIGHUP ends a process in order whose terminal was closed. Otherwise it is ignored, as SIGUSR1 and
/// SIGUSR2 are: scripts send them to have a log or settings read again, which nodes never need.
enum StopRequests {
    /// Starts listening; to be called once.
    ///
    /// - Parameters:
    ///   - parentPipe: a pipe whose other end the parent holds: its end of file means that the parent is
    ///     gone.
    ///   - onIgnored: called with the name of a signal that is ignored.
    ///   - onStop: called with the reason, on a thread of its own; perhaps more than once.
    static func listen(
        parentPipe: Int32? = nil, onIgnored: @escaping @Sendable (_ signal: String) -> Void,
        onStop: @escaping @Sendable (_ reason: String) -> Void
    ) {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else {
            printError("millrace: can't make a pipe: \(systemMessage(errno))")
            _exit(1)
        }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        signalPipe = ends[1]
        let input = ends[0]
        let hadTerminal = hasTerminal()
        SystemThread.detach(name: "signals") {
            var isStopping = false
            while let number = nextByte(from: input).map(Int32.init) {
                switch number {
                case SIGHUP:
                    // The system sends this signal before it closes the terminal.
                    usleep(100_000)
                    if hadTerminal, !hasTerminal() {
                        onStop("its terminal was closed")
                    } else {
                        onIgnored("SIGHUP")
                    }
                case SIGUSR1: onIgnored("SIGUSR1")
                case SIGUSR2: onIgnored("SIGUSR2")
                case _ where isStopping:
                    printError("millrace: signal \(number) again, ending at once")
                    _exit(1)
                default:
                    isStopping = true
                    onStop("signal \(number)")
                }
            }
        }
        // These signals are handled even if the shell had them ignored, as it does with SIGINT for
        // background jobs.
        for number in [SIGTERM, SIGINT, SIGUSR1, SIGUSR2] { signal(number, handleSignal) }
        // SIGHUP stays ignored if it was: `nohup` sets that on purpose.
        if !isIgnored(SIGHUP) { signal(SIGHUP, handleSignal) }
        // Writing to a closed pipe, or a file that is too large, then fails with an error and does not end the process.
        for number in [SIGPIPE, SIGXFSZ] { signal(number, SIG_IGN) }

        guard let parentPipe else { return }
        _ = fcntl(parentPipe, F_SETFD, FD_CLOEXEC)
        SystemThread.detach(name: "parent-watch") {
            while nextByte(from: parentPipe) != nil {}
            onStop("its parent ended")
            // The parent that would end this process after a while is gone, so the process ends itself.
            sleep(parentGoneGrace)
            _exit(1)
        }
    }

    /// Seconds for a clean end after the parent has gone.
    private static let parentGoneGrace: UInt32 = 2

    /// Whether this process belongs to a terminal that still exists.
    private static func hasTerminal() -> Bool {
        let descriptor = open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        close(descriptor)
        return true
    }

    private static func isIgnored(_ number: Int32) -> Bool {
        var action = sigaction()
        sigaction(number, nil, &action)
        // Functions can't be compared, and this one is an address that no function has.
        return unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
            == unsafeBitCast(SIG_IGN, to: Int.self)
    }

    private static func nextByte(from descriptor: Int32) -> UInt8? {
        var byte: UInt8 = 0
        while true {
            let count = read(descriptor, &byte, 1)
            if count == 1 { return byte }
            if count == 0 || errno != EINTR { return nil }
        }
    }
}

/// Set once, before the handler that reads it is in place.
nonisolated(unsafe) private var signalPipe: Int32 = -1

/// Only what a signal handler may do: one `write`, with `errno` left as it was.
private func handleSignal(_ number: Int32) {
    let saved = errno
    var byte = UInt8(truncatingIfNeeded: number)
    _ = write(signalPipe, &byte, 1)
    errno = saved
}
