import Essentials
import Testing

@testable import Controller

@Suite struct ReassignmentPlannerTests {
    private typealias Planner = ReassignmentPlanner

    private func brokers(_ count: Int32, racks: Int32? = nil) -> [Planner.Broker] {
        (1...count).map { id in
            Planner.Broker(id: NodeID(id), rack: racks.map { "r\(id % $0)" })
        }
    }

    private func topic(_ name: String, _ replicas: [[NodeID]]) -> [Planner.Partition] {
        replicas.enumerated().map { number, replicas in
            Planner.Partition(
                topic: name, number: Int32(number), replicas: replicas,
                load: PartitionLoad(size: 100))
        }
    }

    private func counts(
        _ partitions: [Planner.Partition], after moves: [Planner.Move]
    ) -> (replicas: [NodeID: Int], leaders: [NodeID: Int]) {
        var replicas: [NodeID: Int] = [:]
        var leaders: [NodeID: Int] = [:]
        for partition in partitions {
            let move = moves.first {
                $0.topic == partition.topic && $0.partition == partition.number
            }
            let new = move?.to ?? partition.replicas
            #expect(Set(new).count == new.count)
            for broker in new { replicas[broker, default: 0] += 1 }
            if let first = new.first { leaders[first, default: 0] += 1 }
        }
        return (replicas, leaders)
    }

    @Test func aDrainedBrokerKeepsNothingAndNothingElseMoves() throws {
        let partitions = topic("t", [[1, 2], [2, 3], [3, 4], [4, 1], [1, 3]])
        let moves = try Planner(brokers: brokers(4), partitions: partitions).drain([1])
        #expect(moves.map(\.partition) == [0, 3, 4])
        for move in moves {
            #expect(move.added.count == 1 && !move.to.contains(1))
            // The other replicas keep their positions.
            #expect(zip(move.from, move.to).allSatisfy { $0 == $1 || $0 == 1 })
        }
        let after = counts(partitions, after: moves).replicas
        #expect(after[1] == nil && after.values.allSatisfy { (3...4).contains($0) })
    }

    @Test func aDrainKeepsRacksApart() throws {
        let partitions = topic("t", Array(repeating: [1, 2, 3], count: 6))
        let moves = try Planner(brokers: brokers(6, racks: 3), partitions: partitions).drain([1])
        // Broker 4 is the only other one of that rack.
        #expect(moves.count == 6 && moves.allSatisfy { $0.to == [4, 2, 3] })
    }

    @Test func aDrainIsRefusedWhereTooFewBrokersAreLeft() {
        var all = brokers(4)
        all[3].takesReplicas = false
        let planner = Planner(brokers: all, partitions: topic("t", [[1, 2, 3]]))
        let error = #expect(throws: Failure.self) { try planner.drain([1]) }
        #expect(error?.message.contains("--replication-factor 2") == true)
    }

    @Test func replicationFactorRisesAndFallsForTheseTopicsOnly() throws {
        let partitions = topic("t", [[1], [2], [3]]) + topic("u", [[1], [1]])
        let planner = Planner(brokers: brokers(3), partitions: partitions)
        let more = try planner.setReplicationFactor(3, of: ["t"])
        #expect(more.count == 3 && more.allSatisfy { $0.to.count == 3 && $0.topic == "t" })
        #expect(more.allSatisfy { $0.from.first == $0.to.first })
        #expect(throws: Failure.self) { try planner.setReplicationFactor(4, of: ["t"]) }

        var down = brokers(3)
        down[1].takesReplicas = false
        let fewer = try Planner(brokers: down, partitions: topic("t", [[1, 2, 3]]))
            .setReplicationFactor(2, of: ["t"])
        #expect(fewer.map(\.to) == [[1, 3]])
    }
}
