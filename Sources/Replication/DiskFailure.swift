/// What the failure of a log directory means for the broker.
package enum DiskFailure: Equatable, Sendable {
    /// The replicas in the failed directories are offline, and the broker serves the others.
    case brokerContinues
    /// The required directory has failed, or all have.
    case brokerStops

    /// One of the broker's log directories that could be opened.
    package struct Directory: Equatable, Sendable {
        package var hasFailed: Bool
        /// Whether it holds the metadata log, which the broker needs.
        package var isRequired: Bool

        package init(hasFailed: Bool, isRequired: Bool) {
            self.hasFailed = hasFailed
            self.isRequired = isRequired
        }
    }

    package init(_ directories: [Directory]) {
        let isRequiredOneGone = directories.contains { $0.hasFailed && $0.isRequired }
        let isAnyLeft = directories.contains { !$0.hasFailed }
        self = isAnyLeft && !isRequiredOneGone ? .brokerContinues : .brokerStops
    }
}
