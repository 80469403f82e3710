import Essentials
import Replication
import Testing

/// D12: one follower that is slow or stopped holds up writes for no longer than `replica.write.wait.max.ms`, here half
/// a second.
@Suite("Slow followers")
struct SlowFollowerTests {
    /// A leader whose controller accepts every proposal at once.
    private final class Cluster {
        let leader: LeaderHarness
        /// Every ISR there has been since the first.
        private(set) var changes: [[NodeID]] = []
        private(set) var end: Offset = 0

        init(replicas: [NodeID] = [1, 2, 3], isr: [NodeID] = [1, 2, 3], minISR: Int = 2) {
            leader = LeaderHarness(replicas: replicas, isr: isr, minISR: minISR)
            for follower in isr where follower != 1 { fetch(by: follower, at: 0) }
        }

        var isr: [NodeID] { leader.leader.assignment.isr }
        var highWatermark: Offset { leader.leader.highWatermark }

        func produce() {
            end += 1
            obey(leader.produce(to: end))
        }

        func fetch(by follower: NodeID, at offset: Offset, durable: Offset? = nil) {
            obey(leader.fetch(by: follower, at: offset, durable: durable).effects)
        }

        func run(for duration: Duration) { obey(leader.run(for: duration)) }

        /// The controller takes a broker that has died out of the ISR.
        func lose(_ follower: NodeID) {
            obey(leader.broker(follower, active: false))
            obey(leader.metadata(isr: isr.filter { $0 != follower }))
        }

        private func obey(_ effects: [PartitionLeader.Effect]) {
            for effect in effects {
                guard case .propose(let proposal) = effect else { continue }
                let isr = proposal.isr.map(\.id)
                let epoch = proposal.partitionEpoch.next
                changes.append(isr)
                obey(leader.accepted(proposal.attempt, isr: isr, partitionEpoch: epoch))
                obey(leader.metadata(isr: isr, partitionEpoch: epoch))
            }
        }
    }

    @Test("D12: a stopped follower leaves, the write commits, and the follower rejoins")
    func aStoppedFollowerHoldsUpWritesForAMomentOnly() {
        let cluster = Cluster()
        cluster.produce()
        cluster.fetch(by: 2, at: 1)
        cluster.run(for: .milliseconds(500))
        #expect(cluster.highWatermark == 0)
        cluster.run(for: .milliseconds(20))
        #expect(cluster.changes == [[1, 2]])
        #expect(cluster.highWatermark == 1)
        // Further writes do not wait at all.
        cluster.produce()
        cluster.fetch(by: 2, at: 2)
        #expect(cluster.highWatermark == 2)
        cluster.run(for: .seconds(5))
        cluster.fetch(by: 3, at: 2)
        cluster.run(for: .milliseconds(480))
        #expect(cluster.isr == [1, 2])
        cluster.run(for: .milliseconds(20))
        #expect(cluster.isr == [1, 2, 3])
        cluster.run(for: .seconds(60))
        #expect(cluster.changes == [[1, 2], [1, 2, 3]])
        #expect(cluster.leader.leader.nextDeadline == nil)
    }

    @Test("P12: the HW waits for the slow one until the controller has accepted")
    func nothingIsCommittedBeforeTheControllerAgrees() {
        let leader = LeaderHarness()
        #expect(leader.produce(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.run(for: .milliseconds(520)) == [leader.proposal([1, 2])])
        #expect(leader.leader.highWatermark == 0)
        #expect(leader.settled(1, .refused) == [])
        #expect(leader.run(for: .milliseconds(80)) == [])
        // The shrink is proposed again, unless the follower has caught up by then.
        #expect(leader.fetch(by: 3, at: 5).effects == [.advanceHighWatermark(to: 5)])
        #expect(leader.run(for: .seconds(60)) == [])
        #expect(leader.leader.nextDeadline == nil)
    }

    @Test(
        "D12: a follower that needs 600 ms for each sync leaves, and stays out as long as it does")
    func aFollowerWithASlowDiskStaysOut() {
        let cluster = Cluster()
        var syncing: Offset = 0
        var slowest = Duration.zero
        var waiting: [(end: Offset, since: MonotonicTime)] = []
        for step in 0..<6_000 {
            if step % 5 == 0 {
                cluster.produce()
                waiting.append((cluster.end, cluster.leader.now))
                cluster.fetch(by: 2, at: cluster.end)
            }
            if step % 30 == 0 {
                cluster.fetch(by: 3, at: cluster.end, durable: syncing)
                syncing = cluster.end
            }
            cluster.run(for: .milliseconds(20))
            for write in waiting where write.end <= cluster.highWatermark {
                slowest = max(slowest, cluster.leader.now - write.since)
            }
            waiting.removeAll { $0.end <= cluster.highWatermark }
        }
        #expect(cluster.changes == [[1, 2]])
        #expect(slowest < .milliseconds(650))
        // It rejoins once its disk has recovered.
        cluster.fetch(by: 3, at: cluster.end)
        cluster.run(for: .seconds(1))
        #expect(cluster.isr == [1, 2, 3])
    }

