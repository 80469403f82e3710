#if DEBUG
    import Groups
    import SimulationSupport
    import Testing

    /// The simulation must detect each disabled rule within a bounded number of seeds.
    @Suite struct BrokenRuleTests {
        /// Needs a message delayed across several group changes, which random faults rarely produce.
        private static let rare = BrokenRule.staleEpochCompletesRevocation

        @Test(arguments: BrokenRule.allCases.filter { $0 != rare })
        func brokenRuleIsFound(rule: BrokenRule) {
            let seed = Seeds.search(1...400, for: "broken rule \(rule)") {
                !GroupSimulation(seed: $0, brokenRule: rule).run().isEmpty
            }
            #expect(seed != nil, "\(rule) is not found")
        }

        /// A is asked to revoke a partition that it was assigned after it sent its report.
        @Test(arguments: [nil, rare]) func aLateReportReleasesNothing(brokenRule: BrokenRule?)
            throws
        {
            var settings = GroupSettings()
            settings.brokenRule = brokenRule
            var groups = TestGroups(partitions: 2, settings: settings)
            groups.checksInvariants = false
            groups.join("A")
            let stream = groups.join("B")
            try groups.confirm("A", 1, owned: [0])
            groups.step(.streamEnded(stream, isGone: true))
            #expect(try groups.assignmentUpdate("A")?.partitions == [0, 1])
            groups.join("C")
            try groups.confirm("A", 1, owned: [0])
            // C may start only after A has received the revocation.
            #expect(try groups.assignmentUpdate("C")?.partitions == (brokenRule == nil ? [] : [1]))
        }
    }
#endif
