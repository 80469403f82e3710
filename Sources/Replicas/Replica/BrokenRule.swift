import Essentials

/// Safety rules of the code around the cores that simulated clusters can switch off, to show that they notice.
///
/// See `PlantedBug`.
package enum BrokenRule: String, Sendable, CaseIterable {
    /// A write with acks=all is answered when it is appended.
    case acknowledgeAppended
    /// Readers get what is not committed.
    case readUncommitted
    /// A coordinator tells what it has decided before that is committed.
    case tellUncommitted
    /// A follower keeps its log although it has missed purged tombstones or markers.
    case servePastPurge

    #if DEBUG
        private static let planted: BrokenRule? = PlantedBug.rule()
    #endif

    /// Whether this process breaks the rule.
    package var isBroken: Bool {
        #if DEBUG
            self == Self.planted
        #else
            false
        #endif
    }
}
