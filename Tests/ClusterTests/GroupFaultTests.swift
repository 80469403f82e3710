import Foundation
import Testing

extension ClusterTests {
    /// Group members in separate processes, while members, brokers and partitions change.
    @Suite struct GroupFaultTests {
        @Test func gracefulJoinsAndLeavesLoseAndDuplicateNoRecord() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "6")
                let group = ReadingGroup(cluster, reading: "t", "--from-beginning")
                try group.join()
                for count in 1...3 {
                    try group.write(2_000)
                    try await group.awaitMembers(count)
                    if count < 3 { try group.join() }
                }
                for member in group.members.dropLast() {
                    try group.write(2_000)
                    member.send(SIGINT)
                    try await member.wait()
                }
                try group.write(2_000)
                try await group.finishWriting()
                try await group.awaitEveryLine()
                #expect(group.read().sorted() == Array(0..<group.lineCount))
            }
        }

        /// Kills and suspends members and coordinators under load.
        ///
        /// Every line must be consumed, committed offsets must never decrease, and the group must recover.
        @Test func everyLineReachesTheGroupDespiteCrashes() async throws {
            try await Cluster.with(controllers: 3, brokers: 3) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "6")
                let group = ReadingGroup(cluster, reading: "t", "--from-beginning")
                var alive = try (0..<3).map { _ in try group.join() }
                try group.write(3_000)
                try await group.awaitMembers(3)

                var committed: [Int: Int] = [:]
                func checkOffsets() async throws {
                    for partition in try await group.describe().partitions {
                        let last = committed[partition.partition] ?? 0
                        let now = partition.offset ?? 0
                        #expect(now >= last, "the offset of partition \(partition.partition) fell")
                        committed[partition.partition] = now
                    }
                }
                for round in 0..<3 {
                    try group.write(3_000)
                    // The coordinator, which also leads partitions of the topic.
                    let coordinator = try #require(try await group.describe().coordinator)
                    try await cluster.kill(coordinator)
                    try group.write(3_000)
                    let victim = alive.removeFirst()
                    if round == 1 {
                        // Longer than the session timeout, so the member returns as an unknown member.
                        victim.send(SIGSTOP)
                        try await Task.sleep(for: .seconds(12))
                        victim.send(SIGCONT)
                        alive.append(victim)
                    } else {
                        victim.send(SIGKILL)
                        try await victim.wait()
                        alive.append(try group.join())
                    }
                    try cluster.restart(coordinator)
                    try await cluster.awaitRestarted(coordinator)
                    try await checkOffsets()
                }
                try group.write(3_000)
                try await group.finishWriting()
                try await group.awaitEveryLine()
                try await group.awaitMembers(3)
                try await checkOffsets()
                for member in alive {
                    #expect(member.isRunning, "\(member.errors)")
                    member.send(SIGINT)
                    try await member.wait()
                }
                // Everything was committed, so a new member reads nothing.
                let rest = try await cluster.millrace(
                    "consume", "t", "--group", "g", "--exit-at-end", "--from-beginning")
                #expect(rest == "")
            }
        }

        /// Members keep their partitions, so no line is duplicated.
        @Test func aRollingBrokerRestartLosesAndDuplicatesNoLine() async throws {
            try await Cluster.with(brokers: 3) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "6")
                let group = ReadingGroup(cluster, reading: "t", "--from-beginning")
                for _ in 0..<2 { try group.join() }
                try await group.awaitMembers(2)
                for broker in try cluster.nodes().filter({ $0.role == "broker" }).map(\.id) {
                    try group.write(1_000)
                    try await cluster.terminate(broker)
                    try group.write(1_000)
                    try cluster.restart(broker)
                    try await cluster.awaitRestarted(broker)
                }
                try await group.finishWriting()
                try await group.awaitEveryLine()
                #expect(group.read().sorted() == Array(0..<group.lineCount))
            }
        }

        /// Members that reset to the latest offset must not skip records written to a new partition or topic before
        /// they discovered it.
        @Test func newPartitionsAndTopicsAreConsumedFromTheBeginning() async throws {
            try await Cluster.with(brokers: 2) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "2")
                let group = ReadingGroup(cluster, reading: "--pattern", "t.*")
                for _ in 0..<2 { try group.join() }
                try await group.awaitMembers(2)
                // The members have started once they have committed their initial positions.
                try await eventually("the members have started") {
                    let offsets = try await group.describe().partitions.map(\.offset)
                    return offsets.count == 2 && !offsets.contains(nil)
                }
                try group.write(1_000)
                try await cluster.millrace("topic", "alter", "t", "--partitions", "6")
                try group.write(1_000)
                try await group.finishWriting()
                // A new producer knows all partitions.
                try group.write(1_000)
                try await group.finishWriting()
                try await cluster.millrace("topic", "create", "t-later", "--partitions", "3")
                try group.write(1_000, to: "t-later")
                try await group.finishWriting()
                try await group.awaitEveryLine()
                #expect(group.read().sorted() == Array(0..<group.lineCount))
                try await group.awaitCommits()
            }
        }

        /// M7: a member that cannot reach its coordinator stops before its partitions are reassigned.
        ///
        /// A member that cannot reach a leader keeps its partitions, and resumes later.
        @Test(.enabled(if: NetworkNamespace.isPossible, NetworkNamespace.requirement))
        func anIsolatedMemberStopsBeforeOthersTakeOver() async throws {
            try await Cluster.with(brokers: 3, hasOwnNetwork: true) { cluster in
                let network = try #require(cluster.network)
                try await cluster.millrace("topic", "create", "t", "--partitions", "6")
                let group = ReadingGroup(cluster, reading: "t", "--from-beginning")
                let users = 54_321...54_323
                for user in users { try group.join(as: user) }
                try group.write(1_000)
                try await group.awaitMembers(3)
                let coordinator = try #require(try await group.describe().coordinator)
                let brokers = try cluster.nodes().filter { $0.role == "broker" }

                // Isolate every member from the leader of some partitions.
                let leader = try #require(brokers.first { $0.id != coordinator })
                for user in users { try await network.isolate(user, from: leader.port) }
                try group.write(1_000)
                try await eventually("the other partitions are consumed") {
                    group.read().count > 1_000
                }
                for user in users { try await network.heal(user, from: leader.port) }
                try await group.awaitEveryLine()
                #expect(group.read().sorted() == Array(0..<group.lineCount))

                // Isolate one member from the coordinator.
                try await group.awaitCommits()
                let port = try cluster.node(coordinator).port
                let isolated = [group.members[0]]
                try await network.isolate(users.lowerBound, from: port)
                try await group.awaitMembers(2)
                let before = group.read(by: isolated).count
                try group.write(1_000)
                try await group.awaitEveryLine()
                #expect(group.read(by: isolated).count == before, "it reads what others have")
                try await network.heal(users.lowerBound, from: port)
                try await group.awaitMembers(3)
                try group.write(1_000)
                try await group.finishWriting()
                try await group.awaitEveryLine()
                #expect(group.read(by: isolated).count > before)
                #expect(group.read().sorted() == Array(0..<group.lineCount))
            }
        }
    }
}
