import Foundation
import Testing

extension ClusterTests {
    /// Unmodified Kafka clients against a Millrace cluster.
    @Suite struct KafkaClientTests {
        private static let clients = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("Clients")
        private static let kcat = ["/usr/bin/kcat", "/usr/local/bin/kcat"].first {
            FileManager.default.isExecutableFile(atPath: $0)
        }

        private func run(
            _ program: String, _ arguments: [String], input: String = "", _ cluster: Cluster
        ) async throws -> String {
            let process = try RunningProcess(unblocked: program, arguments, in: cluster.directory)
            try process.write(Data(input.utf8))
            try process.closeInput()
            let result = try await process.wait(within: .seconds(120))
            #expect(result.exitCode == 0, "\(result.output) \(result.errors.suffix(3_000))")
            return result.output
        }

        @Test(.enabled(if: RunningProcess.python != nil))
        func kafkaPythonAndLibrdkafkaReadWhatTheyWrite() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                let python = try #require(RunningProcess.python)
                let script = Self.clients.appendingPathComponent("data.py").path
                let output = try await run(python, [script, cluster.bootstrap], cluster)
                #expect(output.contains("all is well"))
                let lines = try await cluster.millrace(
                    "consume", "librdkafka-zstd", "--from-beginning", "--exit-at-end")
                #expect(
                    lines.split(separator: "\n").contains { $0.hasPrefix("librdkafka zstd 9 x") })
            }
        }

        @Test(.enabled(if: RunningProcess.python != nil))
        func adminClientsChangeAndDescribeTheCluster() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                let python = try #require(RunningProcess.python)
                let script = Self.clients.appendingPathComponent("admin.py").path
                let output = try await run(python, [script, cluster.bootstrap], cluster)
                #expect(output.contains("all is well"))
            }
        }

        @Test(.enabled(if: RunningProcess.python != nil))
        func configsBehaveAsKafkasToolsExpect() async throws {
            try await Cluster.with(brokers: 1, settings: Cluster.smallInternalTopics) { cluster in
                let python = try #require(RunningProcess.python)
                let script = Self.clients.appendingPathComponent("configs.py").path
                let output = try await run(python, [script, cluster.bootstrap], cluster)
                #expect(output.contains("all is well"))
            }
        }

        @Test(.enabled(if: RunningProcess.python != nil))
        func transactionsAndShareGroupsWork() async throws {
            try await Cluster.with(brokers: 2, settings: Cluster.smallInternalTopics) { cluster in
                let python = try #require(RunningProcess.python)
                let script = Self.clients.appendingPathComponent("transactions.py").path
                let output = try await run(python, [script, cluster.bootstrap], cluster)
                #expect(output.contains("all is well"))
            }
        }

        @Test(.enabled(if: kcat != nil))
        func kcatAndMillraceReadWhatTheOtherWrites() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                let kcat = try #require(Self.kcat)
                try await cluster.millrace("topic", "create", "t", "--partitions", "3")
                let common = ["-b", cluster.bootstrap, "-t", "t"]
                _ = try await run(
                    kcat, common + ["-P", "-K:", "-z", "gzip"], input: "a:one\nb:two\n", cluster)
                #expect(
                    try await cluster.millrace(
                        "consume", "t", "--from-beginning", "--exit-at-end", "--format", "%k=%s "
                    )
                    .split(separator: " ").sorted() == ["a=one", "b=two"])
                let producer = try cluster.begin("produce", "t")
                try producer.write(Data("three\n".utf8))
                try producer.closeInput()
                try await producer.wait()
                let read = try await run(kcat, common + ["-C", "-e", "-q"], cluster)
                #expect(read.split(separator: "\n").sorted() == ["one", "three", "two"])
                let topics = try await run(kcat, ["-b", cluster.bootstrap, "-L"], cluster)
                #expect(
                    topics.contains("2 brokers") && topics.contains(#"topic "t" with 3 partitions"#)
                )
            }
        }
    }
}
