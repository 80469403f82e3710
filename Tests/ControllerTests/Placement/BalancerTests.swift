import Essentials
import Testing

@testable import Controller

@Suite struct BalancerTests {
    private typealias Planner = ReassignmentPlanner

    private func brokers(_ count: Int32, racks: Int32? = nil) -> [Planner.Broker] {
        (1...count).map { id in
            Planner.Broker(id: NodeID(id), rack: racks.map { "r\(id % $0)" })
        }
    }

    private func topic(
        _ name: String, _ replicas: [[NodeID]], load: PartitionLoad = PartitionLoad(size: 100)
    ) -> [Planner.Partition] {
        replicas.enumerated().map { number, replicas in
            Planner.Partition(topic: name, number: Int32(number), replicas: replicas, load: load)
        }
    }

    private func counts(
        _ partitions: [Planner.Partition]
    ) -> (replicas: [NodeID: Int], leaders: [NodeID: Int]) {
        var replicas: [NodeID: Int] = [:]
        var leaders: [NodeID: Int] = [:]
        for partition in partitions {
            for broker in partition.replicas { replicas[broker, default: 0] += 1 }
            if let first = partition.replicas.first { leaders[first, default: 0] += 1 }
        }
        return (replicas, leaders)
    }

    // MARK: Replicas and leaders

    @Test func newBrokerGetsItsShareWithTheFewestMoves() {
        let partitions = topic("t", (0..<12).map { [1, 2, 3].rotated(by: $0) })
        let plan = Balancer(brokers: brokers(4), partitions: partitions).plan()
        #expect(plan.reason == .uneven(4, .replicas, by: -1))
        #expect(plan.reason?.description == "broker 4 has no replicas")
        let after = counts(partitions.applying(plan.moves))
        #expect(after.replicas.values.allSatisfy { $0 == 9 } && after.replicas.count == 4)
        #expect(after.leaders.values.allSatisfy { $0 == 3 } && after.leaders.count == 4)
        #expect(plan.moves.reduce(0) { $0 + $1.added.count } == 9)
        #expect(plan.moves.allSatisfy { $0.added == [4] || $0.added.isEmpty })
    }

