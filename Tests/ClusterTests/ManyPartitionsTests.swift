import Foundation
import Testing

extension ClusterTests {
    /// Brokers that restart with several hundred partitions, all under load.
    @Suite struct ManyPartitionsTests {
        private static let partitions = 300

        private func untilInSync(_ cluster: Cluster) async throws {
            try await eventually(within: .seconds(120), "all replicas are in sync") {
                try await cluster.describe("t").partitions.allSatisfy {
                    $0.isr.count == 3 && $0.leader != nil
                }
            }
        }

        @Test func everyPartitionRecoversAfterARestart() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace(
                    "topic", "create", "t", "--partitions", "\(Self.partitions)",
                    "--replication-factor", "3")
                let producer = try cluster.begin(
                    "produce", "t", "--acks", "all", "--batch-bytes", "200")
                var written = 0
                func write(_ count: Int) throws {
                    let lines = (written..<written + count).map { "line \($0)\n" }
                    try producer.write(Data(lines.joined().utf8))
                    written += count
                }
                try write(3_000)
                // One broker crashes and loses some logs, one crashes again while opening its logs, and one shuts down
                // cleanly.
                try await cluster.kill(1)
                let data = try cluster.node(1).dataDir
                for number in 0..<10 {
                    try FileManager.default.removeItem(atPath: "\(data)/t-\(number)")
                }
                try write(1_000)
                try cluster.restart(1)
                try await cluster.awaitRestarted(1)
                try await cluster.kill(1)
                try cluster.restart(1)
                try await cluster.awaitRestarted(1)
                try write(1_000)
                try await untilInSync(cluster)
                try await cluster.terminate(2)
                try write(1_000)
                try cluster.restart(2)
                try await cluster.awaitRestarted(2)
                try write(1_000)
                try await untilInSync(cluster)
                try producer.closeInput()
                let result = try await producer.wait(within: .seconds(120))
                #expect(result.exitCode == 0, "\(result.errors)")
                let output = try await cluster.millrace(
                    "consume", "t", "--from-beginning", "--exit-at-end", within: .seconds(120))
                let found = output.split(separator: "\n")
                #expect(found.count == written)
                #expect(Set(found) == Set((0..<written).map { "line \($0)" }))
            }
        }
    }
}
