import Essentials
import SimulationSupport
import Testing

/// Whole groups under faults.
@Suite struct SimulationTests {
    /// G1 to G9, with coordinator failovers and all kinds of members.
    @Test(arguments: Seeds.halves(usually: 60))
    func groupsAreSafeUnderFaultsAndHeal(seeds: Range<UInt64>) {
        for seed in seeds {
            let simulation = GroupSimulation(seed: seed)
            if Seeds.isTraced { simulation.log = { print($0) } }
            #expect(simulation.run() == [], "seed \(seed)")
        }
    }

    /// A run must not depend on addresses, hash seeds or the order of a set.
    @Test func sameSeedGivesTheSameRunInAnotherProcess() async throws {
        let other = await #expect(
            processExitsWith: .success, observing: [\.standardOutputContent]
        ) {
            print("runs", SimulationTests.runs())
        }
        let output = try #require(other?.standardOutputContent)
        #expect(String(decoding: output, as: UTF8.self).contains("runs \(Self.runs())\n"))
    }

    private static func runs() -> String {
        (1...3 as ClosedRange<UInt64>).map { seed in
            let simulation = GroupSimulation(seed: seed)
            _ = simulation.run()
            return "\(seed):\(simulation.steps):\(simulation.now.nanoseconds)"
        }.joined(separator: " ")
    }

    /// Faults must not be so heavy that nothing ever happens.
    @Test func simulationMakesProgress() {
        var begun = 0
        var commits = 0
        for seed in 1...20 as ClosedRange<UInt64> {
            let simulation = GroupSimulation(seed: seed)
            _ = simulation.run()
            begun += simulation.checker.partitionsBegun
            commits += simulation.checker.commitsAccepted
        }
        #expect(begun >= 300)
        #expect(commits >= 400)
    }
}