    @Test func aFewPartitionsAreSharedWithANewBrokerToo() {
        let partitions = topic("t", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        let plan = Balancer(brokers: brokers(4), partitions: partitions).plan()
        #expect(counts(partitions.applying(plan.moves)).replicas[4] == 2)
    }

    @Test func balancedClusterNeedsNoMoves() {
        let partitions = topic("t", (0..<6).map { [1, 2, 3].rotated(by: $0) })
        let balancer = Balancer(brokers: brokers(3), partitions: partitions)
        #expect(balancer.plan() == Balancer.Plan())
        #expect(balancer.plan(.none).moves.isEmpty)
    }

    @Test func aSmallImbalanceIsLeftAloneUnlessAnOperatorAsks() {
        let partitions = topic("t", (0..<30).map { [1, 2, 3].rotated(by: $0 == 1 ? 0 : $0) })
        let balancer = Balancer(brokers: brokers(3), partitions: partitions)
        #expect(balancer.plan() == Balancer.Plan())
        #expect(balancer.plan(.none).moves.count == 1)
    }

    @Test func eachTopicIsSpreadAlthoughTheTotalsAreEven() {
        let partitions =
            topic("a", (0..<6).map { [1, 2].rotated(by: $0) })
            + topic("b", (0..<6).map { [3, 4].rotated(by: $0) })
        let plan = Balancer(brokers: brokers(4), partitions: partitions).plan()
        #expect(plan.reason == .unevenTopic("a", .replicas))
        for name in ["a", "b"] {
            let after = counts(partitions.applying(plan.moves).filter { $0.topic == name })
            #expect(after.replicas == [1: 3, 2: 3, 3: 3, 4: 3])
            #expect(after.leaders.values.sorted() == [1, 1, 2, 2])
        }
    }

    @Test(arguments: [0, 100, 10_000, 170_000, 2_000_000, 50_000_000] as [Int64])
    func aNewBrokerGetsItsShareOfTheBusyTopicAtAnyLoad(bytesPerSecond: Int64) {
        let load = PartitionLoad(size: bytesPerSecond * 60, bytesIn: bytesPerSecond, requests: 20)
        var partitions =
            topic("busy", (0..<12).map { [1, 2, 3].rotated(by: $0) }, load: load)
            + topic("idle", (0..<60).map { [1, 2, 3].rotated(by: $0) }, load: .zero)
        for _ in 0..<10 {
            let plan = Balancer(brokers: brokers(4), partitions: partitions).plan()
            partitions = partitions.applying(plan.moves)
        }
        let busy = counts(partitions.filter { $0.topic == "busy" })
        #expect(busy.leaders == [1: 3, 2: 3, 3: 3, 4: 3])
        #expect(busy.replicas == [1: 9, 2: 9, 3: 9, 4: 9])
        #expect(Balancer(brokers: brokers(4), partitions: partitions).plan() == Balancer.Plan())
    }

    @Test(arguments: [5_000, 200_000, 20_000_000] as [Int64])
    func theBusyPartitionsOfOneTopicGetDifferentLeaders(bytesPerSecond: Int64) {
        var partitions = topic("t", (0..<9).map { [1, 2, 3].rotated(by: $0) })
        for number in [0, 3, 6] { partitions[number].load.bytesIn = bytesPerSecond }
        let plan = Balancer(brokers: brokers(3), partitions: partitions).plan()
        let after = partitions.applying(plan.moves)
        #expect(counts(after.filter { $0.load.bytesIn > 0 }).leaders == [1: 1, 2: 1, 3: 1])
        #expect(counts(after).leaders == [1: 3, 2: 3, 3: 3])
    }

    @Test func aTrickleOfTrafficCopiesNoLargeLog() {
        var partitions = topic(
            "t", (0..<200).map { [[1, 2][$0 % 2]] }, load: PartitionLoad(size: 100 << 30))
        for number in [0, 2] { partitions[number].load.bytesIn = 5_000 }
        #expect(Balancer(brokers: brokers(2), partitions: partitions).plan().moves.isEmpty)
    }

    @Test func racksAreNeverCrowded() {
        // Broker 4 shares broker 1's rack, so it takes replicas only from broker 1.
        let partitions = topic("t", Array(repeating: [1, 2, 3], count: 4))
        let moves = Balancer(brokers: brokers(4, racks: 3), partitions: partitions).plan(.none)
            .moves
        for move in moves {
            #expect(Set(move.to.map { $0.rawValue % 3 }).count == 3, "\(move)")
        }
        #expect(moves.count { !$0.added.isEmpty } == 2)
    }

    @Test func brokersThatTakeNoReplicasAreSkipped() {
        var all = brokers(4)
        all[3].takesReplicas = false
        let partitions = topic("t", (0..<12).map { [1, 2, 3].rotated(by: $0) })
        #expect(Balancer(brokers: all, partitions: partitions).plan() == Balancer.Plan())
    }

    @Test func planRespectsItsLimits() {
        let partitions = topic(
            "t", (0..<40).map { [1, 2].rotated(by: $0) }, load: PartitionLoad(size: 1 << 30))
        var limits = Balancer.Limits()
        limits.maxMoves = 5
        let balancer = Balancer(brokers: brokers(4), partitions: partitions)
        #expect(balancer.plan(limits).moves.count == 5)
        limits.maxBytes = 3 << 30
        #expect(balancer.plan(limits).moves.count == 3)
        // Even the smallest partition is larger.
        limits.maxBytes = 1
        #expect(balancer.plan(limits).moves.count == 1)
    }

    // MARK: Measured load

    @Test func trafficIsBalancedByLeaderMovesAlone() {
        let busy = PartitionLoad(size: 100, bytesIn: 10 << 20, bytesOut: 20 << 20, requests: 900)
        let quiet = PartitionLoad(size: 100)
        let partitions =
            topic("busy", Array(repeating: [1, 2, 3], count: 6), load: busy)
            + topic("quiet", Array(repeating: [2, 3, 1], count: 6), load: quiet)
            + topic("still", Array(repeating: [3, 1, 2], count: 6), load: quiet)
        let plan = Balancer(brokers: brokers(3), partitions: partitions).plan()
        #expect(plan.reason == .uneven(1, .served, by: 2))
        #expect(plan.moves.allSatisfy { $0.added.isEmpty })
        let after = partitions.applying(plan.moves).filter { $0.topic == "busy" }
        #expect(counts(after).leaders.values.sorted() == [2, 2, 2])
    }

    @Test func largeLogsSpreadThoughCountsAreEven() {
        let partitions =
            topic("large", [[1], [1], [1], [1]], load: PartitionLoad(size: 10 << 30))
            + topic("small", [[2], [2], [2], [2]], load: PartitionLoad(size: 10 << 20))
        var limits = Balancer.Limits()
        limits.maxBytes = .max
        let plan = Balancer(brokers: brokers(2), partitions: partitions).plan(limits)
        let large = partitions.applying(plan.moves).filter { $0.topic == "large" }
        #expect(counts(large).replicas == [1: 2, 2: 2])
    }

    @Test func aSinglePartitionThatOutweighsAllStaysWhereItIs() {
        let partitions =
            topic("large", [[1]], load: PartitionLoad(size: 100 << 30, bytesIn: 50 << 20))
            + topic("small", [[2], [3], [2], [3]], load: PartitionLoad(size: 1 << 20))
        let plan = Balancer(brokers: brokers(3), partitions: partitions).plan()
        #expect(plan.reason != nil && plan.moves.allSatisfy { $0.topic == "small" })
    }

    // MARK: Disks

    private func disk(_ total: Int64, free: Int64) -> [DiskSpace] {
        [DiskSpace(total: total << 30, free: free << 30)]
    }

    @Test func noReplicaMovesToANearlyFullDisk() {
        var all = brokers(2)
        all[0].disks = disk(1_000, free: 500)
        all[1].disks = disk(100, free: 25)
        let partitions = topic(
            "t", Array(repeating: [1], count: 20), load: PartitionLoad(size: 4 << 30))
        var limits = Balancer.Limits()
        limits.maxBytes = .max
        let plan = Balancer(brokers: all, partitions: partitions).plan(limits)
        // 10 GB are left below 85 %.
        #expect(plan.moves.count == 2)
        all[1].disks = disk(100, free: 2)
        #expect(Balancer(brokers: all, partitions: partitions).plan(limits).moves.isEmpty)
    }

    @Test func aDiskThatIsNearlyFullIsRelieved() {
        var all = brokers(3)
        all[0].disks = disk(100, free: 5)
        all[1].disks = disk(100, free: 60)
        all[2].disks = disk(100, free: 60)
        // Other data fills broker 1's disk: its share of the logs is no larger than the others'.
        let partitions = topic(
            "t", (0..<30).map { [[1, 2, 3][$0 % 3]] }, load: PartitionLoad(size: 1 << 30))
        let plan = Balancer(brokers: all, partitions: partitions).plan()
        #expect(plan.reason == .fullDisk(1))
        #expect(plan.moves.count == 8 && plan.moves.allSatisfy { $0.from == [1] })
        // 15 GB should move, but the broker has only 10.
        all[0].disks = disk(100, free: 15)
        let after = Balancer(brokers: all, partitions: partitions.applying(plan.moves)).plan()
        #expect(after.moves.allSatisfy { !$0.added.contains(1) })
    }

    @Test func diskFullOfOtherDataCausesNoMoves() {
        var all = brokers(3)
        all[2].disks = disk(100, free: 5)
        let partitions = topic("t", (0..<12).map { [1, 2].rotated(by: $0) })
        #expect(Balancer(brokers: all, partitions: partitions).plan() == Balancer.Plan())
    }

    // MARK: Any cluster

    @Test("C15", arguments: 1...20)
    func planKeepsItsInvariantsAndConverges(_ seed: Int) {
        var random = SeededGenerator(seed: UInt64(seed))
        var cluster = RandomCluster(&random)
        let before = cluster.partitions
        var roundCount = 0
        while roundCount < 60 {
            let plan = cluster.plan()
            if plan.moves.isEmpty { break }
            cluster.check(plan)
            cluster.apply(plan.moves)
            roundCount += 1
        }
        #expect(roundCount < 60, "seed \(seed)")
        #expect(cluster.plan().moves.isEmpty)
        // No replica is copied twice.
        let copies = cluster.copies
        let needed = zip(before, cluster.partitions).reduce(0) { sum, pair in
            sum + pair.1.replicas.count { !pair.0.replicas.contains($0) }
        }
        #expect(copies <= needed * 2 + 1, "seed \(seed): \(copies) copies for \(needed)")
    }

    @Test("C15", arguments: 1...6)
    func fluctuatingLoadCausesNoOscillation(_ seed: Int) {
        var random = SeededGenerator(seed: UInt64(seed))
        var cluster = RandomCluster(&random)
        for _ in 0..<60 { cluster.apply(cluster.plan().moves) }
        let settled = cluster.copies
        let loads = cluster.partitions.map(\.load)
        var left: Set<String> = []
        var returned = 0
        for _ in 0..<40 {
            for (index, load) in loads.enumerated() {
                cluster.partitions[index].load = load.varied(&random)
            }
            let moves = cluster.plan().moves
            for move in moves {
                returned += move.added.count {
                    left.contains("\(move.topic)-\(move.partition) \($0)")
                }
                for broker in move.from where !move.to.contains(broker) {
                    left.insert("\(move.topic)-\(move.partition) \(broker)")
                }
            }
            cluster.apply(moves)
        }
        // Occasionally the fluctuation makes a move worthwhile.
        #expect(returned == 0, "seed \(seed): \(returned) replicas moved back")
        #expect(cluster.copies - settled <= 10, "seed \(seed): \(cluster.copies - settled) copies")
    }

    @Test func thePlanIsTheSameEachTime() {
        func plan() -> Balancer.Plan {
            var random = SeededGenerator(seed: 7)
            return RandomCluster(&random).plan()
        }
        #expect(plan() == plan())
    }
}

/// Random brokers, racks and topics, as in a cluster that has grown over years.
private struct RandomCluster {
    var brokers: [ReassignmentPlanner.Broker] = []
    var partitions: [ReassignmentPlanner.Partition] = []
    /// The number of replicas copied so far.
    private(set) var copies = 0

