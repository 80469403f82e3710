import Foundation
import Testing

extension ClusterTests {
    /// Commands that need no cluster.
    @Suite struct UsageTests {
        @Test(
            arguments: [
                ("topic lst", "Did you mean 'millrace topic list'?"),
                ("tpoic list", "Did you mean 'millrace topic'?"),
                ("quorum add-voter 5", "ID@HOST:PORT"),
                ("quorum add-voter x@h:1", "ID@HOST:PORT"),
                ("quorum add-voter 5@h:1/short", "storage info"),
                ("quorum add-voter 5@h:1 --timeout 0", "--timeout"),
                ("quorum remove-voter 5@h:1", "ID[/DIRECTORY-ID]"),
                ("quorum transfer --to -1", "--to"),
                ("dev --data d --bind 0.0.0.0:9092", "without a port"),
                ("dev --data d --advertise 0.0.0.0", "clients can connect to"),
                ("dev --data d --advertise PLAINTEXT://h:1", "HOST:PORT"),
                ("dev --data d --advertise h:65535", "lower port"),
                ("metadata show topics", "/topics"),
                ("metadata dump --from-offset -1", "--from-offset"),
                ("metadata dump a.log --bootstrap h:1", "--bootstrap"),
                ("config describe", "--topic, --broker and --cluster"),
                ("config describe --topic t --cluster", "--topic, --broker and --cluster"),
                ("config alter --topic t", "--set"),
                ("config alter --topic t --set a", "key=value"),
                ("config alter --topic t --delete a=b", "key without a value"),
                ("config alter --topic t --set a=1 --delete a", "twice"),
                ("topic alter t", "--config"),
                ("topic alter t --partitions 3 --config a=1", "two separate commands"),
                ("topic list --offline --under-min-isr", "one of"),
                ("partition elect --unclean", "orders:3"),
                ("partition reassign", "--drain"),
                ("partition reassign t --to 1,x", "broker IDs"),
                ("partition reassign t --drain 1", "only with"),
                ("partition reassign --drain 1 --throttle fast", "--throttle"),
                ("partition reassign --status --throttle 1.5GB", "--throttle can't be used with"),
                ("consume --from-beginning", "--pattern"),
                ("consume t --from-time yesterday", "2026-12-19T18:30:00Z"),
                ("consume t --from-time 2026-02-31T00:00:00Z", "--from-time"),
                ("consume t --from-time -1h --from-beginning", "one of"),
                ("consume t --group g --offset 3", "reset-offsets"),
                ("consume t --format %q", "%t topic"),
                ("group reset-offsets g", "--to-earliest"),
                ("group reset-offsets g --to-latest --shift-by -1", "exactly one of"),
                ("group reset-offsets g --to-latest --topic t:3-1", "orders:0-2,7"),
                ("group delete-offsets g", "--topic"),
                ("cluster upgrade --level 0", "--level"),
                ("cluster unregister -- -1", "node ID"),
                ("bench failover --role controller", "--cluster-json"),
                (
                    "bench failover --role controller --cluster-json x --partitions 3",
                    "--role broker"
                ),
                ("bench metadata --brokers 2", "--brokers"),
                ("bench compare --first a:1 --second b:1", "produce, consume or latency"),
                ("bench compare --first a:1 --second b:1 latency --rate 0", "--rate"),
                ("storage format --standalone --no-initial-controllers", "one of"),
                ("storage format --initial-controllers 1@h:1", "id@host:port:directory-id"),
                ("storage format --directory-id x", "random-id"),
                ("storage format --metadata-version 9", "6 to 7"),
            ])
        func wrongArgumentsAreExplainedWithExitCode2(command: String, hint: String) async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let result = try await RunningProcess.run(
                Cluster.binary, command.split(separator: " ").map(String.init), in: directory)
            #expect(result.exitCode == 2, "\(result.errors)")
            #expect(result.errors.contains(hint), "\(result.errors)")
            #expect(result.output.isEmpty)
        }

