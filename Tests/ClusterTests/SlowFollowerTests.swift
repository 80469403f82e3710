import Foundation
import Testing

extension ClusterTests {
    /// A follower that is suspended under load.
    @Suite struct SlowFollowerTests {
        @Test("D12: writes continue while a follower is suspended, and it rejoins later")
        func aSuspendedFollowerDoesNotBlockWrites() async throws {
            // The session timeout and the maximum replica lag both outlast the test.
            try await Cluster.with(
                brokers: 3,
                settings: ["broker.session.timeout.ms=600000", "replica.lag.time.max.ms=600000"]
            ) { cluster in
                try await cluster.millrace("topic", "create", "t", "--replication-factor", "3")
                let producer = try cluster.begin("produce", "t")
                var count = 0
                func write(_ lines: Int) throws {
                    let text = (count..<count + lines).map { "\($0)\n" }.joined()
                    try producer.write(Data(text.utf8))
                    count += lines
                }
                try write(1_000)
                try await eventually("every replica is in sync") {
                    try await cluster.describe("t").partitions[0].isr.count == 3
                }
                let leader = try await cluster.describe("t").partitions[0].leader
                // Commands bootstrap from the first broker.
                let follower = try #require([2, 3].first { $0 != leader })
                try cluster.send(SIGSTOP, to: follower)
                defer { try? cluster.send(SIGCONT, to: follower) }
                for _ in 0..<50 {
                    try write(100)
                    try await Task.sleep(for: .milliseconds(100))
                }
                try producer.closeInput()
                // All writes are acknowledged while the follower is still suspended.
                let result = try await producer.wait(within: .seconds(120))
                #expect(result.exitCode == 0, "\(result.errors)")
                #expect(try await !cluster.describe("t").partitions[0].isr.contains(follower))

                try cluster.send(SIGCONT, to: follower)
                try await eventually(within: .seconds(60), "the follower is in sync again") {
                    try await cluster.describe("t").partitions[0].isr.count == 3
                }
                let lines = try await cluster.millrace(
                    "consume", "t", "--from-beginning", "--exit-at-end")
                #expect(lines.split(separator: "\n").compactMap { Int($0) } == Array(0..<count))
            }
        }
    }
}
