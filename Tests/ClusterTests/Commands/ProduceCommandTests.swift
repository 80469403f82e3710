import Foundation
import Testing

extension ClusterTests {
    /// How `millrace produce` parses its input.
    @Suite struct ProduceCommandTests {
        private func produce(
            _ cluster: Cluster, _ input: Data, _ arguments: String...
        ) async throws -> RunningProcess.Result {
            let process = try RunningProcess(
                Cluster.binary, ["produce"] + arguments + ["--bootstrap", cluster.bootstrap],
                in: cluster.directory)
            try process.write(input)
            try process.closeInput()
            return try await process.wait()
        }

        /// Returns all records as JSON lines without their topic, sorted because partitions are interleaved.
        private func records(of topic: String, in cluster: Cluster) async throws -> [String] {
            try await cluster.millrace(
                "consume", topic, "--from-beginning", "--exit-at-end", "--format", "json"
            ).split(separator: "\n").map {
                $0.replacingOccurrences(of: "\"topic\": \"\(topic)\"", with: "")
            }.sorted()
        }

        @Test func copyingATopicPreservesAllRecordFields() async throws {
            try await Cluster.with { cluster in
                for topic in ["old", "new"] {
                    try await cluster.millrace("topic", "create", topic, "--partitions", "3")
                }
                let lines = Data("a:1\nb:\nno key\n".utf8)
                let sent = try await produce(
                    cluster, lines, "old", "--key-separator", ":", "--empty-is-tombstone",
                    "--header", "from=test", "--header", "equation=a=b")
                #expect(sent.exitCode == 0, "\(sent.errors)")
                let file = cluster.directory.appendingPathComponent("binary")
                try Data(0...255).write(to: file)
                let binary = try await produce(
                    cluster, Data(), "old", "--file", file.path, "--key", "file",
                    "--partition", "2")
                #expect(binary.exitCode == 0, "\(binary.errors)")

                let text = try await cluster.millrace(
                    "consume", "old", "--from-beginning", "--exit-at-end", "--format", "json")
                #expect(text.contains("base64") && text.contains("\"value\": null"), "\(text)")
                #expect(text.contains("\"equation\", \"value\": \"a=b\""), "\(text)")
                let copied = try await produce(
                    cluster, Data(text.utf8), "new", "--input", "json")
                #expect(copied.exitCode == 0, "\(copied.errors)")
                let old = try await records(of: "old", in: cluster)
                #expect(old.count == 4)
                #expect(try await records(of: "new", in: cluster) == old)
            }
        }

        @Test func inputIsSplitAtTheSeparatorAndErrorsNameTheLine() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace("topic", "create", "t")
                let sent = try await produce(
                    cluster, Data("a\nb||c-\u{0}".utf8), "t", "--separator", #"\x7c|"#)
                #expect(sent.exitCode == 0, "\(sent.errors)")
                #expect(
                    try await cluster.millrace("consume", "t", "--from-beginning", "--exit-at-end")
                        == "a\nb\nc-\u{0}\n")

                let misspelt = try await produce(
                    cluster, Data("{\"value\": \"a\"}\n{\"vaule\": \"b\"}\n".utf8), "t", "--input",
                    "json")
                #expect(misspelt.exitCode == 1)
                #expect(misspelt.errors.contains("line 2: unknown field \"vaule\""))
                #expect(misspelt.errors.contains("1 of 1 records acknowledged"))

                let large = Data("a\n".utf8) + Data(repeating: 0x78, count: 2_000_000)
                let refused = try await produce(cluster, large, "t", "--rate", "1000")
                #expect(refused.exitCode == 1)
                #expect(refused.errors.contains("line 2: "), "\(refused.errors)")
            }
        }

        @Test func aRateLimitedProducerStopsAtTheFirstFailure() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--config", "cleanup.policy=compact")
                let keyless = Data(String(repeating: "a\n", count: 1_000).utf8)
                let refused = try await produce(cluster, keyless, "t", "--rate", "20")
                #expect(refused.exitCode == 1)
                #expect(refused.errors.contains("INVALID_RECORD"), "\(refused.errors)")
                #expect(refused.errors.contains("reading stopped after"), "\(refused.errors)")
                #expect(!refused.errors.contains("after line 1000"), "\(refused.errors)")
            }
        }
    }
}