        @Test func commandOptionsAreListedBeforeSecurityOptions() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let help = try await Cluster.run("topic", "describe", "--help", in: directory)
            let own = try #require(help.firstRange(of: "\nOPTIONS:"))
            #expect(help[own.upperBound...].contains("\nSECURITY:"), "\(help)")
            #expect(help.contains("[<security options>]"), "\(help)")
        }

        /// Runs `storage format` for a node whose data is in `directory/name`.
        private func format(
            _ name: String, role: String = "controller", in directory: URL, _ arguments: String...
        ) async throws -> RunningProcess.Result {
            let settings = [
                "process.roles=\(role)", "node.id=1", "listeners=127.0.0.1:9093",
                "controller.quorum.bootstrap.servers=127.0.0.1:9093",
                "log.dirs=\(directory.appendingPathComponent(name).path)",
            ]
            return try await RunningProcess.run(
                Cluster.binary,
                ["storage", "format"] + settings.flatMap { ["--set", $0] } + arguments,
                in: directory)
        }

        @Test func onlyControllersAreFormattedWithAnInitialQuorum() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let silent = try await format("a", in: directory)
            #expect(silent.exitCode == 2 && silent.errors.contains("--standalone"))
            let broker = try await format("b", role: "broker", in: directory, "--standalone")
            #expect(broker.exitCode == 2 && broker.errors.contains("broker"))
            let joining = try await format("c", in: directory, "--no-initial-controllers")
            #expect(joining.exitCode == 2 && joining.errors.contains("--cluster-id"))
            for name in ["a", "b", "c"] {
                let path = directory.appendingPathComponent(name).path
                #expect(!FileManager.default.fileExists(atPath: path))
            }

            let first = try await format(
                "d", in: directory, "--standalone", "--metadata-version", "6")
            #expect(first.exitCode == 0, "\(first.errors)")
            let again = try await format("d", in: directory, "--standalone")
            #expect(again.exitCode == 1 && again.errors.contains("nothing was changed"))
            let snapshot =
                directory.path
                + "/d/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"
            let dump = try await Cluster.run("metadata", "dump", snapshot, in: directory)
            #expect(dump.contains("127.0.0.1") && dump.contains("metadata.version"), "\(dump)")
            #expect(
                try await Cluster.run(
                    "metadata", "show", "/features/metadata.version", "--snapshot", snapshot,
                    in: directory) == "6")
        }

        @Test func aBrokerIsFormattedForAnExistingCluster() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let stray = try await format("a", role: "broker", in: directory)
            #expect(
                stray.exitCode == 2 && stray.errors.contains("quorum status"), "\(stray.errors)")
            let path = directory.appendingPathComponent("a").path
            #expect(!FileManager.default.fileExists(atPath: path))
            let joining = try await format("a", role: "broker", in: directory, "--cluster-id", "c")
            #expect(joining.exitCode == 0, "\(joining.errors)")
        }

        @Test func aDirectoryWithLogsIsNotReformatted() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let folder = directory.appendingPathComponent("a/t-0")
            try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
            try Data().write(to: folder.appendingPathComponent("00000000000000000000.log"))
            let result = try await format("a", role: "broker", in: directory, "--cluster-id", "c")
            #expect(result.exitCode == 1)
            #expect(result.errors.contains("storage restore"), "\(result.errors)")
            let left = try FileManager.default.contentsOfDirectory(
                atPath: directory.appendingPathComponent("a").path)
            #expect(left == ["t-0"])
        }

        @Test(arguments: ["config", "--help", "storage random-id"])
        func outputThatCanNotBeWrittenIsAFailure(command: String) async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let full = try await RunningProcess.run(
                "/bin/sh", ["-c", "'\(Cluster.binary)' \(command) >/dev/full"], in: directory)
            #expect(full.exitCode == 1)
            #expect(full.errors.contains("can't write the output"), "\(full.errors)")
            // A closed pipe is not a failure.
            let truncated = try await RunningProcess.run(
                "/bin/sh", ["-c", "'\(Cluster.binary)' \(command) | true"], in: directory)
            #expect(truncated.exitCode == 0 && truncated.errors.isEmpty, "\(truncated.errors)")
        }

        @Test func severalControllersAreFormattedFromOneList() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let (own, other) = (
                try await Cluster.run("storage", "random-id", in: directory),
                try await Cluster.run("storage", "random-id", in: directory)
            )
            #expect(own.count == 22 && own != other)
            let unlistedNode = try await format(
                "a", in: directory, "--initial-controllers", "2@127.0.0.1:9094:\(other)")
            #expect(unlistedNode.exitCode == 2 && unlistedNode.errors.contains("node 1"))
            let list = "1@127.0.0.1:9093:\(own),2@127.0.0.1:9094:\(other)"
            let elsewhere = try await format(
                "a", in: directory, "--initial-controllers", list, "--directory-id", other)
            #expect(elsewhere.exitCode == 2)
            let result = try await format("a", in: directory, "--initial-controllers", list)
            #expect(result.exitCode == 0, "\(result.errors)")
            #expect(result.output.contains("directory \(own)"))
        }
    }
}
