import Foundation
import Testing

extension ClusterTests {
    /// A dev cluster as containers, test harnesses and generic gRPC tools use it.
    @Suite struct HarnessTests {
        private struct Ready: Decodable {
            struct Node: Decodable {
                var port: Int
            }

            var bootstrap: String
            var processes: [Node]
        }

        @Test func freePortsArePrintedAsJSONAndKeptForTheNextRun() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            var addresses: Set<String> = []
            for command in ["create", "describe"] {
                try await withFreePorts(in: directory) { ready in
                    addresses.insert(ready.bootstrap)
                    _ = try await Cluster.run(
                        "topic", command, "kept", "--bootstrap", ready.bootstrap, in: directory)
                }
            }
            #expect(addresses.count == 1)
        }

        @Test func aVariableThatGivesAllNodesOneAddressIsRejected() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let result = try await RunningProcess.run(
                "/usr/bin/env",
                [
                    "MILLRACE_ADVERTISED_LISTENERS=h:1", Cluster.binary, "dev", "--port", "0",
                    "--data", directory.path + "/data",
                ], in: directory)
            #expect(result.exitCode == 1)
            #expect(result.errors.contains("--advertise"), "\(result.errors)")
        }

        @Test(.enabled(if: RunningProcess.python != nil))
        func reflectionDescribesThePublicAPI() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            try await withFreePorts(in: directory) { ready in
                let controller = "127.0.0.1:\(ready.processes[0].port)"
                try await run("reflection.py", [ready.bootstrap, controller], in: directory)
            }
        }

        @Test(.enabled(if: RunningProcess.python != nil && NetworkNamespace.isPossible))
        func containerCommandsWorkBehindAPortMapping() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            try await run(
                "containers.py", [Cluster.binary], under: ["unshare", "--net", "--mount"],
                in: directory)
        }

        private func withFreePorts(in directory: URL, _ body: (Ready) async throws -> Void)
            async throws
        {
            let dev = try RunningProcess(
                Cluster.binary,
                [
                    "dev", "--data", directory.path + "/data", "--controllers", "1", "--brokers",
                    "1", "--port", "0", "--output", "json", "--parent-pipe", "0",
                ], in: directory)
            defer { dev.send(SIGKILL) }
            try await eventually(within: .seconds(90), "the cluster is ready") {
                dev.output.hasSuffix("\n")
            }
            try await body(try JSONDecoder().decode(Ready.self, from: Data(dev.output.utf8)))
            dev.send(SIGTERM)
            let result = try await dev.wait()
            #expect(result.exitCode == 0, "\(result.errors)")
            #expect(result.output.split(separator: "\n").count == 1)
        }

        /// Runs a script of the folder `Clients`, with `directory` as its working directory.
        private func run(
            _ script: String, _ arguments: [String], under wrapper: [String] = [], in directory: URL
        ) async throws {
            let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
                .deletingLastPathComponent().appendingPathComponent("Clients/\(script)").path
            let python = try #require(RunningProcess.python)
            let command: [String] = wrapper + [python, path] + arguments
            let process = try RunningProcess(
                unblocked: "env", ["--chdir", directory.path] + command, in: directory)
            let result = try await process.wait(within: .seconds(240))
            #expect(result.exitCode == 0, "\(result.output) \(result.errors.suffix(6_000))")
        }
    }
}
