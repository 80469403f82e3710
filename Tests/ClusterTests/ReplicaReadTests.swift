import Foundation
import Testing

extension ClusterTests {
    /// Clients that read from followers, in a cluster with the racks r1, r2 and r3.
    @Suite struct ReplicaReadTests {
        private struct Line: Decodable, Equatable {
            var offset: Int
            var value: String
        }

        /// L24, P13.
        @Test(.timeLimit(.minutes(20)))
        func consumersReadEveryRecordOnceDespiteReplicaFailures() async throws {
            try await Cluster.with(controllers: 1, brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "1", "--replication-factor", "3")
                let readers = try (1...3).map { rack in
                    try cluster.begin(
                        "consume", "t", "--from-beginning", "--format", "json", "--rack", "r\(rack)"
                    )
                }
                let producer = try cluster.begin("produce", "t", "--batch-bytes", "2000")
                var count = 0
                func write(for time: Duration) async throws {
                    let end = ContinuousClock.now + time
                    while ContinuousClock.now < end {
                        try producer.write(
                            Data((count..<count + 20).map { "\($0)\n" }.joined().utf8))
                        count += 20
                        try await Task.sleep(for: .milliseconds(20))
                    }
                }
                func awaitInSync() async throws {
                    try await eventually(within: .seconds(60), "every replica is in sync") {
                        try await cluster.describe("t").partitions[0].isr.count == 3
                    }
                }
                try await write(for: .seconds(2))
                // Each follower in turn, then the leader, which also affects consumers of other replicas.
                let leader = try #require(try await cluster.describe("t").partitions[0].leader)
                for broker in (1...3).filter({ $0 != leader }) + [leader] {
                    // Longer than the session timeout, so that the broker leaves the ISR.
                    try cluster.send(SIGSTOP, to: broker)
                    try await write(for: .seconds(5))
                    try cluster.send(SIGCONT, to: broker)
                    try await write(for: .seconds(1))
                    try await awaitInSync()
                    try await write(for: .seconds(1))
                    try await cluster.kill(broker)
                    try await write(for: .seconds(1))
                    try cluster.restart(broker)
                    try await cluster.awaitRestarted(broker)
                    try await awaitInSync()
                }
                try producer.closeInput()
                let written = try await producer.wait(within: .seconds(60))
                #expect(written.exitCode == 0, "\(written.errors)")

                let expected = (0..<count).map { Line(offset: $0, value: "\($0)") }
                for (rack, reader) in readers.enumerated() {
                    try await eventually(within: .seconds(60), "reader \(rack + 1) is at the end") {
                        try await Task.sleep(for: .milliseconds(200))
                        return reader.output.hasSuffix("\n")
                            && reader.output.suffix(200).contains(#""value": "\#(count - 1)""#)
                    }
                    reader.send(SIGINT)
                    let result = try await reader.wait()
                    let decoder = JSONDecoder()
                    let lines = try result.output.split(separator: "\n").map {
                        try decoder.decode(Line.self, from: Data($0.utf8))
                    }
                    let difference = zip(lines, expected).first { $0 != $1 }
                    #expect(
                        lines.count == count && difference == nil,
                        "reader \(rack + 1): \(lines.count) of \(count), \(String(describing: difference))"
                    )
                }
            }
        }

        /// L25, P21: the follower falls behind because its leader is suspended.
        @Test func aReadWithAMinimumOffsetWaitsAtAFollowerAndGetsNothingOlder() async throws {
            try await Cluster.with(controllers: 1, brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "1", "--replication-factor", "3")
                func beginWriting(_ value: String) throws -> RunningProcess {
                    let producer = try cluster.begin("produce", "t")
                    try producer.write(Data("\(value)\n".utf8))
                    try producer.closeInput()
                    return producer
                }
                #expect(try await beginWriting("a").wait().exitCode == 0)
                let leader = try #require(try await cluster.describe("t").partitions[0].leader)
                let follower = leader % 3 + 1
                func read(atLeast end: Int, within milliseconds: Int) async throws -> CurlResponse {
                    try await cluster.curl(
                        "Broker/Fetch",
                        """
                        {"topic": "t", "offset": "0", "fromReplica": true, "minHighWatermark": "\(end)",
                         "maxWaitMs": \(milliseconds)}
                        """, broker: follower)
                }
                let first = try await read(atLeast: 1, within: 20_000)
                #expect((first.body["records"] as? [Any])?.count == 1, "\(first)")

                try cluster.send(SIGSTOP, to: leader)
                let refused = try await read(atLeast: 2, within: 1000)
                try cluster.send(SIGCONT, to: leader)
                #expect(refused.error == "REQUEST_TIMED_OUT", "\(refused)")

                let producer = try beginWriting("b")
                let both = try await read(atLeast: 2, within: 20_000)
                #expect((both.body["records"] as? [Any])?.count == 2, "\(both)")
                #expect(try await producer.wait().exitCode == 0)
            }
        }

        @Test func leadersSuggestTheReplicaInTheConsumersRack() async throws {
            try await Cluster.with(controllers: 1, brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "1", "--replication-factor", "3")
                let leader = try #require(try await cluster.describe("t").partitions[0].leader)
                for rack in 1...3 {
                    try await eventually("rack r\(rack) has a replica") {
                        let response = try await cluster.curl(
                            "Broker/Fetch", #"{"topic": "t", "offset": "0", "rack": "r\#(rack)"}"#,
                            broker: leader)
                        return response.status == 200
                            && response.body["preferredReadReplica"] as? Int
                                == (rack == leader ? nil : rack)
                    }
                }
            }
        }
    }
}
