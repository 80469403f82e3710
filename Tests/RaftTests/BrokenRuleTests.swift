#if DEBUG
    import Foundation
    import Raft
    import SimulationSupport
    import Testing

    /// The simulator must notice, within a bounded number of seeds, when any rule is broken that can be
    /// switched off.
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

        /// Tells whether the faults are heavy enough to bring out the harm that a broken rule does.
        ///
        /// Harm is lost or differing records or a stale read, not just a step that must not be taken.
        /// It only prints, so it runs only if `HARM=1` asks for it.
        @Test(
            .enabled(if: ProcessInfo.processInfo.environment["HARM"] != nil),
            arguments: BrokenRule.allCases)
        func brokenRuleDoesHarm(rule: BrokenRule) {
            _ = search("harm of \(rule)") {
                let simulator = Simulator(seed: $0, brokenRule: rule)
                simulator.checker.judgesHarmOnly = true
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