    @Test func aFlappingFollowerHasLongerProbations() {
        let cluster = Cluster()
        for _ in 0..<120 {
            // It pauses for slightly more than one second in five.
            for step in 0..<250 {
                if step % 10 == 0 {
                    cluster.produce()
                    cluster.fetch(by: 2, at: cluster.end)
                }
                if step >= 60 { cluster.fetch(by: 3, at: cluster.end) }
                cluster.run(for: .milliseconds(20))
            }
        }
        // It rejoined after probations of 0.5, 1 and 2 seconds, but never kept up for 4.
        #expect(cluster.changes.count == 7)
        #expect(cluster.isr == [1, 2])
        cluster.run(for: .seconds(5))
        #expect(cluster.isr == [1, 2, 3])
    }

    @Test func noFollowerLeavesWhenAllAreSlow() {
        let cluster = Cluster()
        cluster.produce()
        cluster.run(for: .seconds(5))
        #expect(cluster.changes == [])
        // From now on only one is. It has more time than usual, since the others needed more, too.
        cluster.fetch(by: 2, at: 1)
        cluster.run(for: .milliseconds(3_980))
        #expect(cluster.changes == [])
        cluster.run(for: .milliseconds(60))
        #expect(cluster.changes == [[1, 2]])
    }

    @Test("Where all take a second or two for a write, the slowest is no different from the others")
    func noFollowerLeavesAnOverloadedISR() {
        let cluster = Cluster()
        for step in 0..<100 {
            cluster.produce()
            // The follower with the shorter queue is first.
            let (first, second): (NodeID, NodeID) = step.isMultiple(of: 2) ? (2, 3) : (3, 2)
            cluster.run(for: .milliseconds(800))
            cluster.fetch(by: first, at: cluster.end)
            cluster.run(for: .milliseconds(1_200))
            cluster.fetch(by: second, at: cluster.end)
        }
        #expect(cluster.changes == [])
        #expect(cluster.highWatermark == cluster.end)
    }

    @Test func noFollowerLeavesWhenTheLeadersOwnDiskIsSlow() {
        let leader = LeaderHarness()
        #expect(leader.append(to: 5) == [])
        leader.recordPendingWrite(to: 5)
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.run(for: .seconds(5)) == [])
        #expect(leader.flush(to: 5) == [])
        #expect(leader.run(for: .milliseconds(300)) == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [.advanceHighWatermark(to: 5)])
    }

    @Test func aPausedLeaderReadsFetchesFirst() {
        let leader = LeaderHarness()
        #expect(leader.produce(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.run(for: .milliseconds(200)) == [])
        #expect(leader.wait(.seconds(5)) == [])
        #expect(leader.run(for: .milliseconds(40)) == [])
        #expect(leader.fetch(by: 3, at: 5).effects == [.advanceHighWatermark(to: 5)])
    }

    @Test(
        "P16: the ISR does not fall below its minimum for the sake of speed, nor to a single replica",
        arguments: [(3, [1, 2], 2), (3, [1, 2, 3], 3), (2, [1, 2], 1), (3, [1, 2], 1)]
            as [(Int32, [Int32], Int)])
    func aNeededFollowerStays(replicas: Int32, isr: [Int32], minISR: Int) {
        let isr = isr.map { NodeID($0) }
        let cluster = Cluster(replicas: (1...replicas).map { NodeID($0) }, isr: isr, minISR: minISR)
        let before = cluster.isr
        cluster.produce()
        for follower in before.dropFirst().dropLast() { cluster.fetch(by: follower, at: 1) }
        cluster.run(for: .seconds(5))
        #expect(cluster.isr == before)
    }

    @Test func twoOfFiveMayLeaveTogether() {
        let cluster = Cluster(replicas: [1, 2, 3, 4, 5], isr: [1, 2, 3, 4, 5], minISR: 3)
        cluster.produce()
        for follower: NodeID in [2, 5] { cluster.fetch(by: follower, at: 1) }
        cluster.run(for: .milliseconds(520))
        #expect(cluster.changes == [[1, 2, 5]])
        #expect(cluster.highWatermark == 1)
    }

    @Test func noFollowerLeavesForWritesThatWaitForNoReplica() {
        let leader = LeaderHarness()
        #expect(leader.write(to: 5) == [])
        #expect(leader.fetch(by: 2, at: 5).effects == [])
        #expect(leader.run(for: .seconds(5)) == [])
        // A producer sends them again and does wait.
        leader.recordPendingWrite(to: 5)
        #expect(leader.run(for: .milliseconds(520)) == [leader.proposal([1, 2])])
    }

    @Test func probationIsSkippedBelowMinISR() {
        let cluster = Cluster()
        cluster.produce()
        cluster.fetch(by: 2, at: 1)
        cluster.run(for: .milliseconds(520))
        #expect(cluster.isr == [1, 2])
        cluster.fetch(by: 3, at: 1)
        #expect(cluster.isr == [1, 2])
        // Now 2 dies. The controller's change resets the progress of replicas outside the ISR.
        cluster.lose(2)
        cluster.fetch(by: 3, at: 1)
        #expect(cluster.isr == [1, 3])
    }
}
