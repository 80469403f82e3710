import Foundation
import Testing

extension ClusterTests {
    @Suite("Monitoring") struct MonitoringTests {
        private struct Page {
            var status: Int
            var text: String
        }

        private func get(
            _ path: String, at port: Int, on cluster: Cluster, http2: Bool = false
        ) async throws -> Page {
            let result = try await RunningProcess.run(
                "/usr/bin/env",
                ["curl", "--silent", "--show-error", "--max-time", "30"]
                    + (http2 ? ["--http2-prior-knowledge"] : [])
                    + ["--write-out", "\n%{http_code}", "http://127.0.0.1:\(port)\(path)"],
                in: cluster.directory)
            let end = try #require(result.output.lastIndex(of: "\n"), "\(result.errors)")
            let status = try #require(Int(result.output[result.output.index(after: end)...]))
            return Page(status: status, text: String(result.output[..<end]))
        }

        /// Returns the metric names in a text, without Prometheus's histogram suffixes.
        private func names(in text: some StringProtocol) -> Set<String> {
            Set(
                text.split { !($0.isLetter || $0.isNumber || $0 == "_") }
                    .filter { $0.hasPrefix("millrace_") || $0.hasPrefix("process_") }
                    .map { name in
                        let suffix = ["_bucket", "_sum", "_count"].first { name.hasSuffix($0) }
                        return String(name.dropLast(suffix?.count ?? 0))
                    })
        }

        private func value(_ line: String, in page: Page) -> Double? {
            page.text.split(separator: "\n").first { $0.hasPrefix(line + " ") }
                .flatMap { Double($0.dropFirst(line.count + 1)) }
        }

        @Test("A node reports its readiness, whether it is safe to stop, and its metrics")
        func pages() async throws {
            try await Cluster.with(controllers: 3, brokers: 3) { cluster in
                let nodes = try cluster.nodes()
                for node in nodes {
                    #expect(try await get("/healthz", at: node.port, on: cluster).status == 200)
                    try await eventually("\(node.role) \(node.id) is ready") {
                        let page = try await get("/readyz", at: node.port, on: cluster, http2: true)
                        return page.text == #"{"ok":true}"# + "\n"
                    }
                }
                try await cluster.millrace("topic", "create", "t", "--partitions", "3")
                let lines = (0..<100).map { "\($0)\n" }.joined()
                let producing = try cluster.begin("produce", "t")
                try producing.write(Data(lines.utf8))
                try producing.closeInput()
                #expect(try await producing.wait(within: .seconds(60)).exitCode == 0)
                try await cluster.millrace(
                    "consume", "t", "--group", "g", "--from-beginning", "--exit-at-end")
                for node in nodes {
                    try await eventually("\(node.role) \(node.id) may be stopped") {
                        try await get("/safe-to-stop", at: node.port, on: cluster).status == 200
                    }
                }
                func sum(_ series: String, at brokers: [Int] = [1, 2, 3]) async throws -> Double {
                    var sum = 0.0
                    for id in brokers {
                        let page = try await get(
                            "/metrics", at: try cluster.node(id).port, on: cluster)
                        sum += value(series, in: page) ?? 0
                    }
                    return sum
                }
                #expect(try await sum(#"millrace_topic_received_records_total{topic="t"}"#) == 100)
                #expect(try await sum(#"millrace_topic_sent_records_total{topic="t"}"#) >= 100)
                #expect(try await sum("millrace_replication_received_bytes_total") > 0)
                // All records may have gone to one partition, and only its leader counts them.
                let third = try await get("/metrics", at: try cluster.node(3).port, on: cluster)
                try await cluster.kill(3)
                let first = try cluster.node(1)
                try await eventually("broker 1 is needed now") {
                    let page = try await get("/safe-to-stop", at: first.port, on: cluster)
                    return page.status == 503 && page.text.contains("min.insync.replicas")
                }
                try await eventually("the leaders count the ISR shrinks") {
                    try await sum("millrace_isr_shrinks_total", at: [1, 2]) >= 3
                }

                #expect(try await get("/nothing", at: first.port, on: cluster).status == 404)
                let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
                    .deletingLastPathComponent().deletingLastPathComponent()
                    .appendingPathComponent("Deploy")
                var used: Set<String> = []
                for file in ["grafana-dashboard.json", "alerts.yml"] {
                    used.formUnion(
                        names(
                            in: try String(
                                contentsOf: folder.appendingPathComponent(file), encoding: .utf8)))
                }
                used.subtract(names(in: third.text))
                // Exported only with TLS; `Security` checks it.
                used.remove("millrace_certificate_expiry_timestamp_seconds")
                // Some metrics appear only after the first scan of disks and groups.
                var missing = 0.0
                try await eventually("everything is served that Deploy uses: \(used.sorted())") {
                    for node in nodes where node.id != 3 {
                        let page = try await get("/metrics", at: node.port, on: cluster)
                        used.subtract(names(in: page.text))
                        missing +=
                            value("millrace_cluster_under_replicated_partitions", in: page) ?? 0
                    }
                    return used.isEmpty
                }
                #expect(missing > 0)
            }
        }

