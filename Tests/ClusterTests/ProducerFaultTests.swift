import Foundation
import Testing

extension ClusterTests {
    /// A producer with many batches in flight, while leaders are killed repeatedly.
    @Suite struct ProducerFaultTests {
        private struct Line: Decodable {
            var partition: Int
            var value: String
        }

        private static func setting(_ name: String, _ usual: Int) -> Int {
            ProcessInfo.processInfo.environment[name].flatMap { Int($0) } ?? usual
        }

        /// Set `PRODUCER_ROUNDS=20 PRODUCER_RECORDS=200000` for a longer run.
        @Test(.timeLimit(.minutes(60)))
        func recordsAreWrittenOnceAndInOrderDespiteLeaderCrashes() async throws {
            let count = Self.setting("PRODUCER_RECORDS", 30_000)
            try await Cluster.with(controllers: 1, brokers: 3) { cluster in
                for round in 0..<Self.setting("PRODUCER_ROUNDS", 1) {
                    let topic = "round-\(round)"
                    try await cluster.millrace(
                        "topic", "create", topic, "--partitions", "3", "--replication-factor", "3")
                    try await produce(count, to: topic, in: cluster, kills: 3)
                    try await check(count, of: topic, in: cluster)
                    try await cluster.millrace("topic", "delete", topic)
                }
            }
        }

        private func produce(
            _ count: Int, to topic: String, in cluster: Cluster, kills: Int
        ) async throws {
            // Small batches keep five in flight most of the time.
            let producer = try cluster.begin("produce", topic, "--batch-bytes", "2000")
            let part = count / (2 * kills)
            var next = 0
            func write(_ end: Int) throws {
                try producer.write(Data((next..<end).map { "\($0)\n" }.joined().utf8))
                next = end
            }
            for kill in 0..<kills {
                try write(next + part)
                let partition = try await cluster.describe(topic).partitions[kill % 3]
                let leader = try #require(partition.leader)
                try write(next + part)
                try await cluster.kill(leader)
                try cluster.restart(leader)
                try await cluster.awaitRestarted(leader)
                try await eventually(within: .seconds(60), "every replica is in sync") {
                    try await cluster.describe(topic).partitions.allSatisfy { $0.isr.count == 3 }
                }
            }
            try write(count)
            try producer.closeInput()
            let result = try await producer.wait(within: .seconds(180))
            #expect(result.exitCode == 0, "\(result.errors)")
            #expect(result.errors.contains("\(count) records acknowledged"), "\(result.errors)")
        }

        private func check(_ count: Int, of topic: String, in cluster: Cluster) async throws {
            let output = try await cluster.millrace(
                "consume", topic, "--from-beginning", "--exit-at-end", "--format", "json",
                within: .seconds(180))
            let decoder = JSONDecoder()
            var newest: [Int: Int] = [:]
            var found = 0
            for text in output.split(separator: "\n") {
                let line = try decoder.decode(Line.self, from: Data(text.utf8))
                let number = try #require(Int(line.value))
                // Strictly increasing numbers rule out both reordering and duplicates.
                try #require(number > newest[line.partition, default: -1], "\(line)")
                newest[line.partition] = number
                found += 1
            }
            #expect(found == count)
        }
    }
}
