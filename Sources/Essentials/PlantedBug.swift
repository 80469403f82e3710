#if DEBUG
    import Glibc

    /// The `BrokenRule` that this process violates on purpose; debug builds only.
    ///
    /// `Tests/simulate --planted` sets it to prove that the simulator detects each violation.
    package enum PlantedBug {
        private static let name = getenv("MILLRACE_TEST_BROKEN_RULE").map { String(cString: $0) }

        /// Returns the rule if it is a case of `Rule`.
        package static func rule<Rule: RawRepresentable<String>>() -> Rule? {
            name.flatMap { Rule(rawValue: $0) }
        }
    }
#endif
