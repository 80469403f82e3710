import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

/// Load reports and automatic moves, with a topic of 12 partitions on three brokers and a new fourth broker.
@Suite struct LoadBalanceTests {
    private var cluster: TestCluster
    private let topic: TopicID

    init() throws {
        cluster = try TestCluster(brokers: 3)
        try cluster.raiseLevel(to: 6)
        topic = try cluster.create("t", partitions: 12, replicas: 3)
        try cluster.start(4)
    }

    private func id(_ partition: Int32) -> TopicPartition {
        TopicPartition(topic: topic, partition: partition)
    }

    @discardableResult
    private mutating func reportLoad(
        _ broker: NodeID, isComplete: Bool = true, epoch: BrokerEpoch? = nil,
        _ loads: [Int32: PartitionLoad] = [:]
    ) throws -> Bool {
        try cluster.state.recordLoad(
            LoadReport(
                broker: broker, epoch: epoch ?? cluster.epoch(broker), isComplete: isComplete,
                disks: [],
                partitions: loads.sorted { $0.key < $1.key }.map { .init(id: id($0), load: $1) }),
            now: cluster.now)
    }

    /// Advances time while all brokers report their load.
    private mutating func wait(
        _ duration: Duration, alive: [NodeID] = [1, 2, 3, 4]
    ) throws -> BalanceProblem? {
        var problem = cluster.state.balanceProblem(now: cluster.now)
        let end = cluster.now + duration
        while cluster.now < end {
            try cluster.pass(min(.seconds(1), end - cluster.now), alive: alive)
            for broker in alive {
                let wantsAll = try reportLoad(broker, isComplete: false)
                if wantsAll { try reportLoad(broker) }
            }
            problem = cluster.state.balanceProblem(now: cluster.now)
        }
        return problem
    }

    private mutating func begin(_ problem: BalanceProblem?) throws -> [Balancer.Move] {
        let plan = try #require(problem).solve()
        return cluster.commit(try cluster.state.startPlan(plan, now: cluster.now))
    }

    private mutating func set(_ name: String, _ value: String) throws {
        cluster.commit(
            try cluster.state.alterConfigs(
                of: .clusterDefault, [.init(name: name, operation: .set(value))]))
    }

    private var balancerStatus: String { cluster.state.balancerStatus(now: cluster.now) }

    // MARK: When moves start

    @Test mutating func aNewBrokerGetsReplicasOnceItHasBeenThereForAWhile() throws {
        #expect(try wait(.seconds(19)) == nil)
        #expect(balancerStatus.contains("no broker has joined or left"))
        let moves = try begin(try wait(.seconds(2)))
        #expect(moves.reduce(0) { $0 + $1.added.count } == 9)
        #expect(moves.allSatisfy { $0.added == [4] || $0.added.isEmpty })
        #expect(balancerStatus.hasPrefix("9 partitions are being reassigned because broker 4"))
        // No other move starts meanwhile.
        #expect(try wait(.seconds(30)) == nil)
        for number in 0..<12 as Range<Int32> {
            let state = try cluster.partition("t", number)
            guard state.isBeingReassigned else { continue }
            #expect(cluster.alterError(try cluster.alter("t", number, isr: state.replicas)) == nil)
        }
        #expect(cluster.image.replicaCount(of: 4) == 9)
        let next = try begin(try wait(.seconds(1)))
        #expect(next.isEmpty)
        #expect(balancerStatus == "The load is balanced.")
    }

    @Test mutating func balancingCanBeDisabled() throws {
        try set("auto.balance.enable", "false")
        #expect(try wait(.seconds(30)) == nil)
        #expect(balancerStatus.contains("auto.balance.enable is false"))
        try set("auto.balance.enable", "true")
        #expect(try wait(.seconds(1)) != nil)
    }

    @Test mutating func balancingPausesWhileABrokerWithReplicasIsDown() throws {
        cluster.kill(3)
        #expect(try wait(.seconds(30), alive: [1, 2, 4]) == nil)
        #expect(balancerStatus == "Balancing is paused while broker 3 is down.")
        try cluster.heartbeat(3)
        cluster.kill(4)
        // A broker without replicas does not block balancing.
        #expect(try wait(.seconds(30), alive: [1, 2, 3]) != nil)
    }

    @Test mutating func newControllerWaitsForAllLoadReports() throws {
        _ = try wait(.seconds(30))
        try cluster.failOver()
        let start = cluster.now
        while cluster.now < start + .seconds(25) {
            try cluster.pass(.seconds(1), alive: [1, 2, 3, 4])
            for broker in [1, 2, 3] as [NodeID] { try reportLoad(broker) }
            #expect(cluster.state.balanceProblem(now: cluster.now) == nil)
        }
        #expect(balancerStatus == "Balancing is paused until broker 4 has reported its load.")
        #expect(try reportLoad(4, isComplete: false) == true)
        #expect(cluster.state.balanceProblem(now: cluster.now) == nil)
        #expect(try reportLoad(4) == false)
        #expect(cluster.state.balanceProblem(now: cluster.now) != nil)
    }

