import Foundation
import Testing

extension ClusterTests {
    /// Output and exit codes of client commands, against healthy and unhealthy clusters.
    @Suite struct ClientCommandTests {
        @Test func outputIsAccurateAndInvalidOffsetsFail() async throws {
            try await Cluster.with { cluster in
                let first = try await cluster.millrace("topic", "create", "t")
                #expect(first.hasPrefix("Created topic t"))
                let second = try await cluster.millrace("topic", "create", "t", "--if-not-exists")
                #expect(second.contains("already") && !second.contains("Created"), "\(second)")

                let producer = try cluster.begin("produce", "t")
                try producer.write(Data("a\nb\n".utf8))
                try producer.closeInput()
                #expect(try await producer.wait().exitCode == 0)
                let beyond = try await cluster.failure(
                    "consume", "t", "--offset", "99999999", "--exit-at-end")
                #expect(beyond.contains("t-0 has offsets 0 to 2"), "\(beyond)")
                #expect(
                    try await cluster.millrace("consume", "t", "--offset", "1", "--exit-at-end")
                        == "b\n")
                #expect(
                    try await cluster.millrace("consume", "t", "--offset", "2", "--exit-at-end")
                        == "")
                let config = try await cluster.failure("topic", "create", "u", "--config", "foo=1")
                #expect(!config.contains("did you mean"), "\(config)")
            }
        }

        @Test func recordSizeIsLimitedOnlyByTheTopicConfig() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace(
                    "topic", "create", "large", "--config", "max.message.bytes=8000000")
                try await cluster.millrace("topic", "create", "small")
                let record = Data(repeating: 0x78, count: 5_000_000) + Data("\n".utf8)
                let producer = try cluster.begin("produce", "large")
                try producer.write(record)
                try producer.closeInput()
                let result = try await producer.wait()
                #expect(result.exitCode == 0, "\(result.errors)")
                let read = try await cluster.millrace(
                    "consume", "large", "--from-beginning", "--exit-at-end")
                #expect(read.utf8.count == record.count)

                let refused = try cluster.begin("produce", "small")
                try refused.write(record)
                try refused.closeInput()
                let rejection = try await refused.wait()
                #expect(rejection.exitCode == 1)
                #expect(rejection.errors.contains("max.message.bytes"), "\(rejection.errors)")
            }
        }

        @Test func theMetadataLogFolderIsDumpedCompletely() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace("topic", "create", "shown")
                let controller = try #require(try cluster.nodes().first { $0.role == "controller" })
                try await cluster.terminate(controller.id)
                let folder = controller.dataDir + "/__cluster_metadata-0"
                let whole = try await Cluster.run("metadata", "dump", folder, in: cluster.directory)
                #expect(whole.contains("\"shown\""))
                let files = try await RunningProcess.run(
                    "/bin/sh", ["-c", "'\(Cluster.binary)' metadata dump '\(folder)'/*"],
                    in: cluster.directory)
                #expect(files.exitCode == 0, "\(files.errors)")
                #expect(files.output.trimmingCharacters(in: .newlines) == whole)
                try cluster.restart(controller.id)
                try await cluster.awaitRestarted(controller.id)
            }
        }

        @Test func produceReportsAnUnresponsiveClusterAndExitsOnOneInterrupt() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace("topic", "create", "t")
                let producer = try cluster.begin("produce", "t")
                try producer.write(Data("a\n".utf8))
                try await eventually("the record is there") {
                    try await cluster.millrace("consume", "t", "--from-beginning", "--exit-at-end")
                        == "a\n"
                }
                try cluster.send(SIGSTOP, to: 1)
                try producer.write(Data("b\n".utf8))
                try await eventually("the reason for waiting is reported") {
                    producer.errors.contains("retrying")
                }
                producer.send(SIGINT)
                let result = try await producer.wait()
                try cluster.send(SIGCONT, to: 1)
                #expect(result.exitCode == 130)
                #expect(
                    result.errors.contains("1 of 2 records acknowledged, 1 unacknowledged"),
                    "\(result.errors)"
                )
                #expect(result.errors.contains("may have been appended"), "\(result.errors)")
            }
        }

        @Test(arguments: [1001, 2])
        func aNodeRestoresItsIdentityFile(id: Int) async throws {
            try await Cluster.with(controllers: 3, brokers: 2) { cluster in
                try await cluster.millrace("topic", "create", "t")
                let node = try cluster.node(id)
                let file = node.dataDir + "/meta.properties"
                let before = try String(contentsOfFile: file, encoding: .utf8)
                try await cluster.terminate(id)
                try FileManager.default.removeItem(atPath: file)
                let start = try await RunningProcess.run(
                    Cluster.binary, [node.role, "--config", node.config], in: cluster.directory)
                #expect(start.exitCode == 1 && start.errors.contains("storage restore"))
                try await cluster.millrace("storage", "restore", "--config", node.config)
                #expect(try String(contentsOfFile: file, encoding: .utf8) == before)
                try cluster.restart(id)
                try await cluster.awaitRestarted(id)
            }
        }

        @Test(arguments: [SIGHUP, SIGUSR1, SIGUSR2])
        func unusedSignalsAreIgnored(signal: Int32) async throws {
            try await Cluster.with { cluster in
                for node in try cluster.nodes() {
                    try cluster.send(signal, to: node.id)
                    try await eventually("\(node.role) \(node.id) says that it ignores the signal")
                    {
                        try String(contentsOfFile: node.log, encoding: .utf8)
                            .contains("ignoring a signal")
                    }
                    let pid = try #require(node.pid)
                    #expect(isAlive(pid))
                }
                cluster.dev.send(signal)
                try await eventually("dev ignores it too") {
                    cluster.dev.output.contains("Ignoring SIG")
                }
                try await cluster.millrace("topic", "create", "t")
            }
        }
    }
}
