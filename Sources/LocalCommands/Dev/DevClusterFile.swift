import CommandSupport
import Configuration
import Essentials
import Glibc

/// Writes `DIR/cluster.json`, which lists the processes of a dev cluster for scripts.
enum DevClusterFile {
    /// - Parameter pids: The pid of each running node, by node ID.
    static func write(_ plan: DevPlan, pids: [Int32: pid_t]) throws(CommandFailure) {
        let text = json(plan, pids: pids).text(isIndented: true)
        try writeAtomically(text + "\n", to: plan.clusterFile)
    }

    /// Returns the content of the file.
    static func json(_ plan: DevPlan, pids: [Int32: pid_t]) -> JSONValue {
        let processes = plan.nodes.map { node -> JSONValue in
            let advertised = node.clientListeners.map { JSONValue.string("\($0.advertised)") }
            return .object([
                ("role", .string(node.role.rawValue)), ("id", JSONValue(node.id)),
                ("pid", JSONValue(pids[node.id])), ("port", JSONValue(node.port)),
                ("advertised", .array(advertised)), ("rack", JSONValue(node.rack)),
                ("dataDir", .string(node.dataDirectory)), ("log", .string(node.logPath)),
                ("config", .string(node.configurationPath)),
            ])
        }
        return .object([("bootstrap", .string(plan.bootstrap)), ("processes", .array(processes))])
    }

    /// Returns the first broker's port in the previous run, or `nil` for a new cluster.
    static func previousPort(of plan: DevPlan) -> Int? {
        (try? BenchCluster.read(plan.clusterFile))?.processes.first { $0.role == "broker" }?.port
    }

    /// Waits for the orphaned nodes of a killed `millrace dev`, which exit shortly after their parent.
    static func awaitOrphans(of plan: DevPlan) {
        let pids = (try? BenchCluster.read(plan.clusterFile))?.processes.compactMap(\.pid) ?? []
        // The pid may have been reused, so also check that the process has a node's config file as an argument.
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

    /// Returns the last line of a file, or `nil` if it is empty or unreadable.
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
