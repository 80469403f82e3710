import Foundation
import Testing

/// A cluster of real processes under `millrace dev`, with its own data directory.
///
/// `dev` and the nodes started here exit when their standard input closes, so none outlives the test process, even if
/// that is killed.
final class Cluster {
    struct Node: Decodable {
        var role: String
        var id: Int
        var pid: pid_t?
        var port: Int
        var dataDir: String
        var log: String
        var config: String
    }

    private struct ClusterFile: Decodable {
        var bootstrap: String
        var processes: [Node]
    }

    let directory: URL
    /// The network namespace; `nil` for the host network.
    let network: NetworkNamespace?
    let port: Int
    private let controllers: Int
    private let brokers: Int
    private let logDirs: Int
    /// `key=value` for every node.
    private let settings: [String]
    private(set) var dev: RunningProcess
    /// Nodes that the test restarted, by id.
    private var restarted: [Int: RunningProcess] = [:]

    private init(
        directory: URL, network: NetworkNamespace?, port: Int, controllers: Int, brokers: Int,
        logDirs: Int, settings: [String]
    ) throws {
        self.directory = directory
        self.network = network
        self.port = port
        self.controllers = controllers
        self.brokers = brokers
        self.logDirs = logDirs
        self.settings = settings
        dev = try Self.startDev(
            directory: directory, network: network, port: port, controllers: controllers,
            brokers: brokers, logDirs: logDirs, settings: settings)
    }

    /// Runs `body` with a ready cluster, and always stops the cluster afterwards.
    static func with(
        controllers: Int = 1, brokers: Int = 1, logDirs: Int = 1, settings: [String] = [],
        hasOwnNetwork: Bool = false, _ body: (Cluster) async throws -> Void
    ) async throws {
        let directory = try temporaryDirectory()
        defer { try? FileManager.default.removeItem(at: directory) }
        let cluster = try Cluster(
            directory: directory,
            network: hasOwnNetwork ? try await NetworkNamespace(in: directory) : nil,
            port: try freePorts(max(controllers, brokers)),
            controllers: controllers, brokers: brokers, logDirs: logDirs, settings: settings)
        do {
            try await cluster.awaitReady()
            try await body(cluster)
        } catch {
            let report = cluster.report()
            try? await cluster.stop()
            Issue.record(Comment(rawValue: report))
            throw error
        }
        try await cluster.stop()
    }

    // MARK: Starting and stopping

    private static func startDev(
        directory: URL, network: NetworkNamespace?, port: Int, controllers: Int, brokers: Int,
        logDirs: Int, settings: [String]
    ) throws -> RunningProcess {
        try start(
            [
                "dev", "--controllers", "\(controllers)", "--brokers", "\(brokers)",
                "--port", "\(port)", "--data", directory.appendingPathComponent("data").path,
                "--parent-pipe", "0", "--log-dirs", "\(logDirs)",
            ] + settings.flatMap { ["--set", $0] }, in: directory, network)
    }

    /// Starts the binary under test in the cluster's network.
    private static func start(
        _ arguments: [String], as user: Int? = nil, in directory: URL, _ network: NetworkNamespace?
    ) throws -> RunningProcess {
        guard let network else { return try RunningProcess(binary, arguments, in: directory) }
        return try RunningProcess(
            "/usr/bin/env", network.command(as: user, binary, arguments), in: directory)
    }

    func awaitReady() async throws {
        try await eventually(within: .seconds(60), "the cluster is ready: \(dev.errors)") {
            if !dev.isRunning { throw RunningProcess.Failure(description: dev.errors) }
            return dev.output.contains("Bootstrap address")
        }
    }

    /// Shuts the cluster down cleanly.
    func stop() async throws {
        for (id, process) in restarted.sorted(by: { $0.key < $1.key }) {
            process.send(SIGTERM)
            let result = try await process.wait(within: .seconds(30))
            #expect(result.exitCode == 0, "node \(id): \(result.errors)")
        }
        restarted = [:]
        guard dev.isRunning else { return }
        dev.send(SIGTERM)
        let result = try await dev.wait(within: .seconds(60))
        #expect(result.exitCode == 0, "dev: \(result.errors)")
    }

    /// Starts the cluster again, after `stop`, on the same data.
    func start() async throws {
        dev = try Self.startDev(
            directory: directory, network: network, port: port, controllers: controllers,
            brokers: brokers, logDirs: logDirs, settings: settings)
        try await awaitReady()
    }

    /// Kills a node with SIGKILL and waits until it is gone.
    func kill(_ id: Int) async throws {
        let pid: pid_t
        if let process = restarted.removeValue(forKey: id) {
            pid = process.pid
            process.send(SIGKILL)
            try await process.wait()
        } else {
            // A node that has already exited has no pid.
            guard let running = try node(id).pid else { return }
            pid = running
            Foundation.kill(pid, SIGKILL)
        }
        try await eventually("node \(id) is gone") { !isAlive(pid) }
    }

    /// Shuts a node down cleanly, and waits until it has exited.
    func terminate(_ id: Int) async throws {
        if let process = restarted.removeValue(forKey: id) {
            process.send(SIGTERM)
            let result = try await process.wait(within: .seconds(30))
            #expect(result.exitCode == 0, "node \(id): \(result.errors)")
        } else {
            let pid = try #require(try node(id).pid)
            Foundation.kill(pid, SIGTERM)
            try await eventually("node \(id) is gone") { !isAlive(pid) }
        }
    }

    /// Restarts a stopped node with its previous configuration.
    func restart(_ id: Int) throws {
        let node = try node(id)
        restarted[id] = try Self.start(Self.arguments(of: node), in: directory, network)
    }

