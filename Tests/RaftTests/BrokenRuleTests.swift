#if DEBUG
    import Foundation
    import Raft
    import SimulationSupport
    import Testing

    /// The simulator must detect every `BrokenRule` within a bounded number of seeds.
    @Suite(.serialized) struct BrokenRuleTests {
        private static let limit: UInt64 = 600
        /// For the rules that take many seeds to find.
        private static let knownSeeds: [BrokenRule: UInt64] = [
            .voteForOtherDirectory: 37, .leaderCountsItselfAfterRemoval: 25, .voteWithoutPast: 103,
            .forgetAcknowledgedRecords: 210, .readWithoutConfirmation: 15,
        ]

        @Test(arguments: BrokenRule.allCases) func brokenRuleIsFound(rule: BrokenRule) {
            let seed = search("broken rule \(rule)", known: Self.knownSeeds[rule]) {
                Simulator(seed: $0, brokenRule: rule)
            }
            #expect(seed != nil, "\(rule) is not found in \(Self.limit) seeds")
        }

        /// Reports whether the faults are heavy enough to expose the consequences of a broken rule.
        ///
        /// Consequences are lost or differing records or a stale read, not only a forbidden step. It only prints, and
        /// runs only with `CONSEQUENCES=1`.
        @Test(
            .enabled(if: ProcessInfo.processInfo.environment["CONSEQUENCES"] != nil),
            arguments: BrokenRule.allCases)
        func brokenRuleHasConsequences(rule: BrokenRule) {
            _ = search("consequences of \(rule)") {
                let simulator = Simulator(seed: $0, brokenRule: rule)
                simulator.checker.checksConsequencesOnly = true
                return simulator
            }
        }

        private func search(
            _ what: String, known: UInt64? = nil, in make: (UInt64) -> Simulator
        ) -> UInt64? {
            Seeds.search(1...Self.limit, for: what, known: known) { seed in
                guard let violation = make(seed).run().first else { return false }
                print("\(what): \(violation)")
                return true
            }
        }
    }
#endif
