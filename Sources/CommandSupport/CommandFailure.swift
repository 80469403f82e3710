import Glibc

/// A command's failure, as one line that says what to do next.
package struct CommandFailure: Error, CustomStringConvertible {
    package var description: String

    package init(_ description: String) {
        self.description = description
    }
}

/// Writes a line to standard error in one call, so that lines from different threads do not interleave.
package func printError(_ line: String) {
    _ = writeAll(Array((line + "\n").utf8), to: STDERR_FILENO)
}
