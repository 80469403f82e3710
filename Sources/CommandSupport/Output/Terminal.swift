import Glibc
import Synchronization

/// Draws live views on the terminal's alternate screen, and restores the main screen on exit.
package enum Terminal {
    /// Whether the alternate screen is active; never set again once the process is exiting.
    private static let isOpen = Mutex(false)
    /// Switches to the alternate screen and hides the cursor.
    private static let enterAlternateScreen: StaticString = "\u{1b}[?1049h\u{1b}[?25l"
    private static let leaveAlternateScreen: StaticString = "\u{1b}[?25h\u{1b}[?1049l"

    package static var isInteractive: Bool { isatty(STDOUT_FILENO) == 1 }

    /// The terminal's size, or 80 by 24 if it is unknown.
    static var size: (columns: Int, rows: Int) {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0
        else { return (80, 24) }
        return (Int(size.ws_col), Int(size.ws_row))
    }

    /// Switches to the alternate screen, after which Ctrl-C and SIGTERM exit with status 0.
    package static func open() {
        isOpen.withLock { isOpen in
            write(enterAlternateScreen)
            isOpen = true
        }
        InterruptHandler.install()
        InterruptHandler.onRequest { restoreAndExit() }
        // Restore the main screen on Ctrl-Z, and return to the alternate screen on `fg`.
        var action = sigaction()
        action.__sigaction_handler.sa_handler = { _ in
            Terminal.write(Terminal.leaveAlternateScreen)
            kill(getpid(), SIGSTOP)
            Terminal.write(Terminal.enterAlternateScreen)
        }
        sigaction(SIGTSTP, &action, nil)
    }

    /// Restores the main screen.
    package static func close() {
        isOpen.withLock { isOpen in
            if isOpen { write(leaveAlternateScreen) }
            isOpen = false
        }
    }

    private static func restoreAndExit() -> Never {
        isOpen.withLock { isOpen in
            if isOpen { write(leaveAlternateScreen) }
            // Exit while holding the lock, so that no frame is drawn on the main screen.
            _exit(0)
        }
    }

    /// Redraws the alternate screen, wrapping long lines.
    package static func draw(_ text: [String]) {
        let (columns, rows) = size
        let lines = text.flatMap { wrapped($0, at: columns) }
        var text = "\u{1b}[H"
        for line in lines.prefix(rows) {
            text += line + "\u{1b}[K\n"
        }
        // Omit the newline on the last row, because it would scroll the screen.
        if lines.count >= rows { text.removeLast() }
        text += "\u{1b}[J"
        isOpen.withLock { isOpen in
            if isOpen { write(text) }
        }
    }

    private static func wrapped(_ line: String, at columns: Int) -> [Substring] {
        var rest = line[...]
        var parts: [Substring] = []
        repeat {
            parts.append(rest.prefix(columns))
            rest = rest.dropFirst(columns)
        } while !rest.isEmpty
        return parts
    }

    /// Writes to the terminal in an async-signal-safe way.
    private static func write(_ text: StaticString) {
        _ = Glibc.write(STDOUT_FILENO, text.utf8Start, text.utf8CodeUnitCount)
    }

    private static func write(_ text: String) {
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes {
                Glibc.write(STDOUT_FILENO, $0.baseAddress, $0.count)
            }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return }
            rest = rest.dropFirst(count)
        }
    }
}
