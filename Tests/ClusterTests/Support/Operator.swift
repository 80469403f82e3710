import Foundation
import Testing

/// Operator actions beyond what `millrace dev` provides.
extension Cluster {
    /// Runs a client command that must fail with exit code 1, and returns its error message.
    func failure(_ arguments: String...) async throws -> String {
        let result = try await RunningProcess.run(
            Self.binary, arguments + ["--bootstrap", bootstrap], in: directory)
        #expect(result.exitCode == 1, "\(arguments): \(result.output)")
        // Skip the progress messages that precede the error.
        let lines = result.errors.split(separator: "\n").filter {
            !$0.contains("millrace: retrying")
        }
        #expect(lines.count == 1, "\(result.errors)")
        return result.errors
    }

    /// Runs a client command to completion, whether it succeeds or fails.
    func attempt(_ arguments: String...) async throws -> RunningProcess.Result {
        try await RunningProcess.run(
            Self.binary, arguments + ["--bootstrap", bootstrap], in: directory)
    }

    /// A controller that `millrace dev` does not manage.
    struct OwnController {
        var id: Int
        var port: Int
        var directoryID: String
        var process: RunningProcess

        var voter: String { "\(id)@127.0.0.1:\(port)" }
    }

    /// Writes a configuration for an additional node, modeled on the existing ones, and returns its path.
    private func configure(_ role: String, _ id: Int, port: Int) throws -> URL {
        let model = try #require(try nodes().first { $0.role == role })
        let data = directory.appendingPathComponent("own-\(id)").path
        let replaced = ["node.id=", "listeners=", "log.dirs=", "broker.rack="]
        let kept = try String(contentsOfFile: model.config, encoding: .utf8)
            .split(separator: "\n").filter { line in !replaced.contains { line.hasPrefix($0) } }
        let config = directory.appendingPathComponent("own-\(id).properties")
        let lines =
            kept + ["node.id=\(id)", "listeners=PLAINTEXT://127.0.0.1:\(port)", "log.dirs=\(data)"]
        try Data((lines.joined(separator: "\n") + "\n").utf8).write(to: config)
        return config
    }

    /// Formats an empty broker that joins this cluster, and starts it.
    func startBroker(_ id: Int) async throws -> RunningProcess {
        let config = try configure("broker", id, port: try Self.freePorts(1))
        _ = try await Self.run(
            "storage", "format", "--config", config.path, "--cluster-id",
            try await quorum().clusterId, in: directory)
        return try RunningProcess(
            Self.binary, ["broker", "--config", config.path, "--parent-pipe", "0"], in: directory)
    }

    /// Formats a controller that joins this cluster, and starts it.
    func startController(_ id: Int) async throws -> OwnController {
        let port = try Self.freePorts(1)
        let config = try configure("controller", id, port: port)
        let directoryID = try await Self.run("storage", "random-id", in: directory)
        _ = try await Self.run(
            "storage", "format", "--config", config.path, "--no-initial-controllers",
            "--cluster-id", try await quorum().clusterId, "--directory-id", directoryID,
            in: directory)
        return OwnController(
            id: id, port: port, directoryID: directoryID,
            process: try RunningProcess(
                Self.binary, ["controller", "--config", config.path, "--parent-pipe", "0"],
                in: directory))
    }

    /// Runs a command that needs no cluster and must succeed, and returns its output.
    static func run(_ arguments: String..., in directory: URL) async throws -> String {
        let result = try await RunningProcess.run(binary, arguments, in: directory)
        try #require(result.exitCode == 0, "\(arguments): \(result.errors)")
        return result.output.trimmingCharacters(in: .newlines)
    }
}
