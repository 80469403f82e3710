import Foundation
import Millrace
import NIOCore
import Testing

extension ClusterTests {
    /// Share groups through the library, the command line, Python and curl.
    @Suite struct ShareGroupTests {
        private func next(_ worker: ShareConsumer) async throws -> AcquiredRecord {
            var acquired: [AcquiredRecord] = []
            try await eventually(within: .seconds(90), "a record comes") {
                acquired = try await worker.acquire()
                return !acquired.isEmpty
            }
            return try #require(acquired.first)
        }

        @Test func locksOrderAndDeadLettersSurviveBrokerCrashes() async throws {
            try await Cluster.with(brokers: 3, settings: Cluster.smallInternalTopics) { cluster in
                for topic in ["jobs", "dead"] {
                    try await cluster.millrace("topic", "create", topic, "--partitions", "1")
                }
                try await cluster.millrace(
                    "group", "configure", "q", "--order-by-key", "--dead-letter-topic", "dead",
                    "--lock-ms", "600000")
                try await cluster.withClient(brokers: 3) { client in
                    let producer = try Producer(client: client)
                    for (key, value) in [("x", "x1"), ("x", "x2"), ("y", "y1")] {
                        _ = try await producer.send(
                            ProducerRecord(topic: "jobs", key: key, value: value))
                    }
                    let one = ShareConsumer(
                        client: client, group: "q", topics: ["jobs"], name: "one")
                    let two = ShareConsumer(
                        client: client, group: "q", topics: ["jobs"], name: "two")
                    let first = try await next(one)
                    for broker in 1...3 { try await cluster.crash(broker: broker) }
                    let other = try await next(two)
                    #expect([first, other].map(\.record.text) == ["x1", "y1"])
                    #expect(
                        try await cluster.millrace("group", "describe", "q").contains("2 workers"))
                    #expect(
                        try await two.acknowledge([(first, .accept), (other, .accept)]).mapValues(
                            \.code) == [0: .invalidRecordState])

                    try await one.acknowledge(first, .reject(reason: "no such account"))
                    let second = try await next(two)
                    #expect(second.record.text == "x2")
                    try await two.acknowledge(second, .accept)
                    let letter = try await cluster.millrace(
                        "consume", "dead", "--from-beginning", "--max-messages", "1", "--format",
                        "%s %h")
                    #expect(
                        letter.hasPrefix("x1 ")
                            && letter.contains("dead-letter-reason=rejected: no such account"))

