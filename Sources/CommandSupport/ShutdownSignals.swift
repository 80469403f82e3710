import Glibc
import Storage

/// Handles the signals that shut down a node, and those that it ignores.
///
/// The handler only writes to a pipe that a dedicated thread reads, so a second SIGTERM or SIGINT exits immediately,
/// whatever the rest of the process is doing. Blocking the signals for `sigwait` would not work: with an async `main`,
/// the main thread waits in `sigsuspend`, which unblocks them.
///
/// SIGHUP triggers a graceful shutdown if the terminal was closed. Otherwise it is ignored, like SIGUSR1 and SIGUSR2:
/// scripts send these to reopen logs or reload configuration, which nodes never need.
package enum ShutdownSignals {
    /// Installs the signal handlers; must be called only once.
    ///
    /// - Parameters:
    ///   - parentPipe: A pipe that reaches end-of-file when the parent process exits.
    ///   - onIgnored: Called with the name of an ignored signal.
    ///   - onStop: Called with the reason on a dedicated thread, possibly more than once.
    package static func install(
        parentPipe: Int32? = nil, onIgnored: @escaping @Sendable (_ signal: String) -> Void,
        onStop: @escaping @Sendable (_ reason: String) -> Void
    ) {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else {
            printError("millrace: can't create a pipe: \(systemMessage(errno))")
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
                    // The kernel sends SIGHUP before it closes the terminal.
                    usleep(100_000)
                    if hadTerminal, !hasTerminal() {
                        onStop("its terminal was closed")
                    } else {
                        onIgnored("SIGHUP")
                    }
                case SIGUSR1: onIgnored("SIGUSR1")
                case SIGUSR2: onIgnored("SIGUSR2")
                case _ where isStopping:
                    printError(
                        "millrace: received signal \(number) during shutdown; exiting immediately")
                    _exit(1)
                default:
                    isStopping = true
                    onStop("signal \(number)")
                }
            }
        }
        // Handle these even if they were inherited as ignored, as SIGINT is for a shell's background jobs.
        for number in [SIGTERM, SIGINT, SIGUSR1, SIGUSR2] { signal(number, handleSignal) }
        // An inherited ignored SIGHUP stays ignored, because `nohup` sets that deliberately.
        if !isIgnored(SIGHUP) { signal(SIGHUP, handleSignal) }
        // Make writes to a closed pipe or beyond the file size limit return errors instead of killing the process.
        for number in [SIGPIPE, SIGXFSZ] { signal(number, SIG_IGN) }

        guard let parentPipe else { return }
        _ = fcntl(parentPipe, F_SETFD, FD_CLOEXEC)
        SystemThread.detach(name: "parent-watch") {
            while nextByte(from: parentPipe) != nil {}
            onStop("its parent process exited")
            // No parent is left to kill this process if the shutdown hangs, so enforce the timeout here.
            sleep(orphanGracePeriod)
            _exit(1)
        }
    }

    /// The seconds allowed for a graceful shutdown after the parent has exited.
    private static let orphanGracePeriod: UInt32 = 2

    /// Returns whether this process still has a controlling terminal.
    private static func hasTerminal() -> Bool {
        let descriptor = open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        close(descriptor)
        return true
    }

    private static func isIgnored(_ number: Int32) -> Bool {
        var action = sigaction()
        sigaction(number, nil, &action)
        // Function pointers are not `Equatable`, and SIG_IGN is only a sentinel address, so compare the bit patterns.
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

/// The write end of the self-pipe, set once before the handler is installed.
nonisolated(unsafe) private var signalPipe: Int32 = -1

/// Forwards a signal in an async-signal-safe way: one `write`, with `errno` preserved.
private func handleSignal(_ number: Int32) {
    let saved = errno
    var byte = UInt8(truncatingIfNeeded: number)
    _ = write(signalPipe, &byte, 1)
    errno = saved
}
