package import Essentials
import FoundationEssentials

/// The processes listed in a `cluster.json`.
package struct BenchCluster: Decodable, Sendable {
    package struct Process: Decodable, Sendable {
        package var role: String
        var id: Int32
        /// `nil` while the process is not running.
        package var pid: Int32?
        package var port: Int?

        package var name: String { "\(role)-\(id)" }
    }

    package var processes: [Process]

    package static func read(_ path: String) throws(CommandFailure) -> BenchCluster {
        let text = Data(try readText(of: path).utf8)
        guard let cluster = try? JSONDecoder().decode(BenchCluster.self, from: text) else {
            throw CommandFailure("\(path) is not a cluster.json written by `millrace dev`")
        }
        return cluster
    }

    /// Returns the pid of the running node with this role and ID.
    package func pid(of role: String, id: Int32) throws(CommandFailure) -> Int32 {
        let process = processes.first { $0.role == role && $0.id == id }
        guard let pid = process?.pid, pid > 1 else {
            throw CommandFailure("cluster.json lists no running \(role) \(id)")
        }
        return pid
    }

    /// Waits until `dev --restart` has restarted the node whose process `pid` was terminated.
    package static func awaitRestart(
        of role: String, id: Int32, after pid: Int32, in file: String, until end: MonotonicTime
    ) async throws {
        while true {
            let process = try read(file).processes.first { $0.role == role && $0.id == id }
            if let current = process?.pid, current != pid { return }
            guard SystemClock.now < end else {
                throw CommandFailure(
                    "\(role) \(id) was not restarted; run the cluster with `millrace dev --restart`, "
                        + "or use --runs 1")
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
