import Foundation
import Testing

extension ClusterTests {
    /// Consumer groups whose members are unmodified Kafka clients.
    @Suite(.enabled(if: RunningProcess.python != nil)) struct KafkaMemberTests {
        private func leave(_ members: [RunningProcess]) async throws {
            for member in members {
                member.send(SIGTERM)
                let result = try await member.wait()
                #expect(result.exitCode == 0, "\(member.name): \(result.errors.suffix(3_000))")
            }
        }

        @Test func everyLineReachesTheGroupDespiteCrashes() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "6")
                let group = ReadingGroup(cluster, reading: "t", "--from-beginning")
                let victim = try group.join(with: "librdkafka")
                let others = try ["kafka-python", "aiokafka"].map { try group.join(with: $0) }
                try group.write(1_000)
                try await group.awaitMembers(3)
                try group.write(1_000)
                victim.send(SIGKILL)
                try await victim.wait()
                // The group detects the failure when the member's session expires.
                try await group.awaitMembers(2)
                let coordinator = try #require(try await group.describe().coordinator)
                try await cluster.kill(coordinator)
                try group.write(1_000)
                try await group.awaitEveryLine()
                // The coordinator may be the bootstrap broker of commands and new members.
                try cluster.restart(coordinator)
                try await cluster.awaitRestarted(coordinator)
                // aiokafka 0.15 does not look up the coordinator once it is closing, and retries its last commit
                // forever if the coordinator has just moved. So the preferred leader returns before any member leaves,
                // and the next rebalance proves that all members have found it.
                try await eventually(within: .seconds(60), "the first coordinator is back") {
                    (try? await group.describe().coordinator) == coordinator
                }
                let last = try group.join(with: "librdkafka")
                try await group.awaitMembers(3)
                try group.write(1_000)
                try await group.finishWriting()
                try await group.awaitEveryLine()
                try await leave(others + [last])
                try await group.awaitCommits()
            }
        }

        @Test func membersOfAllProtocolsShareATopic() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "8")
                let group = ReadingGroup(cluster, reading: "t", "--from-beginning")
                var members: [RunningProcess] = []
                for (count, client) in ["kafka-python", "librdkafka-848", "librdkafka"].enumerated()
                {
                    members.append(try group.join(with: client))
                    try group.write(500)
                    try await group.awaitMembers(count + 1)
                }
                let own = try group.join()
                try await group.awaitMembers(4)
                try group.write(500)
                try await group.awaitEveryLine()
                try await leave(members)
                try await group.awaitMembers(1)
                try group.write(500)
                try await group.finishWriting()
                try await group.awaitEveryLine()
                own.send(SIGINT)
                try await own.wait()
                try await group.awaitCommits()
            }
        }
    }
}
