import Foundation

extension RunningProcess {
    /// The Python interpreter with grpcio-tools and the Kafka clients, which `Deploy/test` installs.
    static let python = ProcessInfo.processInfo.environment["MILLRACE_TEST_PYTHON"]

    /// Starts a program with its signals unblocked.
    ///
    /// A process otherwise inherits the signal mask of the thread that starts it.
    convenience init(
        unblocked program: String, _ arguments: [String], in directory: URL
    ) throws {
        let unblock = """
            import os, signal, sys
            signal.pthread_sigmask(signal.SIG_SETMASK, [])
            os.execvp(sys.argv[1], sys.argv[1:])
            """
        try self.init(
            Self.python ?? "/usr/bin/python3", ["-c", unblock, program] + arguments, in: directory)
    }
}
