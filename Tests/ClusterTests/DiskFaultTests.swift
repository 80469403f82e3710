import Foundation
import Testing

extension ClusterTests {
    /// Broker disks that corrupt records or fill up.
    @Suite struct DiskFaultTests {
        private struct Description: Decodable {
            struct Partition: Decodable {
                var leader: Int?
                var leaderEpoch: Int
                var isr: [Int]
                var offlineReplicas: [Int]
            }
            var partitions: [Partition]
        }

        private func partition(_ cluster: Cluster) async throws -> Description.Partition {
            let topic = try await cluster.millrace("topic", "describe", "t", as: Description.self)
            return try #require(topic.partitions.first)
        }

        private func produce(_ lines: Range<Int>, in cluster: Cluster) async throws {
            let producer = try cluster.begin("produce", "t")
            let padding = String(repeating: "x", count: 1_000)
            for start in stride(from: lines.lowerBound, to: lines.upperBound, by: 1_000) {
                let part = start..<min(start + 1_000, lines.upperBound)
                try producer.write(Data(part.map { "\($0) \(padding)\n" }.joined().utf8))
            }
            try producer.closeInput()
            let result = try await producer.wait(within: .seconds(100))
            #expect(result.exitCode == 0, "\(result.errors)")
        }

        /// Returns the numbers of the consumed lines, in order.
        private func consume(_ cluster: Cluster) async throws -> [Int] {
            let output = try await cluster.millrace(
                "consume", "t", "--from-beginning", "--exit-at-end")
            return output.split(separator: "\n").compactMap { line in
                line.split(separator: " ").first.flatMap { Int($0) }
            }
        }

        @Test func aBitFlipOnTheLeaderLosesNoRecord() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "1", "--replication-factor", "3",
                    "--config", "segment.bytes=1048576")
                // More data than the leader caches in memory.
                try await produce(0..<4_000, in: cluster)
                let leader = try #require(try await partition(cluster).leader)
                let folder = try cluster.node(leader).dataDir + "/t-0"
                let file = try #require(
                    FileHandle(forUpdatingAtPath: folder + "/00000000000000000000.log"))
                // An offset inside a record.
                try file.seek(toOffset: 300_000)
                let byte = try #require(try file.read(upToCount: 1)?.first)
                try file.seek(toOffset: 300_000)
                try file.write(contentsOf: Data([byte ^ 1]))
                try file.close()

                #expect(try await consume(cluster) == Array(0..<4_000))
                // The preferred leader takes over again soon after it rejoins the ISR.
                try await eventually(
                    within: .seconds(60), "leadership has moved and the ISR is full"
                ) {
                    let state = try await partition(cluster)
                    return state.leaderEpoch > 0 && state.isr.count == 3
                }
                let verified = try await Cluster.run("log", "verify", folder, in: cluster.directory)
                #expect(verified.hasPrefix("0 problems in "), "\(verified)")
            }
        }

        @Test(.enabled(if: Cluster.canMount))
        func aBrokerWithAFullDiskLosesLeadershipAndRecovers() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "1", "--replication-factor", "3")
                try await produce(0..<100, in: cluster)
                // The broker becomes the leader once the others have been down.
                let leader = try #require(try await partition(cluster).leader)
                try await cluster.terminate(leader)
                try cluster.restartOnSmallDisk(leader, megabytes: 32)
                try await cluster.awaitRestarted(leader)
                try await eventually(within: .seconds(60), "all are in sync") {
                    try await partition(cluster).isr.count == 3
                }
                let data = try cluster.node(leader).dataDir
                let fill = try cluster.path(data + "/fill", seenBy: leader)
                try fillUp(fill)
                // Only a write detects that the disk is full.
                try await produce(100..<5_000, in: cluster)
                try await eventually(within: .seconds(60), "the broker is out of service there") {
                    let state = try await partition(cluster)
                    return state.leader != leader && state.offlineReplicas == [leader]
                }
                let nodes = try await cluster.millrace("cluster")
                #expect(nodes.contains("log directory \(data) is full"), "\(nodes)")

                try FileManager.default.removeItem(atPath: fill)
                try await eventually(within: .seconds(60), "all are in sync again") {
                    let state = try await partition(cluster)
                    return state.isr.count == 3 && state.offlineReplicas.isEmpty
                }
                #expect(try await consume(cluster) == Array(0..<5_000))
            }
        }

        /// Writes until there is no space left.
        private func fillUp(_ path: String) throws {
            try Data().write(to: URL(fileURLWithPath: path))
            let file = try FileHandle(forWritingTo: URL(fileURLWithPath: path))
            defer { try? file.close() }
            for size in [65_536, 4_096, 512, 1] {
                let block = Data(count: size)
                while (try? file.write(contentsOf: block)) != nil {}
            }
        }
    }
}
