import Essentials
import Replication
import SimulationSupport
import Testing

/// Whole partitions under faults.
@Suite("Simulated partition")
struct SimulationTests {
    /// P1 to P3, P6, P13, P14, P15, P17, P23, P25 and L6 under message loss, delay, partitions, power loss, replaced
    /// disks, corrupt logs, false fencing and slow metadata; then everything heals and must converge.
    @Test(
        "Random faults break no invariant, and the partition heals",
        arguments: Seeds.halves(usually: 50))
    func randomFaultsBreakNothing(seeds: Range<UInt64>) throws {
        var elections = 0
        var acknowledged = 0
        var lostDisks = 0
        var repairs = 0
        var streamedResponses = 0
        for seed in seeds {
            let simulation = try PartitionSimulation(seed: seed)
            run(simulation)
            elections += simulation.elections
            acknowledged += simulation.acknowledged.count
            lostDisks += simulation.lostDisks
            repairs += simulation.repairs
            streamedResponses += simulation.streamedResponses
        }
        guard seeds.count >= 25 else { return }
        // The runs are worth something only if there was something to lose.
        #expect(elections > 100 && acknowledged > 500 && lostDisks > 0 && repairs > 0)
        #expect(streamedResponses > 500)
    }

    /// P23: proves that the runs above exercise the rule.
    @Test func someFollowersLeaveBecauseWritesWaitForThem() {
        let first = (0..<200 as Range<UInt64>).first { seed in
            guard let simulation = try? PartitionSimulation(seed: seed) else { return false }
            try? simulation.run()
            return simulation.earlyISRRemovals > 0
        }
        #expect(first != nil)
    }

    /// C13, P22 and L26, besides all of the above: replicas come and go while brokers crash and lose their disks.
    @Test("Random reassignments break no invariant, and come to an end")
    func randomReassignmentsBreakNothing() throws {
        var reassignments = 0
        let seeds = Seeds.chosen(usually: 25)
        for seed in seeds {
            let simulation = try PartitionSimulation(seed: seed, isReassigned: true)
            run(simulation)
            reassignments += simulation.reassignments
        }
        if seeds.count >= 25 { #expect(reassignments > 25) }
    }

    private func run(_ simulation: PartitionSimulation) {
        do {
            try simulation.run()
        } catch {
            Issue.record("\(error)")
        }
    }

    @Test("The checks notice each rule that is broken", arguments: BrokenRule.allCases)
    func brokenRulesAreNoticed(rule: BrokenRule) {
        var found: PartitionSimulation.Violation?
        let known: UInt64? = rule == .shrinkCountsAtOnce ? 203 : nil
        let first = Seeds.search(0...299, for: "broken rule \(rule)", known: known) { seed in
            do {
                try PartitionSimulation(
                    seed: seed, brokenRule: rule, isReassigned: rule.needsReassignments
                ).run()
                return false
            } catch {
                found = error as? PartitionSimulation.Violation
                return found?.isStall == false
            }
        }
        #expect(first != nil)
        if Seeds.isTraced { print("\(rule): \(found.map { "\($0)" } ?? "-")") }
    }
}