                    #expect(try await cluster.millrace("group", "redeliver", "q").contains(": 1"))
                    #expect(try await cluster.millrace("group", "redeliver", "q").contains(": 0"))
                    let again = try await cluster.millrace(
                        "consume", "jobs", "--share", "--group", "q", "--max-messages", "1")
                    #expect(again == "x1\n")
                    await producer.close()
                }
                #expect(try await cluster.millrace("group", "list").contains("share"))
                try await cluster.millrace("group", "delete", "q")
            }
        }

        @Test func aBlockedGroupIsReportedUntilTheLimitIsRaised() async throws {
            let limit = "share.coordinator.max.unfinished.records"
            try await Cluster.with(settings: Cluster.smallInternalTopics + ["\(limit)=0"]) {
                cluster in
                try await cluster.millrace("topic", "create", "jobs", "--partitions", "1")
                try await cluster.withClient { client in
                    let producer = try Producer(client: client)
                    _ = try await producer.send(
                        ProducerRecord(topic: "jobs", key: "hot", value: "held"))
                    for _ in 0..<12_000 {
                        try #require(
                            try producer.enqueue(
                                ProducerRecord(topic: "jobs", key: "hot", value: "x")))
                    }
                    _ = try await producer.send(
                        ProducerRecord(topic: "jobs", key: "other", value: "ready"))
                    await producer.close()
                    try await cluster.millrace(
                        "group", "configure", "q", "--order-by-key", "--lock-ms", "600000")
                    let worker = ShareConsumer(client: client, group: "q", topics: ["jobs"])
                    #expect(try await next(worker).record.text == "held")
                    try await eventually("the broker reports the group") {
                        try await cluster.millrace("cluster").contains(
                            "share group 'q' is blocked in jobs-0")
                    }
                    #expect(
                        try await cluster.millrace("group", "describe", "q").contains(
                            "jobs-0 is blocked (backlog_limit)"))
                    let metrics = try await RunningProcess.run(
                        "/usr/bin/env",
                        [
                            "curl", "--silent", "--max-time", "30",
                            "http://127.0.0.1:\(cluster.port)/metrics",
                        ],
                        in: cluster.directory)
                    #expect(
                        metrics.output.contains(
                            #"millrace_share_groups_blocked{reason="backlog_limit"} 1"#))

                    try await cluster.millrace(
                        "config", "alter", "--cluster", "--set", "\(limit)=100000")
                    #expect(try await next(worker).record.text == "ready")
                    try await eventually("the finding ends") {
                        try await !cluster.millrace("cluster").contains("blocked")
                    }
                    try await cluster.crash(broker: 1)
                    let description = try await Admin(client: client).describeShareGroup("q")
                    #expect(
                        description.partitions.map(\.blockedByKey) == [12_000]
                            && description.blocked.isEmpty)
                }
            }
        }

        @Test func aHandlerReceivesDelayedRecordsOnTimeAndFailedOnesAgain() async throws {
            struct Busy: Error {}
            try await Cluster.with(settings: Cluster.smallInternalTopics) { cluster in
                try await cluster.millrace("topic", "create", "mails", "--partitions", "1")
                try await cluster.withClient { client in
                    let producer = try Producer(client: client)
                    let due = Int64(Date.now.timeIntervalSince1970 * 1_000) + 1_500
                    var mail = ProducerRecord(topic: "mails", value: "reminder")
                    mail.headers = [
                        RecordHeader(name: "deliver-after", value: ByteBuffer(string: "\(due)"))
                    ]
                    _ = try await producer.send(mail)
                    await producer.close()
                    let task = Task {
                        var counts: [Int] = []
                        func send(_ job: AcquiredRecord) async throws {
                            counts.append(job.deliveryCount)
                            #expect(Int64(Date.now.timeIntervalSince1970 * 1_000) >= due)
                            guard counts.count > 1 else { throw Busy() }
                            withUnsafeCurrentTask { $0?.cancel() }
                        }
                        // example: a worker
                        let worker = ShareConsumer(
                            client: client, group: "mailers", topics: ["mails"])
                        try await worker.forEach { job in
                            guard job.record.value != nil else {
                                return .reject(reason: "there is no text")
                            }
                            try await send(job)
                            return .accept
                        }
                        // end
                        return counts
                    }
                    #expect(try await task.value == [1, 2])
                    #expect(
                        try await Admin(client: client).describeShareGroup("mailers").partitions
                            .map(
                                \.startOffset) == [1])
                }
            }
        }

        @Test(.enabled(if: RunningProcess.python != nil))
        func pythonAndCurlWorkersShareAPartition() async throws {
            let examples = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
                .appendingPathComponent("../../Protocols/examples").standardizedFileURL
            try await Cluster.with(settings: Cluster.smallInternalTopics) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "1")
                try await cluster.millrace("group", "configure", "q", "--lock-ms", "600000")
                let workers = try [
                    (try #require(RunningProcess.python), "worker.py"), ("bash", "worker.sh"),
                ].map {
                    try RunningProcess(
                        unblocked: $0,
                        [examples.appendingPathComponent($1).path, cluster.bootstrap, "q", "t"],
                        in: cluster.directory)
                }
                defer { for worker in workers { worker.send(SIGKILL) } }
                var count = 0
                try await eventually(within: .seconds(90), "both have worked") {
                    count += 1
                    let json = #"{"topic": "t", "records": [{"value": {"text": "\#(count)"}}]}"#
                    let response = try await cluster.curl("Broker/Produce", json)
                    #expect(response.status == 200)
                    return workers.allSatisfy { !$0.output.isEmpty }
                }
                func values() -> [Int] {
                    workers.flatMap { $0.output.split(separator: "\n") }
                        .compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }.sorted()
                }
                try await eventually(within: .seconds(90), "all is done") {
                    values().count >= count
                }
                #expect(values() == Array(1...count))
            }
        }
    }
}
