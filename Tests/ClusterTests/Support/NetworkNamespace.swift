import Foundation
import Testing

/// A network namespace for one test, in which traffic can be blocked by user and port.
///
/// The namespace disappears with the process that holds it, so the host's network is never changed.
final class NetworkNamespace {
    /// Whether this machine allows tests to create one.
    static let isPossible: Bool = {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments =
            ["unshare", "--net", "sh", "-c", setup + #"exec "$@" >/dev/null"#, "sh"]
            + command(as: 54_321, Cluster.binary, ["--help"])
        process.standardError = FileHandle.nullDevice
        process.standardOutput = FileHandle.nullDevice
        guard (try? process.run()) != nil else { return false }
        process.waitUntilExit()
        return process.terminationStatus == 0
    }()

    static let requirement: Comment =
        "cutting a network takes root, `ip`, and a binary that others may run"

    /// The local routing rule has the highest priority by default, and must be moved so that others can precede it.
    private static let setup = """
        set -e
        ip link set lo up
        ip rule add pref 100 lookup local
        ip rule del pref 0

        """

    private let holder: RunningProcess
    private let directory: URL

    init(in directory: URL) async throws {
        self.directory = directory
        holder = try RunningProcess(
            "/usr/bin/env",
            ["unshare", "--net", "sh", "-c", Self.setup + "echo ready\nexec cat"], in: directory)
        try await eventually("the network is there: \(holder.errors)") {
            holder.output == "ready\n"
        }
    }

    /// Returns the command line that runs a program in this namespace.
    func command(as user: Int?, _ executable: String, _ arguments: [String]) -> [String] {
        ["nsenter", "--net=/proc/\(holder.pid)/ns/net"]
            + Self.command(as: user, executable, arguments)
    }

    private static func command(
        as user: Int?, _ executable: String, _ arguments: [String]
    ) -> [String] {
        let user = user.map { ["setpriv", "--reuid", "\($0)", "--clear-groups"] } ?? []
        return user + [executable] + arguments
    }

    /// Drops the packets that the user's processes send to the port; the other direction still works.
    func isolate(_ user: Int, from port: Int) async throws {
        try await changeRules("add", user, port)
    }

    func heal(_ user: Int, from port: Int) async throws {
        try await changeRules("del", user, port)
    }

    private func changeRules(_ change: String, _ user: Int, _ port: Int) async throws {
        let rule = "pref 50 uidrange \(user)-\(user) ipproto tcp dport \(port) unreachable"
        let result = try await RunningProcess.run(
            "/usr/bin/env",
            command(
                as: nil, "ip", ["rule", change] + rule.split(separator: " ").map { String($0) }),
            in: directory)
        try #require(result.exitCode == 0, "\(result.errors)")
    }
}