    init(_ random: inout SeededGenerator) {
        let racks = Int.random(in: 0...4, using: &random)
        let count = Int.random(in: 2...9, using: &random)
        for id in 1...count {
            let total = Int64.random(in: 500...4_000, using: &random) << 30
            brokers.append(
                ReassignmentPlanner.Broker(
                    id: NodeID(Int32(id)),
                    rack: racks > 0 ? "r\(Int.random(in: 0..<racks, using: &random))" : nil,
                    takesReplicas: Int.random(in: 0..<8, using: &random) > 0,
                    disks: [
                        DiskSpace(
                            total: total, free: total / 100 * .random(in: 3...95, using: &random))
                    ]))
        }
        // The last brokers joined later.
        let old = max(1, count - Int.random(in: 0...2, using: &random))
        for topic in 0..<Int.random(in: 1...8, using: &random) {
            let factor = min(old, Int.random(in: 1...3, using: &random))
            let weight = Int64(1) << Int64.random(in: 10...32, using: &random)
            for number in 0..<Int.random(in: 1...24, using: &random) {
                let chosen = brokers.prefix(old).map(\.id).shuffled(using: &random).prefix(factor)
                let share = Int64.random(in: 1...10, using: &random)
                partitions.append(
                    ReassignmentPlanner.Partition(
                        topic: "t\(topic)", number: Int32(number), replicas: Array(chosen),
                        load: PartitionLoad(
                            size: weight * share, bytesIn: weight * share / 1_000,
                            bytesOut: weight * share / 500, requests: weight * share / 1_000_000),
                        mayMove: Int.random(in: 0..<20, using: &random) > 0))
            }
        }
        partitions.sort { ($0.topic, $0.number) < ($1.topic, $1.number) }
    }

