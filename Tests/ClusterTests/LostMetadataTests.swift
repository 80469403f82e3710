import Foundation
import Testing

extension ClusterTests {
    /// Records survive the loss of the cluster metadata and of the files that identify their logs.
    @Suite struct LostMetadataTests {
        private struct Description: Decodable {
            struct Partition: Decodable {
                var leader: Int?
                var isr: [Int]
            }
            var topicId: String
            var partitions: [Partition]
        }

        private struct Nodes: Decodable {
            struct Node: Decodable {
                var problems: [String]
            }
            var nodes: [Node]
        }

        private func produce(_ lines: Range<Int>, in cluster: Cluster) async throws {
            let producer = try cluster.begin("produce", "t")
            try producer.write(Data(lines.map { "line \($0)\n" }.joined().utf8))
            try producer.closeInput()
            let result = try await producer.wait(within: .seconds(60))
            #expect(result.exitCode == 0, "\(result.errors)")
        }

        private func consume(_ cluster: Cluster) async throws -> Set<Substring> {
            let output = try await cluster.millrace(
                "consume", "t", "--from-beginning", "--exit-at-end")
            return Set(output.split(separator: "\n"))
        }

        private func lines(_ lines: Range<Int>) -> Set<Substring> {
            Set(lines.map { "line \($0)" })
        }

        private func describe(_ cluster: Cluster) async throws -> Description {
            try await cluster.millrace("topic", "describe", "t", as: Description.self)
        }

        /// Returns the number of stray logs that `millrace cluster` reports.
        private func strayLogCount(_ cluster: Cluster) async throws -> Int {
            let nodes = try await cluster.millrace("cluster", as: Nodes.self).nodes
            return nodes.flatMap(\.problems).filter { $0.contains("stray logs are quarantined") }
                .reduce(0) { $0 + (Int($1.prefix { $0 != " " }) ?? 0) }
        }

        private func untilInSync(_ cluster: Cluster) async throws {
            try await eventually(within: .seconds(60), "all replicas are in sync") {
                try await describe(cluster).partitions.allSatisfy { $0.isr.count == 3 }
            }
        }

        @Test("A corrupt topic id in partition.metadata loses no record on any restart")
        func changedTopicID() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "3")
                try await produce(0..<300, in: cluster)
                let id = try await describe(cluster).topicId
                let folder = try cluster.node(1).dataDir + "/t-0"
                let file = URL(fileURLWithPath: folder + "/partition.metadata")
                let text = try String(contentsOf: file, encoding: .utf8)
                let changed = (id.first == "A" ? "B" : "A") + id.dropFirst()
                // With a checksum, and without one as in earlier releases.
                let old = text.split(separator: "\n").filter { !$0.hasPrefix("crc") }
                for (round, text) in [text, old.joined(separator: "\n") + "\n"].enumerated() {
                    try text.replacing(id, with: changed).write(
                        to: file, atomically: false, encoding: .utf8)
                    for broker in 1...3 {
                        try await cluster.terminate(broker)
                        try cluster.restart(broker)
                        try await cluster.awaitRestarted(broker)
                        try await untilInSync(cluster)
                    }
                    let next = 300 + 100 * round
                    try await produce(next..<next + 100, in: cluster)
                    #expect(try await consume(cluster) == lines(0..<next + 100))
                }
                #expect(try await strayLogCount(cluster) == 0)
            }
        }

        @Test(
            "Every record can be restored after the controllers' disks are lost",
            arguments: [false, true])
        func lostControllers(whileBrokersRun: Bool) async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "4")
                try await produce(0..<400, in: cluster)
                let before = try await describe(cluster)
                let clusterID = try await cluster.quorum().clusterId
                if !whileBrokersRun {
                    for broker in 1...3 { try await cluster.terminate(broker) }
                }
                let controller = try cluster.node(1001)
                try await cluster.kill(1001)
                try FileManager.default.removeItem(atPath: controller.dataDir)
                _ = try await Cluster.run(
                    "storage", "format", "--config", controller.config, "--standalone",
                    "--cluster-id", clusterID, in: cluster.directory)
                try cluster.restart(1001)
                // The brokers are not configured for the new quorum, so they exit without changing anything.
                for broker in 1...3 {
                    try await eventually(within: .seconds(120), "broker \(broker) has ended") {
                        try cluster.node(broker).pid.map { !isAlive($0) } ?? true
                    }
                }
                for broker in 1...3 {
                    _ = try await Cluster.run(
                        "storage", "accept-quorum", "--config", try cluster.node(broker).config,
                        in: cluster.directory)
                    try cluster.restart(broker)
                }
                for broker in 1...3 { try await cluster.awaitRestarted(broker) }
                #expect(try await strayLogCount(cluster) == 12)

                // A topic with the same name is created before the restore.
                try await cluster.millrace("topic", "create", "t")
                let rejection = try await cluster.failure("topic", "restore", "t")
                #expect(rejection.contains("--as"), "\(rejection)")
                try await cluster.millrace("topic", "delete", "t")
                let preview = try await cluster.millrace("topic", "restore", "t", "--dry-run")
                #expect(preview.contains("Would restore"), "\(preview)")
                #expect(try await strayLogCount(cluster) == 12)
                try await cluster.millrace("topic", "restore", "--all")
                #expect(try await describe(cluster).topicId == before.topicId)
                try await untilInSync(cluster)
                #expect(try await consume(cluster) == lines(0..<400))
                try await produce(400..<500, in: cluster)
                #expect(try await consume(cluster) == lines(0..<500))
                #expect(try await strayLogCount(cluster) == 0)
            }
        }
    }
}
