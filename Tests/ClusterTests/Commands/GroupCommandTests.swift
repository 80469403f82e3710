import Foundation
import Testing

extension ClusterTests {
    /// Consumer groups through the command line.
    @Suite struct GroupCommandTests {
        /// The output of `group describe --output json`.
        private struct Group: Decodable {
            struct Name: Decodable, Hashable {
                var topic: String
                var partition: Int
            }
            struct Member: Decodable {
                var memberId: String
                var assigned: [Name]
            }
            struct Partition: Decodable {
                var topic: String
                var partition: Int
                var offset: Int?
                var lag: Int?
                var lagMs: Int?
                var timestamp: Int64?
            }

            var state: String
            var lag: Int
            var members: [Member]
            var partitions: [Partition]
        }

        /// The output of `group reset-offsets --output json`.
        private struct Reset: Decodable {
            struct Partition: Decodable {
                var partition: Int
                var offset: Int
            }

            var replayed: Int
            var skipped: Int
            var partitions: [Partition]
        }

        private func describe(_ group: String, _ cluster: Cluster) async throws -> Group {
            try await cluster.millrace("group", "describe", group, as: Group.self)
        }

        /// Writes one record for each value.
        private func produce(
            _ values: [String], to topic: String, partition: Int = 0, _ cluster: Cluster
        ) async throws {
            let records = values.map { #"{"value": {"text": "\#($0)"}}"# }
            let response = try await cluster.curl(
                "Broker/Produce",
                #"{"topic": "\#(topic)", "partition": \#(partition), "records": [\#(records.joined(separator: ","))]}"#
            )
            #expect(response.status == 200, "\(response)")
        }

        @Test func aGroupResumesFromCommittedAndResetOffsets() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace("topic", "create", "t")
                try await produce((0..<10).map { "\($0)" }, to: "t", cluster)
                func read(_ more: String...) async throws -> String {
                    let arguments = [
                        "consume", "t", "--group", "g", "--bootstrap", cluster.bootstrap,
                    ]
                    let result = try await RunningProcess.run(
                        Cluster.binary, arguments + more, in: cluster.directory)
                    #expect(result.exitCode == 0, "\(result.errors)")
                    return result.output.split(separator: "\n").joined(separator: " ")
                }
                #expect(try await read("--from-beginning", "--max-messages", "4") == "0 1 2 3")
                let metadata = try await cluster.curl("Broker/Metadata", "{}")
                let kept = (metadata.body["topics"] as? [[String: Any]] ?? []).filter {
                    $0["isInternal"] as? Bool == true
                }
                #expect(kept.map { $0["name"] as? String } == ["__consumer_offsets"])
                let group = try await describe("g", cluster)
                #expect(group.state == "empty")
                let partition = try #require(group.partitions.first)
                #expect(partition.offset == 4 && partition.lag == 6 && group.lag == 6)
                #expect(partition.timestamp != nil && partition.lagMs ?? 0 > 0)
                #expect(try await read("--exit-at-end") == "4 5 6 7 8 9")

                let saved = cluster.directory.appendingPathComponent("saved.json")
                let json = try await cluster.millrace("group", "describe", "g", "--output", "json")
                try Data(json.utf8).write(to: saved)
                func reset(_ arguments: String...) async throws -> Reset {
                    let result = try await RunningProcess.run(
                        Cluster.binary,
                        ["group", "reset-offsets", "g", "--output", "json"] + arguments
                            + ["--bootstrap", cluster.bootstrap], in: cluster.directory)
                    #expect(result.exitCode == 0, "\(result.errors)")
                    return try JSONDecoder().decode(Reset.self, from: Data(result.output.utf8))
                }
                #expect(try await reset("--to-earliest", "--dry-run").replayed == 10)
                #expect(try await describe("g", cluster).lag == 0)
                #expect(try await reset("--shift-by", "-3").replayed == 3)
                #expect(try await read("--exit-at-end") == "7 8 9")
                #expect(try await reset("--to-time", "-1h").partitions.first?.offset == 0)
                #expect(try await reset("--to-offset", "99", "--topic", "t:0").skipped == 10)
                #expect(try await reset("--to-offset", "8").replayed == 2)
                #expect(try await reset("--from-file", saved.path).skipped == 2)
                try Data("t,0,9\n".utf8).write(to: saved)
                #expect(try await reset("--from-file", saved.path).replayed == 1)
                #expect(try await read("--exit-at-end") == "9")

                try await cluster.millrace("group", "delete-offsets", "g", "--topic", "t")
                #expect(try await reset("--to-latest", "--topic", "t").replayed == 0)
                #expect(try await cluster.millrace("group", "list").contains("g "))
                try await cluster.millrace("group", "delete", "g")
                let gone = try await cluster.failure("group", "describe", "g")
                #expect(gone.contains("'g'"), "\(gone)")
            }
        }