        @Test(
            "The lag metric counts assigned partitions without a commit, as `group describe` does")
        func lag() async throws {
            struct Group: Decodable { var lag: Int }
            try await Cluster.with { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "3")
                let group = ReadingGroup(cluster, reading: "t", "--from-beginning")
                let member = try group.join()
                try await group.awaitMembers(1)
                // The suspended member keeps its partitions until its session expires, and commits nothing.
                member.send(SIGSTOP)
                defer { member.send(SIGKILL) }
                try group.write(100)
                try await group.finishWriting()
                let page = try await get("/metrics", at: cluster.port, on: cluster)
                #expect(value(#"millrace_group_lag_records{group="g",topic="t"}"#, in: page) == 100)
                #expect(
                    try await cluster.millrace("group", "describe", "g", as: Group.self).lag == 100)
            }
        }

        @Test("The health check fails while a node is unresponsive")
        func unresponsiveNode() async throws {
            // The session outlasts the test, so that only the missing response shows.
            let settings = ["broker.session.timeout.ms=120000"]
            try await Cluster.with(brokers: 2, settings: settings) { cluster in
                try await eventually("the cluster is healthy") {
                    try await cluster.attempt("cluster", "health").output.contains("All is well")
                }
                try cluster.send(SIGSTOP, to: 2)
                defer { try? cluster.send(SIGCONT, to: 2) }
                let result = try await cluster.attempt("cluster", "health")
                #expect(result.exitCode == 1)
                #expect(result.output.contains("broker 2: it does not respond to broker 1"))
            }
        }

        @Test("Log levels change at runtime, and logs include the client's trace id")
        func logs() async throws {
            try await Cluster.with(
                controllers: 1, brokers: 1, settings: ["log.format=json"]
            ) { cluster in
                let node = try cluster.node(1)
                func log() throws -> String {
                    try String(contentsOfFile: node.log, encoding: .utf8)
                }
                let id = "4bf92f3577b34da6a3ce929d0e0e4736"
                #expect(try !log().contains(#""level":"debug""#))
                try await cluster.millrace(
                    "config", "alter", "--broker", "1", "--set", "log.level=info,calls=debug")
                try await eventually("a failed call is logged") {
                    _ = try await RunningProcess.run(
                        "/usr/bin/env",
                        [
                            "curl", "--silent", "--header", "content-type: application/json",
                            "--header", "traceparent: 00-\(id)-00f067aa0ba902b7-01", "--data",
                            #"{"topic":"none"}"#,
                            "http://127.0.0.1:\(node.port)/millrace.v1.Broker/Fetch",
                        ], in: cluster.directory)
                    return try log().contains(#""trace":"\#(id)""#)
                }
                for line in try log().split(separator: "\n") where line.hasPrefix("{") {
                    let object = try JSONSerialization.jsonObject(with: Data(line.utf8))
                    #expect((object as? [String: Any])?["message"] is String)
                }
            }
        }
    }
}
