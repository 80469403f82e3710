#if DEBUG
    import Foundation
    import Raft
    import Testing

    /// The simulator must notice, within a bounded number of seeds, when any rule is broken that can be
    /// switched off.
    @Suite(.serialized) struct BrokenRuleTests {
        private static let limit: UInt64 = 600

        @Test(arguments: BrokenRule.allCases) func brokenRuleIsFound(rule: BrokenRule) {
            let seed = firstSeed("broken rule \(rule)") { Simulator(seed: $0, brokenRule: rule) }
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
            _ = firstSeed("harm of \(rule)") {
                let simulator = Simulator(seed: $0, brokenRule: rule)
                simulator.checker.judgesHarmOnly = true
                return simulator
            }
        }

        private func firstSeed(
            _ what: String, of make: (UInt64) -> Simulator
        ) -> UInt64? {
            var found: String?
            let seed = (1...Self.limit).first { seed in
                found = make(seed).run().first
                return found != nil
            }
            print("\(what): seed \(seed.map { "\($0)" } ?? "-"): \(found ?? "-")")
            return seed
        }
    }
#endif
