import Glibc
import Synchronization

/// Writes a line to standard output.
///
/// This shadows Swift's `print`, which ignores write errors: a command whose output is lost must not exit with 0.
package func print(_ line: some CustomStringConvertible) {
    StandardOutput.write("\(line)\n")
}

/// Writes to standard output, and remembers write errors.
package enum StandardOutput {
    /// The `errno` of the first write that failed.
    private static let failure = Mutex<Int32?>(nil)

    static func write(_ text: String) {
        failure.withLock { failure in
            // Stop after the first error, because output with a gap would be misleading.
            if failure == nil { failure = writeAll(Array(text.utf8), to: STDOUT_FILENO) }
        }
    }

    /// Writes a status line and ignores errors, because a node must keep running if its terminal is closed.
    package static func announce(_ line: String) {
        _ = writeAll(Array((line + "\n").utf8), to: STDOUT_FILENO)
    }

    /// Returns the final exit status: `code`, or 1 if the command succeeded but its output could not be written.
    ///
    /// A reader that closes the pipe early, as `head` does, is not a failure.
    package static func finish(_ code: Int32) -> Int32 {
        guard let error = failure.withLock({ $0 }), error != EPIPE else { return code }
        printError("millrace: \(CommandFailure.unwritable(error))")
        return code == 0 ? 1 : code
    }
}
