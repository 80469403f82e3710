import Foundation
import Millrace
import NIOCore
import Testing

extension ClusterTests {
    @Suite struct SearchTests {
        private struct TestFailure: Error {}

        /// Writes orders 0 to 299 to topic `t`, with their numbers as keys.
        private func fill(_ cluster: Cluster, compression: String) async throws {
            try await cluster.millrace(
                "topic", "create", "t", "--partitions", "3", "--replication-factor", "1",
                "--config", "compression.type=\(compression)")
            try await cluster.withClient { client in
                let producer = try Producer(client: client)
                for number in 0..<300 {
                    var record = ProducerRecord(
                        topic: "t", key: "k\(number)",
                        value: #"{"order":{"id":\#(number)},"a=b":"=\#(number)"}"#)
                    record.headers = [
                        RecordHeader(name: "rest", value: ByteBuffer(string: "\(number % 100)"))
                    ]
                    _ = try await producer.submit(record)
                }
                await producer.close()
            }
        }

        @Test(arguments: ["uncompressed", "zstd"])
        func theCommandFindsRecordsInAllPartitions(compression: String) async throws {
            try await Cluster.with(brokers: 2) { cluster in
                try await fill(cluster, compression: compression)
                func keys(_ option: String, _ value: String) async throws -> [Substring] {
                    try await cluster.millrace("search", "t", option, value, "--format", "%k\\n")
                        .split(separator: "\n").sorted()
                }
                #expect(try await keys("--key", "k17") == ["k17"])
                #expect(try await keys("--json", "order.id=29") == ["k29"])
                #expect(try await keys("--json", #"["a=b"]==3"#) == ["k3"])
                #expect(try await keys("--header", "rest=5") == ["k105", "k205", "k5"])
                #expect(try await keys("--text", ":28").count == 11)
                #expect(try await keys("--from-time", "-1h").count == 300)
                #expect(try await keys("--max-hits", "7").count == 7)
                let none = try await cluster.attempt("search", "t", "--to-time", "-1h")
                #expect(none.exitCode == 1 && none.output == "" && none.errors.contains("0 hits"))
                #expect(
                    try await cluster.failure("search", "t", "--json", "a[").contains(
                        "not a JSON path"))
            }
        }

        @Test func anyBrokerServesASearchAndReturnsWhereToResume() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                try await fill(cluster, compression: "producer")
                var offsets: [Int] = []
                var next: String? = "0"
                while let from = next {
                    let response = try await cluster.curl(
                        "Broker/Search",
                        #"{"topic":"t","headerName":"rest","maxHits":9,"maxHitBytes":16,"fromOffset":"\#(from)"}"#,
                        broker: 1 + offsets.count % 2)
                    try #require(response.status == 200, "\(response)")
                    for hit in response.body["hits"] as? [[String: Any]] ?? [] {
                        let record = try #require(hit["record"] as? [String: Any])
                        let text = (record["value"] as? [String: String])?["text"]
                        #expect(text?.hasPrefix(#"{"orde"#) == true)
                        #expect(hit["truncated"] as? Bool == true)
                        offsets.append(try #require(Int(record["offset"] as? String ?? "")))
                    }
                    next = response.body["nextOffset"] as? String
                    #expect((response.body["remainingBytes"] as? String == "0") == (next == nil))
                }
                #expect(offsets.count > 50 && offsets == Array(0..<offsets.count))
                let invalidFields = [
                    #""jsonValue":"1""#, #""headerValue":{"text":"x"}"#, #""key":{"json":1}"#,
                    #""fromOffset":"-9223372036854775808""#, #""fromTime":"2","toTime":"1""#,
                    #""text":"\#(String(repeating: "x", count: 20_000))""#,
                ]
                for fields in invalidFields {
                    let response = try await cluster.curl(
                        "Broker/Search", #"{"topic":"t",\#(fields)}"#)
                    #expect(response.error == "INVALID_REQUEST", "\(response)")
                }
                let far = "9223372036854775807"
                for field in ["fromOffset", "toOffset", "fromTime", "toTime", "maxScanBytes"] {
                    let response = try await cluster.curl(
                        "Broker/Search", #"{"topic":"t","\#(field)":"\#(far)"}"#)
                    #expect(response.status == 200, "\(response)")
                }
            }
        }

        @Test func recordsOfAbortedAndOpenTransactionsAreFoundOnlyOnRequest() async throws {
            try await Cluster.with(settings: Cluster.smallInternalTopics) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "1")
                try await cluster.withClient { client in
                    func record(_ value: String) -> ProducerRecord {
                        ProducerRecord(topic: "t", value: value)
                    }
                    func found(_ isolation: ConsumerConfiguration.Isolation) async throws
                        -> [String]
                    {
                        var query = RecordQuery()
                        query.isolation = isolation
                        return try await Admin(client: client).search(
                            query, topic: "t", partition: 0
                        )
                        .hits.map(\.record.text)
                    }
                    let producer = try TransactionalProducer(client: client, transactionalID: "p")
                    await #expect(throws: TestFailure.self) {
                        try await producer.transaction { transaction in
                            try await transaction.send(record("aborted"))
                            throw TestFailure()
                        }
                    }
                    _ = try await producer.transaction { try await $0.submit(record("committed")) }
                    _ = try await producer.prepare { try await $0.submit(record("open")) }
                    #expect(try await found(.readCommitted) == ["committed"])
                    #expect(try await found(.readUncommitted) == ["aborted", "committed", "open"])
                }
            }
        }
    }
}
