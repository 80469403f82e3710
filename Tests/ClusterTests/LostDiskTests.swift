import Foundation
import Testing

extension ClusterTests {
    /// Brokers that restart with a replaced, empty disk.
    @Suite struct LostDiskTests {
        private struct Sizes: Decodable {
            struct Replica: Decodable {
                var partition: Int
                var directory: String
            }
            var replicas: [Replica]
        }

        /// - Parameter partition: The partition for all lines; if `nil`, the producer chooses one per batch.
        private func produce(
            _ lines: Range<Int>, to partition: Int? = nil, in cluster: Cluster
        ) async throws {
            let producer =
                if let partition {
                    try cluster.begin(
                        "produce", "t", "--acks", "all", "--partition", "\(partition)")
                } else {
                    try cluster.begin("produce", "t", "--acks", "all")
                }
            try producer.write(Data(lines.map { "line \($0)\n" }.joined().utf8))
            try producer.closeInput()
            let result = try await producer.wait(within: .seconds(120))
            #expect(result.exitCode == 0, "\(result.errors)")
        }

        private func consume(_ cluster: Cluster) async throws -> Set<Substring> {
            let output = try await cluster.millrace(
                "consume", "t", "--from-beginning", "--exit-at-end", within: .seconds(120))
            return Set(output.split(separator: "\n"))
        }

        /// Replaces a node's log directory with an empty one.
        private func replace(
            _ directory: String, of node: Cluster.Node, in cluster: Cluster, _ clusterID: String
        ) async throws {
            try FileManager.default.removeItem(atPath: directory)
            _ = try await Cluster.run(
                "storage", "format", "--config", node.config, "--cluster-id", clusterID,
                "--ignore-formatted", in: cluster.directory)
        }

        @Test func losingOneDiskAfterAllBrokersCrashLosesNoRecords() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "6", "--replication-factor", "3")
                let clusterID = try await cluster.quorum().clusterId
                var written = 0
                for lost in 1...3 {
                    try await produce(written..<written + 300, in: cluster)
                    written += 300
                    for id in 1...3 { try cluster.send(SIGKILL, to: id) }
                    for id in 1...3 { try await cluster.kill(id) }
                    let node = try cluster.node(lost)
                    try await replace(node.dataDir, of: node, in: cluster, clusterID)
                    // Restart this broker first, so that it is the controller's first candidate.
                    try cluster.restart(lost)
                    try await cluster.awaitRestarted(lost)
                    for id in 1...3 where id != lost { try cluster.restart(id) }
                    for id in 1...3 where id != lost { try await cluster.awaitRestarted(id) }
                    #expect(try await consume(cluster) == Set((0..<written).map { "line \($0)" }))
                    try await eventually(within: .seconds(120), "all replicas are in sync") {
                        try await cluster.describe("t").partitions.allSatisfy { $0.isr.count == 3 }
                    }
                }
            }
        }

        @Test func aNewDiskForOneOfTwoLogDirectoriesLeavesTheOtherAlone() async throws {
            try await Cluster.with(brokers: 1, logDirs: 2) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "4", "--replication-factor", "1")
                // Write to every partition, so that those on the surviving disk have data to keep.
                for partition in 0..<4 {
                    let lines = partition * 100..<(partition + 1) * 100
                    try await produce(lines, to: partition, in: cluster)
                }
                let node = try cluster.node(1)
                let second = node.dataDir + "-2"
                let sizes = try await cluster.millrace(
                    "topic", "describe", "t", "--size", as: Sizes.self)
                let lost = Set(sizes.replicas.filter { $0.directory == second }.map(\.partition))
                #expect(lost.count == 2)
                let clusterID = try await cluster.quorum().clusterId
                try await cluster.terminate(1)
                try await replace(second, of: node, in: cluster, clusterID)
                try cluster.restart(1)
                try await cluster.awaitRestarted(1)
                for (number, partition) in try await cluster.describe("t").partitions.enumerated() {
                    #expect(
                        (partition.leader == nil) == lost.contains(number), "partition \(number)")
                }
                let text = try await cluster.millrace("topic", "describe", "t")
                #expect(text.contains("unclean.leader.election.enable=true"), "\(text)")

                try await cluster.millrace(
                    "config", "alter", "--topic", "t", "--set",
                    "unclean.leader.election.enable=true")
                try await eventually(within: .seconds(60), "every partition has a leader") {
                    try await cluster.describe("t").partitions.allSatisfy { $0.leader == 1 }
                }
                let left = try await consume(cluster)
                #expect(!left.isEmpty && left.isSubset(of: (0..<400).map { "line \($0)" }))
                try await produce(400..<500, in: cluster)
                #expect(try await consume(cluster).isSuperset(of: (400..<500).map { "line \($0)" }))
            }
        }
    }
}