    func plan() -> Balancer.Plan { Balancer(brokers: brokers, partitions: partitions).plan() }

    mutating func apply(_ moves: [Balancer.Move]) {
        for move in moves {
            copies += move.added.count
            for broker in brokers.indices {
                if move.added.contains(brokers[broker].id) {
                    brokers[broker].disks[0].free -= move.bytes
                } else if move.from.contains(brokers[broker].id),
                    !move.to.contains(brokers[broker].id)
                {
                    brokers[broker].disks[0].free += move.bytes
                }
            }
        }
        partitions = partitions.applying(moves)
    }

    func check(_ plan: Balancer.Plan) {
        func rack(_ id: NodeID) -> String {
            brokers.first { $0.id == id }?.rack ?? "broker \(id)"
        }
        var copied: [NodeID: Int64] = [:]
        for move in plan.moves {
            let partition = partitions.first {
                $0.topic == move.topic && $0.number == move.partition
            }
            #expect(partition?.mayMove == true && partition?.replicas == move.from)
            #expect(Set(move.to).count == move.from.count && move.to != move.from)
            #expect(Set(move.to.map(rack)).count >= Set(move.from.map(rack)).count, "\(move)")
            for broker in move.added { copied[broker, default: 0] += move.bytes }
        }
        for broker in brokers {
            guard let bytes = copied[broker.id] else { continue }
            #expect(broker.takesReplicas)
            let disk = broker.disks[0]
            let isFull = disk.free - bytes < disk.total / 100 * 15
            #expect(!isFull || bytes <= disk.free / 1_000, "\(broker) gets \(bytes)")
        }
    }
}

extension PartitionLoad {
    /// Varies the traffic, but not the size, by up to 10 %.
    fileprivate func varied(_ random: inout SeededGenerator) -> PartitionLoad {
        let factor = Double.random(in: 0.9...1.1, using: &random)
        func varied(_ value: Int64) -> Int64 { Int64(Double(value) * factor) }
        return PartitionLoad(
            size: size, bytesIn: varied(bytesIn), bytesOut: varied(bytesOut),
            requests: varied(requests))
    }
}

extension [ReassignmentPlanner.Partition] {
    fileprivate func applying(_ moves: [Balancer.Move]) -> Self {
        map { partition in
            let move = moves.first {
                $0.topic == partition.topic && $0.partition == partition.number
            }
            var partition = partition
            partition.replicas = move?.to ?? partition.replicas
            return partition
        }
    }
}

extension [NodeID] {
    fileprivate func rotated(by count: Int) -> [NodeID] {
        let shift = count % self.count
        return Array(self[shift...] + self[..<shift])
    }
}