    /// Waits until a restarted node is ready.
    func awaitRestarted(_ id: Int) async throws {
        let process = try #require(restarted[id])
        try await eventually(within: .seconds(60), "node \(id) is ready: \(process.errors)") {
            process.output.contains("is ready")
        }
    }

    /// Restarts a stopped node on a copy of its data, in a private file system of `megabytes`.
    ///
    /// Only that process sees the file system; use `path(_:seenBy:)` to access it.
    func restartOnSmallDisk(_ id: Int, megabytes: Int) throws {
        let node = try node(id)
        // The kernel unmounts the file system when its last process exits.
        let script = """
            set -e
            data=$1; shift
            mkdir -p "$data.copy"
            cp -a "$data/." "$data.copy"
            mount -t tmpfs -o size=\(megabytes)m tmpfs "$data"
            cp -a "$data.copy/." "$data"
            exec "$0" "$@"
            """
        restarted[id] = try RunningProcess(
            "/usr/bin/env",
            [
                "unshare", "--map-root-user", "--mount", "sh", "-c", script, Self.binary,
                node.dataDir,
            ] + Self.arguments(of: node), in: directory)
    }

    /// Resolves a path in the mount namespace of a node that the test started.
    func path(_ path: String, seenBy id: Int) throws -> String {
        let process = try #require(restarted[id])
        return "/proc/\(process.pid)/root\(path)"
    }

    private static func arguments(of node: Node) -> [String] {
        [node.role, "--config", node.config, "--parent-pipe", "0"]
    }

    func send(_ signal: Int32, to id: Int) throws {
        if let process = restarted[id] {
            process.send(signal)
        } else {
            Foundation.kill(try #require(try node(id).pid), signal)
        }
    }

    // MARK: Client commands

    var bootstrap: String { "127.0.0.1:\(port)" }

    func nodes() throws -> [Node] {
        let data = try Data(contentsOf: directory.appendingPathComponent("data/cluster.json"))
        return try JSONDecoder().decode(ClusterFile.self, from: data).processes
    }

    func node(_ id: Int) throws -> Node {
        try #require(try nodes().first { $0.id == id })
    }

    /// Starts a client command, to be fed through its standard input.
    func begin(_ arguments: String...) throws -> RunningProcess { try begin(arguments) }

    /// - Parameter user: The user id to run as, in a cluster with its own network namespace.
    func begin(_ arguments: [String], as user: Int? = nil) throws -> RunningProcess {
        try Self.start(
            arguments + ["--bootstrap", bootstrap], as: user, in: directory, network)
    }

    /// Runs a client command to completion.
    private func run(
        _ arguments: [String], within limit: Duration = .seconds(60)
    ) async throws -> RunningProcess.Result {
        let process = try begin(arguments)
        try process.closeInput()
        return try await process.wait(within: limit)
    }

    /// Runs a client command that must succeed, and returns its output.
    @discardableResult
    func millrace(_ arguments: String..., within limit: Duration = .seconds(60)) async throws
        -> String
    {
        let result = try await run(arguments, within: limit)
        guard result.exitCode == 0 else {
            throw RunningProcess.Failure(
                description: "millrace \(arguments.joined(separator: " ")) failed with "
                    + "\(result.exitCode): \(result.errors.suffix(1_000))")
        }
        return result.output
    }

    /// Runs a client command with `--output json` and decodes its output.
    func millrace<Answer: Decodable>(
        _ arguments: String..., as type: Answer.Type
    ) async throws -> Answer {
        let result = try await run(arguments + ["--output", "json"])
        guard result.exitCode == 0 else {
            throw RunningProcess.Failure(
                description: "millrace \(arguments) failed: \(result.errors.suffix(1_000))")
        }
        return try JSONDecoder().decode(type, from: Data(result.output.utf8))
    }

    /// Returns the tail of every node's log, for a failed test.
    private func report() -> String {
        let logs = ((try? nodes()) ?? []).map { node in
            let text = (try? String(contentsOfFile: node.log, encoding: .utf8)) ?? ""
            let lines = text.split(separator: "\n").suffix(15).joined(separator: "\n")
            return "--- \(node.role) \(node.id)\n\(lines)"
        }
        let own = restarted.sorted { $0.key < $1.key }.map { id, process in
            "--- node \(id), started again\n\(process.errors.suffix(2_000))"
        }
        return (["--- dev\n\(dev.output)\(dev.errors)"] + logs + own).joined(separator: "\n")
    }

    // MARK: Environment

    /// Whether tests can mount a private file system for a process.
    static let canMount: Bool = {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments = ["unshare", "--map-root-user", "--mount", "true"]
        process.standardError = FileHandle.nullDevice
        guard (try? process.run()) != nil else { return false }
        process.waitUntilExit()
        return process.terminationStatus == 0
    }()

    /// The binary under test: `MILLRACE_TEST_BINARY`, which `Deploy/test` sets to the release build, or else the one
    /// next to the tests.
    static let binary =
        ProcessInfo.processInfo.environment["MILLRACE_TEST_BINARY"]
        ?? URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        .deletingLastPathComponent().appendingPathComponent("millrace").path

    static func temporaryDirectory() throws -> URL {
        let url = FileManager.default.temporaryDirectory
            .appendingPathComponent("millrace-test-\(UUID().uuidString.prefix(8))")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        return url
    }

    /// Returns the first of `count` free ports whose matching controller ports are also free.
    ///
    /// All are below the ephemeral range.
    static func freePorts(_ count: Int) throws -> Int {
        for _ in 0..<200 {
            let first = Int.random(in: 12_000..<20_000)
            let ports = (0..<count).flatMap { [first + $0, first + 10_000 + $0] }
            if ports.allSatisfy({ (try? ListeningSocket(port: $0)) != nil }) { return first }
        }
        throw RunningProcess.Failure(description: "no free ports")
    }
}
