import Foundation
import Testing

extension ClusterTests {
    /// The console's static files, and the methods that brokers provide for browsers.
    @Suite struct ConsoleServingTests {
        private struct Change: Decodable {
            var offset: Int
            var kind: String
            var message: String
            var isProblem: Bool
        }

        /// Returns a response's headers in lower case, and its body.
        private func get(
            _ path: String, _ options: [String] = [], at port: Int? = nil, on cluster: Cluster
        ) async throws -> (head: String, body: String) {
            let result = try await RunningProcess.run(
                "/usr/bin/env",
                ["curl", "--silent", "--show-error", "--include", "--max-time", "30"] + options
                    + ["http://127.0.0.1:\(port ?? cluster.port)\(path)"], in: cluster.directory)
            let end = try #require(result.output.range(of: "\r\n\r\n"), "\(result.errors)")
            return (
                result.output[..<end.upperBound].lowercased(),
                String(result.output[end.upperBound...])
            )
        }

        @Test(arguments: ["--http1.1", "--http2-prior-knowledge"])
        func servedFilesMatchTheSources(version: String) async throws {
            let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
                .appendingPathComponent("../../Sources/Console/Files").standardized
            let types = [
                "html": "text/html", "css": "text/css", "js": "text/javascript",
                "svg": "image/svg+xml",
            ]
            try await Cluster.with { cluster in
                for name in try FileManager.default.contentsOfDirectory(atPath: folder.path) {
                    let file = folder.appendingPathComponent(name)
                    let path = "/console/" + (name == "index.html" ? "" : name)
                    let (head, body) = try await get(path, [version], on: cluster)
                    let isSame = body == (try String(contentsOf: file, encoding: .utf8))
                    #expect(isSame, "\(name) has to be in Sources/Console/console.c")
                    #expect(head.contains("content-type: \(types[file.pathExtension] ?? "?")"))
                    #expect(head.contains("default-src 'self'") && head.contains("nosniff"))
                    let tag = try #require(head.firstMatch(of: /etag: ("[^"]+")/)?.1)
                    let again = try await get(
                        path, [version, "-H", "if-none-match: \(tag)"], on: cluster)
                    #expect(again.head.contains(" 304") && again.body.isEmpty)
                }
                #expect(
                    try await get("/", [version], on: cluster).head.contains("location: console/"))
                #expect(
                    try await get("/console/none.js", [version], on: cluster).head.contains(" 404"))
            }
        }

        @Test func theConsoleCanBeTurnedOff() async throws {
            try await Cluster.with(settings: ["console.enable=false"]) { cluster in
                let (head, _) = try await get("/console/", on: cluster)
                #expect(head.contains(" 404"))
            }
        }

        @Test func crossOriginRequestsCannotChangeAnything() async throws {
            try await Cluster.with { cluster in
                func create(_ headers: String..., at port: Int) async throws -> String {
                    try await get(
                        "/millrace.v1.Admin/CreateTopic",
                        ["-d", #"{"name":"t","validateOnly":true}"#]
                            + headers.flatMap { ["-H", $0] },
                        at: port, on: cluster
                    ).head
                }
                let json = "content-type: application/json"
                for port in try cluster.nodes().map(\.port) {
                    #expect(
                        try await create("content-type: text/plain", at: port).contains(" 415 "))
                    #expect(
                        try await create(json, "origin: http://a.example", at: port).contains(
                            " 403 "))
                    let rebound = try await create(
                        json, "origin: http://a.example", "host: a.example", at: port)
                    #expect(rebound.contains(" 403 "))
                    let own = try await create(json, "origin: http://127.0.0.1:\(port)", at: port)
                    #expect(own.contains(" 200 "))
                }
                let preflight = try await get(
                    "/millrace.v1.Admin/CreateTopic",
                    ["-X", "OPTIONS", "-H", "origin: http://a.example"],
                    on: cluster)
                #expect(!preflight.head.contains("access-control"))
            }
        }

        @Test func healthAndChangesReportAFailedBroker() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                func health() async throws -> (summary: String, safe: [Bool?]) {
                    let body = try await cluster.curl("Admin/DescribeHealth", "{}").body
                    let nodes = body["nodes"] as? [[String: Any]] ?? []
                    return (
                        body["summary"] as? String ?? "", nodes.map { $0["safeToStop"] as? Bool }
                    )
                }
                try await cluster.millrace("topic", "create", "t", "--partitions", "6")
                try await cluster.millrace("topic", "create", "gone", "--partitions", "1")
                try await cluster.millrace("topic", "delete", "gone")
                try await eventually("the cluster is healthy") {
                    try await health() == (
                        "All is well: 1 controller, 3 brokers, and all 6 partitions in sync",
                        [false, true, true, true]
                    )
                }
                try await cluster.kill(3)
                try await eventually("the others are needed") {
                    let (summary, safe) = try await health()
                    return summary.hasPrefix("broker 3 is down")
                        && safe == [false, false, false, true]
                }
                let changes = try await cluster.millrace("cluster", "changes", as: [Change].self)
                let fencing = try #require(changes.first { $0.isProblem })
                #expect(
                    fencing.message.hasPrefix(
                        "Broker 3 was fenced; 2 partitions of t got new leaders"))
                #expect(changes.contains { $0.message == "Topic gone was deleted" })
                #expect(changes.contains { $0.kind == "controller" })
                let older = try await cluster.curl(
                    "Admin/DescribeChanges",
                    #"{"maxChanges":1,"beforeOffset":"\#(changes[0].offset)"}"#)
                #expect(older.body["nextBeforeOffset"] as? String == "\(changes[1].offset)")
                try await cluster.kill(
                    try #require(try cluster.nodes().first { $0.role == "controller" }).id)
                #expect(try await health().summary.hasPrefix("No active controller"))
            }
        }

        @Test func aDrainIsPlannedAndNothingMoves() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "4", "--replication-factor", "1")
                for _ in 0..<2 {
                    let plan = try await cluster.curl("Admin/PlanDrain", #"{"brokers":[2]}"#)
                    let moves = plan.body["moves"] as? [[String: Any]] ?? []
                    #expect(moves.map { $0["replicas"] as? [Int] } == [[1], [1]], "\(plan)")
                }
                for brokers in ["[1,2]", "[9]", "[]"] {
                    let response = try await cluster.curl(
                        "Admin/PlanDrain", #"{"brokers":\#(brokers)}"#)
                    #expect(response.status == 400, "\(response)")
                }
            }
        }
    }
}