    @Test mutating func aPlanIsDroppedWhereTheClusterHasChanged() throws {
        let plan = try #require(try wait(.seconds(21))).solve()
        let moved = try #require(plan.moves.first { !$0.added.isEmpty })
        let other = ReassignmentRequest(
            topic: "t", partition: moved.partition, replicas: moved.from.reversed())
        cluster.commit(try cluster.state.reassign([other]))
        let begun = cluster.commit(try cluster.state.startPlan(plan, now: cluster.now))
        #expect(begun.count == plan.moves.count - 1)
        #expect(!begun.contains { $0.partition == moved.partition })
        // The whole plan is dropped while a reassignment is in progress.
        let more = cluster.commit(try cluster.state.startPlan(plan, now: cluster.now))
        #expect(more.isEmpty)
    }

    @Test mutating func onlyAutomaticMovesToADeadBrokerAreCanceled() throws {
        _ = try begin(try wait(.seconds(21)))
        let own = cluster.image.reassigningPartitions.sorted()
        let wanted = try #require((0..<12).map { id($0) }.first { !own.contains($0) })
        let replicas = try #require(cluster.image.partition(wanted)).replicas.dropLast() + [4]
        let request = ReassignmentRequest(
            topic: "t", partition: wanted.partition, replicas: Array(replicas))
        cluster.commit(try cluster.state.reassign([request]))
        cluster.kill(4)
        _ = try wait(.seconds(110), alive: [1, 2, 3])
        let early = cluster.state.cancelStuckMoves(now: cluster.now)
        #expect(early == nil)
        _ = try wait(.seconds(11), alive: [1, 2, 3])
        // A cancellation that was not committed is retried.
        let lost = cluster.state.cancelStuckMoves(now: cluster.now)
        #expect(lost != nil)
        let undone = cluster.state.cancelStuckMoves(now: cluster.now)
        cluster.commit(try #require(undone))
        #expect(cluster.image.reassigningPartitions.sorted() == [wanted])
        let again = cluster.state.cancelStuckMoves(now: cluster.now)
        #expect(again == nil)
    }

    @Test mutating func moveToAnOfflineReplicaIsCanceled() throws {
        let moves = try begin(try wait(.seconds(21)))
        let moved = try #require(moves.first { !$0.added.isEmpty })
        let count = cluster.image.reassigningPartitions.count
        try cluster.report(4, .offline, [id(moved.partition)])
        _ = try wait(.seconds(100))
        let undone = cluster.state.cancelStuckMoves(now: cluster.now)
        cluster.commit(try #require(undone))
        #expect(cluster.image.reassigningPartitions.count == count - 1)
        #expect(cluster.image.partition(id(moved.partition))?.replicas == moved.from)
    }

    @Test mutating func movesToAFullBrokerAreCanceled() throws {
        _ = try begin(try wait(.seconds(21)))
        _ = try wait(.seconds(100))
        let early = cluster.state.cancelStuckMoves(now: cluster.now)
        #expect(early == nil)
        let report = LoadReport(
            broker: 4, epoch: cluster.epoch(4), isComplete: false,
            disks: [DiskSpace(total: 1 << 40, free: 1 << 20)], partitions: [])
        _ = try cluster.state.recordLoad(report, now: cluster.now)
        let undone = cluster.state.cancelStuckMoves(now: cluster.now)
        cluster.commit(try #require(undone))
        #expect(cluster.image.reassigningPartitions.isEmpty)
    }

    @Test mutating func canceledMoveDoesNotRestartAtOnce() throws {
        let moves = try begin(try wait(.seconds(21)))
        let requestedMoves = moves.map {
            ReassignmentRequest(topic: "t", partition: $0.partition, replicas: [])
        }
        cluster.commit(try cluster.state.reassign(requestedMoves))
        #expect(cluster.image.reassigningPartitions.isEmpty)
        #expect(try wait(.seconds(30)) == nil)
        #expect(balancerStatus.contains("moves were canceled"))
    }

    @Test mutating func manualMovePausesBalancing() throws {
        let before = try cluster.partition("t", 0).replicas
        let request = ReassignmentRequest(
            topic: "t", partition: 0, replicas: [4, before[0], before[1]])
        cluster.commit(try cluster.state.reassign([request]))
        #expect(try wait(.seconds(1)) == nil)
        let replicas = try cluster.partition("t", 0).replicas
        #expect(cluster.alterError(try cluster.alter("t", 0, isr: replicas)) == nil)
        #expect(cluster.image.reassigningPartitions.isEmpty)
        #expect(try wait(.seconds(30)) == nil)
        #expect(balancerStatus.contains("an operator may have moved partitions"))
    }

    @Test mutating func movesToADeadBrokerDoNotBlockANewControllerForever() throws {
        _ = try begin(try wait(.seconds(21)))
        cluster.kill(4)
        try cluster.failOver()
        #expect(try wait(.seconds(110), alive: [1, 2, 3]) == nil)
        #expect(balancerStatus.contains("being reassigned"))
        #expect(try wait(.seconds(15), alive: [1, 2, 3]) != nil)
        #expect(!cluster.image.reassigningPartitions.isEmpty)
    }

    /// Brings all replicas of every reassigned partition in sync.
    private mutating func finishMoves() throws {
        for id in cluster.image.reassigningPartitions.sorted() {
            let replicas = try cluster.partition("t", id.partition).replicas
            #expect(cluster.alterError(try cluster.alter("t", id.partition, isr: replicas)) == nil)
        }
        #expect(cluster.image.reassigningPartitions.isEmpty)
    }

    @Test mutating func newControllerResumesAutomaticMoves() throws {
        _ = try begin(try wait(.seconds(21)))
        try cluster.failOver()
        #expect(try wait(.seconds(30)) == nil)
        try finishMoves()
        #expect(try wait(.seconds(1)) != nil)
    }

    @Test mutating func newControllerRecognizesManualMoves() throws {
        let moves = try begin(try wait(.seconds(21)))
        let moved = try #require(moves.first { !$0.added.isEmpty })
        // The operator requests the same target.
        let request = ReassignmentRequest(
            topic: "t", partition: moved.partition, replicas: moved.to)
        cluster.commit(try cluster.state.reassign([request]))
        try cluster.failOver()
        #expect(try wait(.seconds(30)) == nil)
        try finishMoves()
        #expect(try wait(.seconds(30)) == nil)
        #expect(balancerStatus.contains("an operator may have moved partitions"))
    }

    // MARK: Pinned partitions

    private mutating func reassign(
        _ number: Int32, to replicas: [NodeID], _ pinning: ReassignmentRequest.Pinning
    ) throws -> ErrorCode? {
        let request = ReassignmentRequest(
            topic: "t", partition: number, replicas: replicas, pinning: pinning)
        return cluster.commit(try cluster.state.reassign([request])).first?.failure?.code
    }

    @Test("C18") mutating func anExplicitAssignmentStaysUntilItIsReleased() throws {
        try cluster.raiseLevel(to: MetadataFeatures.pinnedPartitions)
        for number in 0..<12 as Range<Int32> {
            #expect(try reassign(number, to: [1, 2, 3], .pin) == nil)
        }
        try cluster.failOver()
        #expect(try begin(try wait(.seconds(21))).isEmpty)
        #expect(balancerStatus.contains("12 partitions are pinned"))
        #expect(try reassign(5, to: [4], .release) == .invalidRequest)
        #expect(try reassign(5, to: [], .release) == nil)
        #expect(try begin(try wait(.seconds(1))).map(\.partition) == [5])
        #expect(try !cluster.partition("t", 5).isPinned)
    }

    @Test("C18") mutating func onlyReplicasThatAnOperatorHasChosenArePinned() throws {
        try cluster.create("early", assignments: [[1]])
        #expect(try reassign(0, to: [1, 2, 3], .pin) == nil)
        #expect(try !cluster.partition("early").isPinned && !cluster.partition("t", 0).isPinned)
        try cluster.raiseLevel(to: MetadataFeatures.pinnedPartitions)
        try cluster.create("own", assignments: [[1], [1]])
        for growth in [
            TopicGrowth(name: "own", partitions: 3, assignments: [[1]]),
            TopicGrowth(name: "own", partitions: 4),
        ] {
            cluster.commit(try cluster.state.createPartitions(growth))
        }
        #expect(
            cluster.image.topic(named: "own")?.partitions.map(\.isPinned) == [
                true, true, true, false,
            ])
        #expect(try reassign(1, to: [3, 2, 1], .keep) == nil)
        #expect(try !cluster.partition("t", 1).isPinned)
        #expect(try reassign(1, to: [3, 2, 1], .pin) == nil)
        #expect(try reassign(1, to: [4, 2, 1], .keep) == nil)
        #expect(try cluster.partition("t", 1).isPinned)
        #expect(try cluster.replayed() == cluster.image)
    }

    @Test("C18") mutating func aPartitionThatIsPinnedWhileAPlanIsComputedDoesNotMove() throws {
        try cluster.raiseLevel(to: MetadataFeatures.pinnedPartitions)
        let plan = try #require(try wait(.seconds(21))).solve()
        let move = try #require(plan.moves.first)
        #expect(try reassign(move.partition, to: move.from, .pin) == nil)
        let begun = cluster.commit(try cluster.state.startPlan(plan, now: cluster.now))
        #expect(begun == Array(plan.moves.dropFirst()))
    }

    @Test mutating func aReassignmentThatWaitsForADeadBrokerIsReported() throws {
        #expect(try reassign(2, to: [4, 2, 1], .pin) == nil)
        #expect(cluster.state.problems(now: cluster.now).isEmpty)
        cluster.kill(4)
        let problem = try #require(cluster.state.problems(now: cluster.now).first).text
        #expect(problem.contains("(t-2) is stuck, as broker 4 is down"))
    }

    // MARK: Load reports

    @Test mutating func loadsAddUpToThoseOfBrokers() throws {
        let state = try cluster.partition("t", 3)
        let leader = try #require(state.leader)
        let follower = try #require(state.replicas.last)
        try reportLoad(leader, [3: PartitionLoad(size: 50, bytesIn: 7, bytesOut: 5, requests: 2)])
        try reportLoad(follower, [3: PartitionLoad(bytesOut: 4, requests: 1)])
        let load = cluster.state.balance.load
        let brokers = load.brokers(in: cluster.image)
        #expect(brokers.map(\.id) == [1, 2, 3, 4] && brokers.map(\.replicas) == [12, 12, 12, 0])
        #expect(
            brokers.first { $0.id == leader }?.load
                == PartitionLoad(size: 50, bytesIn: 7, bytesOut: 5, requests: 2))
        #expect(
            brokers.first { $0.id == follower }?.load
                == PartitionLoad(size: 50, bytesOut: 4, requests: 1))
        #expect(brokers.last?.reportedAt == nil)
        let busiest = load.busiest(5, in: cluster.image)
        #expect(
            busiest == [
                BusyPartition(
                    topic: "t", partition: 3, leader: leader,
                    load: PartitionLoad(size: 50, bytesIn: 7, bytesOut: 9, requests: 3))
            ])
        #expect(load.busiest(5, of: ["u"], in: cluster.image).isEmpty)
        // A complete report that omits the partition resets its load.
        try reportLoad(leader)
        #expect(cluster.state.balance.load.load(of: id(3)) == .zero)
    }

    @Test mutating func aNewLeaderTakesTheLoadOver() throws {
        let state = try cluster.partition("t", 0)
        let leader = try #require(state.leader)
        let next = state.replicas[1]
        let load = PartitionLoad(size: 50, bytesIn: 7)
        try reportLoad(leader, [0: load])
        cluster.kill(leader)
        #expect(try cluster.partition("t", 0).leader == next)
        #expect(cluster.state.balance.load.load(of: id(0)) == load)
        try reportLoad(next)
        #expect(cluster.state.balance.load.load(of: id(0)) == .zero)
        try reportLoad(next, isComplete: false, [0: load])
        #expect(cluster.state.balance.load.load(of: id(0)) == load)
    }

    @Test mutating func invalidReportsAreHarmless() throws {
        let rejections = [
            thrownErrorCode { _ = try reportLoad(1, epoch: 9_999) },
            thrownErrorCode { _ = try reportLoad(77, epoch: 1) },
        ]
        #expect(rejections == [.staleBrokerEpoch, .staleBrokerEpoch])
        let most = PartitionLoad(size: .max, bytesIn: .max, bytesOut: .max, requests: .max)
        let least = PartitionLoad(size: .min, bytesIn: .min, bytesOut: -1, requests: -1)
        let report = LoadReport(
            broker: 1, epoch: cluster.epoch(1), isComplete: true,
            disks: [
                DiskSpace(total: .max, free: .max), DiskSpace(total: .min, free: .min),
                DiskSpace(total: 5, free: 9),
            ],
            partitions: (-1..<13).map { .init(id: id($0), load: $0 % 2 == 0 ? most : least) }
                + [.init(id: TopicPartition(topic: .random(), partition: 0), load: most)])
        #expect(try cluster.state.recordLoad(report, now: cluster.now) == false)
        let load = cluster.state.balance.load
        #expect(load.disks(of: 1).allSatisfy { $0.free >= 0 && $0.free <= $0.total })
        #expect(load.busiest(100, in: cluster.image).allSatisfy { $0.topic == "t" })
        #expect(load.brokers(in: cluster.image).allSatisfy { $0.load.size >= 0 })
        _ = try wait(.seconds(25))?.solve()
    }
}
