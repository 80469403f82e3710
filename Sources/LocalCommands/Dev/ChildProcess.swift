import CommandSupport
import Glibc
import Storage

/// Spawns child processes and waits for them to exit.
enum ChildProcess {
    /// The exit status of a process.
    struct Exit: Sendable, Hashable, CustomStringConvertible {
        /// The raw status from `waitpid`.
        var status: Int32

        var signal: Int32? { status & 0x7f == 0 ? nil : status & 0x7f }
        var code: Int32? { signal == nil ? (status >> 8) & 0xff : nil }

        var description: String {
            guard let signal else { return "exited with code \(code ?? 0)" }
            let names = [
                SIGABRT: "SIGABRT", SIGBUS: "SIGBUS", SIGFPE: "SIGFPE", SIGHUP: "SIGHUP",
                SIGILL: "SIGILL", SIGINT: "SIGINT", SIGKILL: "SIGKILL", SIGSEGV: "SIGSEGV",
                SIGTERM: "SIGTERM", SIGTRAP: "SIGTRAP",
            ]
            return "was terminated by signal \(signal)" + (names[signal].map { " (\($0))" } ?? "")
        }
    }

    /// The file descriptor at which a child inherits the read end of its parent's pipe.
    static let parentPipe: Int32 = 3

    /// Spawns a process in its own process group, so that Ctrl-C reaches only the parent.
    ///
    /// The child's standard output and standard error are appended to `logPath`.
    static func spawn(
        executable: String, arguments: [String], logPath: String, pipe: Int32
    ) throws(CommandFailure) -> pid_t {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(
            &actions, STDOUT_FILENO, logPath, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO)
        posix_spawn_file_actions_adddup2(&actions, pipe, parentPipe)

        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        // This program blocks and ignores signals that the child must receive.
        var none = sigset_t()
        sigemptyset(&none)
        posix_spawnattr_setsigmask(&attributes, &none)
        var ignored = none
        sigaddset(&ignored, SIGPIPE)
        posix_spawnattr_setsigdefault(&attributes, &ignored)
        posix_spawnattr_setpgroup(&attributes, 0)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))

        var argv: [UnsafeMutablePointer<CChar>?] = ([executable] + arguments).map { strdup($0) }
        defer { argv.forEach { free($0) } }
        argv.append(nil)
        var pid: pid_t = 0
        let result = posix_spawn(&pid, executable, &actions, &attributes, argv, environ)
        guard result == 0 else {
            throw CommandFailure("can't start \(executable): \(systemMessage(result))")
        }
        return pid
    }

    /// Calls `onExit` on a dedicated thread when the child `pid` exits.
    ///
    /// Call this once per child.
    static func watch(_ pid: pid_t, onExit: @escaping @Sendable (Exit) -> Void) {
        SystemThread.detach(name: "child-process") {
            var status: Int32 = 0
            while waitpid(pid, &status, 0) < 0, errno == EINTR {}
            onExit(Exit(status: status))
        }
    }

    /// Returns a path from which the running executable can be started again.
    static func ownExecutable() -> String {
        var bytes = [CChar](repeating: 0, count: 4_096)
        let count = readlink("/proc/self/exe", &bytes, bytes.count)
        guard count > 0 else { return "/proc/self/exe" }
        let path = String(decoding: bytes[..<count].map { UInt8(bitPattern: $0) }, as: UTF8.self)
        // If the executable was rebuilt since it started, the original file is no longer at its path.
        return access(path, X_OK) == 0 ? path : "/proc/self/exe"
    }
}
