#if DEBUG
    import Groups
    import SimulationSupport
    import Testing

    /// The simulation must notice, within a bounded number of seeds, when any rule is broken that can be switched
    /// off.
    @Suite struct BrokenRuleTests {
        /// Takes a message that is late by several changes of the group, which random faults hardly ever bring about.
        private static let rare = BrokenRule.oldReportsRelease

        @Test(arguments: BrokenRule.allCases.filter { $0 != rare })
        func brokenRuleIsFound(rule: BrokenRule) {
            let seed = Seeds.search(1...400, for: "broken rule \(rule)") {
                !GroupSimulation(seed: $0, brokenRule: rule).run().isEmpty
            }
            #expect(seed != nil, "\(rule) is not found")
        }

        /// A is asked to give up a partition that it was given after it had sent its report.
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
            #expect(try groups.news("A")?.partitions == [0, 1])
            groups.join("C")
            try groups.confirm("A", 1, owned: [0])
            // C may begin only once A has heard that it has to stop.
            #expect(try groups.news("C")?.partitions == (brokenRule == nil ? [] : [1]))
        }
    }
#endif
