import Essentials

/// The safety rules that a simulated cluster can disable, to prove that its checks notice; see `PlantedBug`.
package enum BrokenRule: String, Sendable, CaseIterable {
    /// A write with acks=all is acknowledged as soon as it is appended.
    case acknowledgeAppended
    /// Consumers receive uncommitted records.
    case readUncommitted
    /// A coordinator responds before its decision is committed.
    case tellUncommitted
    /// A follower keeps its log although it has missed purged tombstones or markers.
    case servePastPurge

    #if DEBUG
        private static let planted: BrokenRule? = PlantedBug.rule()
    #endif

    package var isBroken: Bool {
        #if DEBUG
            self == Self.planted
        #else
            false
        #endif
    }
}
