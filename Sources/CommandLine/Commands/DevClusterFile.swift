import Configuration
import Essentials
import Glibc

/// `DIR/cluster.json`, which tells scripts what runs where.
enum ClusterFile {
    /// - Parameter pids: the process of each node, by the node's id; none for one that is not running.
    static func write(_ plan: DevPlan, pids: [Int32: pid_t]) throws(CommandFailure) {
        let processes = plan.nodes.map { node in
            """
            {"role": "\(node.role.rawValue)", "id": \(node.id), \
            "pid": \(pids[node.id].map { String($0) } ?? "null"), "port": \(node.port), \
            "rack": \(node.rack.map { jsonString($0) } ?? "null"), \
            "dataDir": \(jsonString(node.dataDirectory)), "log": \(jsonString(node.logPath)), \
            "config": \(jsonString(node.configurationPath))}
            """
        }
        let text = """
            {"bootstrap": "\(plan.bootstrap)", "processes": [
              \(processes.joined(separator: ",\n  "))
            ]}

            """
        try writeAtomically(text, to: plan.clusterFile)
    }

    /// Waits for the nodes of an earlier `dev` that was killed; they end by themselves soon after `dev` has
    /// ended.
    static func awaitLeftovers(of plan: DevPlan) {
        let pids = (try? BenchCluster.read(plan.clusterFile))?.processes.compactMap(\.pid) ?? []
        // A pid may belong to another process by now; only a node has its file among its arguments.
        let files = Set(plan.nodes.map { $0.configurationPath[...] })
        for _ in 0..<80 {
            let isAlive = pids.contains { pid in
                let arguments = (try? readText(of: "/proc/\(pid)/cmdline")) ?? ""
                return arguments.split(separator: "\0").contains { files.contains($0) }
            }
            guard isAlive else { return }
            usleep(100_000)
        }
    }

    /// The last line of a file, for a message; `nil` if there is none.
    static func lastLine(of path: String) -> String? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        let end = lseek(descriptor, 0, SEEK_END)
        var bytes = [UInt8](repeating: 0, count: 4_096)
        let count = pread(descriptor, &bytes, bytes.count, max(0, end - bytes.count))
        guard count > 0 else { return nil }
        let text = String(decoding: bytes[..<count], as: UTF8.self)
        return text.split(whereSeparator: \.isNewline).last.map(String.init)
    }
}