        @Test func anInterruptedMemberCommitsItsOutputAndLeavesImmediately() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace("topic", "create", "t")
                try await produce(["a", "b"], to: "t", cluster)
                let member = try cluster.begin("consume", "t", "--group", "g", "--from-beginning")
                try await eventually("all is read") { member.output == "a\nb\n" }
                let rejection = try await cluster.failure(
                    "group", "reset-offsets", "g", "--to-earliest")
                #expect(rejection.contains("has active members") && rejection.contains("127.0.0.1"))
                let deletion = try await cluster.failure("group", "delete", "g")
                #expect(deletion.contains("member"), "\(deletion)")
                member.send(SIGINT)
                try await member.wait()
                let group = try await describe("g", cluster)
                #expect(group.members.isEmpty)
                #expect(group.partitions.first?.offset == 2)
            }
        }

        @Test func recordsAreFormattedByATemplateAndFilteredByTopicTimeAndHeader() async throws {
            try await Cluster.with { cluster in
                for topic in ["log-a", "log-b", "other"] {
                    try await cluster.millrace("topic", "create", topic)
                    let response = try await cluster.curl(
                        "Broker/Produce",
                        """
                        {"topic": "\(topic)", "records": [
                          {"value": {"text": "old"}, "timestamp": "1000"},
                          {"key": {"text": "k"}, "value": {"text": "new"}, "headers": [
                            {"name": "h", "value": {"text": "x"}}, {"name": "i", "value": {"text": "y"}}]},
                          {"value": {"text": "plain"}}]}
                        """)
                    #expect(response.status == 200, "\(response)")
                }
                let format = #"%t-%p@%o %k(%K)=%s(%S) %h%%\x21\n"#
                #expect(
                    try await cluster.millrace(
                        "consume", "log-a", "--from-beginning", "--exit-at-end", "--format", format)
                            == """
                            log-a-0@0 (-1)=old(3) %!
                            log-a-0@1 k(1)=new(3) h=x,i=y%!
                            log-a-0@2 (-1)=plain(5) %!

                            """)
                let recent = try await cluster.millrace(
                    "consume", "--pattern", "log-.*", "--from-time", "-1h", "--exit-at-end",
                    "--header", "h=x", "--header", "i", "--format", #"%t %s\n"#)
                #expect(
                    recent.split(separator: "\n").sorted() == ["log-a new", "log-b new"],
                    "\(recent)")
                let both = try await cluster.millrace(
                    "consume", "log-a", "other", "--from-time", "1970-01-01T01:00:01+01:00",
                    "--exit-at-end")
                #expect(both.split(separator: "\n").count == 6)
            }
        }

        @Test(.enabled(if: RunningProcess.python != nil))
        func pythonAndCurlConsumersShareATopic() async throws {
            let examples = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
                .appendingPathComponent("../../../Protocols/examples").standardizedFileURL
            try await Cluster.with(brokers: 2) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "4")
                func start(_ program: String, _ file: String) throws -> RunningProcess {
                    let path = examples.appendingPathComponent(file).path
                    return try RunningProcess(
                        unblocked: program, [path, cluster.bootstrap, "g", "t"],
                        in: cluster.directory)
                }
                let python = try start(try #require(RunningProcess.python), "member.py")
                let curl = try start("bash", "member.sh")
                try await eventually("each has half: \(python.errors) \(curl.errors)") {
                    // The group does not exist until its first member joins.
                    let group = try? await describe("g", cluster)
                    return group?.members.map(\.assigned.count) == [2, 2]
                }
                for partition in 0..<4 {
                    let values = (0..<5).map { "\(partition)-\($0)" }
                    try await produce(values, to: "t", partition: partition, cluster)
                }
                func read() -> [String] {
                    (python.output + curl.output).split(separator: "\n").compactMap {
                        $0.split(separator: " ").last.map(String.init)
                    }
                }
                try await eventually("all is read") { read().count >= 20 }
                #expect(Set(read()).count == 20 && read().count == 20)
                #expect(!python.output.isEmpty && !curl.output.isEmpty)

                python.send(SIGTERM)
                let left = try await python.wait()
                #expect(left.exitCode == SIGTERM, "\(left.errors)")
                for partition in 0..<4 {
                    try await produce(["last"], to: "t", partition: partition, cluster)
                }
                try await eventually("the other member continues") {
                    curl.output.split(separator: "\n").count { $0 == "last" } == 4
                }
                try await eventually("all is committed") {
                    try await describe("g", cluster).lag == 0
                }
                curl.send(SIGTERM)
                try await curl.wait()
                try await eventually("the group is empty") {
                    try await describe("g", cluster).members.isEmpty
                }
            }
        }
    }
}
