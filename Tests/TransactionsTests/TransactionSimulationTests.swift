import SimulationSupport
import Testing

@Suite struct TransactionSimulationTests {
    @Test("T1 to T12: each transaction applies once or not at all, in both transaction versions")
    func transactionsAreAtomicUnderFaults() {
        let seeds = Seeds.chosen(usually: 60)
        var commits = 0
        for seed in seeds {
            let simulation = SimulatedTransactions(seed: seed)
            let broken = simulation.run()
            #expect(broken == nil, "seed \(seed)")
            commits += simulation.acknowledged.count
        }
        if seeds.count > 1 { #expect(commits > 2 * seeds.count) }
    }

    @Test(arguments: SimulatedTransactions.BrokenRule.allCases)
    func brokenRuleIsFound(_ rule: SimulatedTransactions.BrokenRule) {
        #expect(
            (1...300).contains { SimulatedTransactions(seed: $0, breaking: rule).run() != nil })
    }
}
