import Foundation
import Testing

extension ClusterTests {
    /// Partition reassignment and topic expansion under load.
    @Suite struct PartitionMoveTests {
        private struct Line: Decodable {
            var partition: Int
            var value: String
        }

        /// A producer of numbered lines.
        private final class Lines {
            private let producer: RunningProcess
            private(set) var count = 0

            init(_ cluster: Cluster) throws {
                producer = try cluster.begin("produce", "t", "--batch-bytes", "2000")
            }

            func write(_ more: Int) throws {
                let lines = (count..<count + more).map { "\($0)\n" }.joined()
                try producer.write(Data(lines.utf8))
                count += more
            }

            func finish() async throws {
                try producer.closeInput()
                let result = try await producer.wait(within: .seconds(120))
                #expect(result.exitCode == 0, "\(result.errors)")
            }
        }

        /// Checks that every line is present exactly once, and in order within its partition.
        private func check(_ count: Int, in cluster: Cluster) async throws {
            let output = try await cluster.millrace(
                "consume", "t", "--from-beginning", "--exit-at-end", "--format", "json",
                within: .seconds(120))
            var newest: [Int: Int] = [:]
            var found = 0
            for text in output.split(separator: "\n") {
                let line = try JSONDecoder().decode(Line.self, from: Data(text.utf8))
                let number = try #require(Int(line.value))
                try #require(number > newest[line.partition, default: -1], "\(line)")
                newest[line.partition] = number
                found += 1
            }
            #expect(found == count)
        }

        private func folders(of topic: String, on broker: Int, _ cluster: Cluster) throws
            -> [String]
        {
            let directory = try cluster.node(broker).dataDir
            return try FileManager.default.contentsOfDirectory(atPath: directory).filter {
                $0.hasPrefix("\(topic)-")
            }
        }

        @Test("L26") func aBrokerIsDrainedUnderLoadDespiteCrashes() async throws {
            try await Cluster.with(controllers: 3, brokers: 4) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "6", "--replication-factor", "3")
                let lines = try Lines(cluster)
                try lines.write(20_000)
                let before = try await cluster.describe("t").partitions
                // Broker 1 is the bootstrap server, so only other brokers are killed.
                let moved = try #require(before.first { $0.leader != 1 })
                let source = try #require(moved.leader)
                let target = try #require(moved.replicas.last { $0 != 1 })
                let refused = await #expect(throws: RunningProcess.Failure.self) {
                    try await cluster.millrace("cluster", "unregister", "\(source)")
                }
                #expect(refused?.description.contains("stop it before") == true)

                let drain = try cluster.begin("partition", "reassign", "--drain", "\(source)")
                try await eventually(within: .seconds(60), "broker \(source) is being emptied") {
                    try await cluster.describe("t").partitions.map(\.replicas)
                        != before.map(\.replicas)
                }
                try lines.write(5_000)
                try await cluster.kill(target)
                try lines.write(5_000)
                try cluster.restart(target)
                let controller = try await cluster.quorum().leaderId
                try await cluster.kill(controller)
                try lines.write(5_000)
                try cluster.restart(controller)
                try await cluster.kill(source)
                try lines.write(5_000)
                try cluster.restart(source)
                let result = try await drain.wait(within: .seconds(120))
                #expect(result.exitCode == 0, "\(result.errors)")
                #expect(result.output.contains("is empty"), "\(result.output)")
                try await lines.finish()

                let after = try await cluster.describe("t").partitions
                #expect(
                    after.allSatisfy { !$0.replicas.contains(source) && $0.replicas.count == 3 })
                try await check(lines.count, in: cluster)
                // The logs are deleted, because the metadata shows that they were reassigned.
                try await eventually(within: .seconds(30), "broker \(source) has no log left") {
                    try folders(of: "t", on: source, cluster).isEmpty
                }
                // The broker stays cordoned, so a new topic is placed on the other three.
                try await cluster.millrace("topic", "create", "u", "--partitions", "4")
                #expect(
                    try await cluster.describe("u").partitions.allSatisfy {
                        !$0.replicas.contains(source)
                    })
                try await cluster.terminate(source)
                try await eventually(within: .seconds(30), "broker \(source) is forgotten") {
                    (try? await cluster.millrace("cluster", "unregister", "\(source)")) != nil
                }
            }
        }

        private struct Plan: Decodable { var bytes: Int }

        private struct Status: Decodable {
            struct Partition: Decodable { var topic: String }
            var partitions: [Partition]
            var throttle: Int?
        }

        private func status(_ cluster: Cluster) async throws -> Status {
            try await cluster.millrace("partition", "reassign", "--status", as: Status.self)
        }

        @Test("L28") func aThrottledDrainUnderLoadKeepsItsRateAndAllWrites() async throws {
            try await Cluster.with(brokers: 4) { cluster in
                for topic in ["t", "bulk"] {
                    try await cluster.millrace(
                        "topic", "create", topic, "--partitions", "6", "--replication-factor", "3")
                }
                try await cluster.millrace(
                    "bench", "produce", "--topic", "bulk", "--records", "30000",
                    within: .seconds(120))
                let drain = ["partition", "reassign", "--drain", "2"]
                let plan = try await cluster.millrace(
                    drain[0], drain[1], drain[2], drain[3], "--dry-run", as: Plan.self)
                try #require(plan.bytes > 10_000_000)
                #expect(try await status(cluster).throttle == nil)

                let start = ContinuousClock.now
                let command = try cluster.begin(drain + ["--throttle", "1MB"])
                let lines = try Lines(cluster)
                try lines.write(1_000)
                // On a busy machine the drain may be over before the status is known.
                try await eventually(within: .seconds(120), "the drain is in progress") {
                    try await status(cluster).throttle == 1_000_000 || !command.isRunning
                }
                while command.isRunning, lines.count < 20_000 {
                    try lines.write(200)
                    try await Task.sleep(for: .milliseconds(50))
                }
                let result = try await command.wait(within: .seconds(120))
                let time = ContinuousClock.now - start
                #expect(result.exitCode == 0, "\(result.errors)")
                #expect(result.output.contains("B/s"), "\(result.output)")
                // Three brokers share the work, and each may slightly exceed its rate. There is no upper bound, because
                // a busy machine can be slower.
                #expect(time > .milliseconds(plan.bytes / 3_000 * 8 / 10))
                try await lines.finish()
                try await check(lines.count, in: cluster)
                try await eventually("the drain is complete and the throttle removed") {
                    let after = try await status(cluster)
                    return after.throttle == nil && after.partitions.isEmpty
                }
            }
        }

        @Test func aTopicGrowsAndMovesBackAndForthWhileItIsWrittenTo() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "1", "--replication-factor", "1")
                let lines = try Lines(cluster)
                try lines.write(5_000)
                try await cluster.millrace("topic", "alter", "t", "--partitions", "3")
                try await eventually("each broker leads a partition") {
                    let partitions = try await cluster.describe("t").partitions
                    return Set(partitions.compactMap(\.leader)).count == 3
                }
                try lines.write(5_000)
                try await cluster.millrace(
                    "partition", "reassign", "t", "--replication-factor", "3")
                try await eventually(within: .seconds(60), "three replicas are in sync") {
                    try await cluster.describe("t").partitions.allSatisfy { $0.isr.count == 3 }
                }
                for _ in 0..<3 {
                    for replicas in ["1,2", "2,3", "3,1"].map({ brokers(cluster, $0) }) {
                        try lines.write(1_000)
                        try await cluster.millrace("partition", "reassign", "t", "--to", replicas)
                    }
                }
                try await lines.finish()
                try await eventually(within: .seconds(60), "the preferred replicas lead") {
                    let last = try await cluster.describe("t").partitions
                    return last.allSatisfy { $0.isr.count == 2 && $0.leader == $0.replicas[0] }
                }
                try await check(lines.count, in: cluster)
                try await eventually(within: .seconds(60), "the cluster is healthy") {
                    try await cluster.attempt("cluster", "health").output.contains("All is well")
                }
            }
        }

        private struct Balance: Decodable {
            struct Broker: Decodable {
                var id: Int
                var leaders: Int
                var replicas: Int
                var bytes: Int?
            }

            var brokers: [Broker]
            var balancerStatus: String
        }

        private struct Hot: Decodable {
            struct Topic: Decodable {
                var topic: String
            }

            var topics: [Topic]
            var recordsRead: Int?
        }

        @Test func anEmptyBrokerIsBalancedAutomaticallyUnderLoad() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "12", "--replication-factor", "3")
                let lines = try Lines(cluster)
                try lines.write(20_000)
                let new = try await cluster.startBroker(9)
                // This takes about 30 seconds, mostly waiting for the set of brokers to be stable.
                try await eventually(within: .seconds(120), "broker 9 has its share") {
                    try lines.write(500)
                    let partitions = try await cluster.describe("t").partitions
                    return partitions.allSatisfy { $0.isr.count == 3 && $0.replicas.count == 3 }
                        && partitions.count { $0.replicas.contains(9) } == 9
                        && partitions.count { $0.leader == 9 } == 3
                }
                try await eventually(within: .seconds(60), "all brokers have as many replicas") {
                    let balance = try await cluster.millrace(
                        "cluster", "--balance", as: Balance.self)
                    return balance.brokers.map(\.replicas) == [9, 9, 9, 9]
                }
                try await eventually(within: .seconds(60), "the load is reported") {
                    let hot = try await cluster.millrace("topic", "hot", as: Hot.self)
                    return hot.topics.first?.topic == "t" && hot.recordsRead ?? 0 > 0
                }
                try await lines.finish()
                try await check(lines.count, in: cluster)
                new.send(SIGTERM)
                let result = try await new.wait(within: .seconds(60))
                #expect(result.exitCode == 0, "\(result.errors)")
            }
        }

        /// The ids of the first, second and third broker.
        private func brokers(_ cluster: Cluster, _ numbers: String) -> String {
            let ids = ((try? cluster.nodes()) ?? []).filter { $0.role == "broker" }.map(\.id)
                .sorted()
            return numbers.split(separator: ",").compactMap { Int($0) }.map { "\(ids[$0 - 1])" }
                .joined(separator: ",")
        }
    }
}
