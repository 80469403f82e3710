import Essentials

/// The safety rules that a simulated cluster can disable, to prove that its checks notice; see `PlantedBug`.
enum BrokenRule: String {
    /// A log is truncated while the journal has its appends.
    case truncateWithoutRelease
    /// No operation on a log, such as a deletion or a move, waits for the journal.
    case journalNeverReleased
    /// A sealed segment stays durable only through the journal.
    case sealedSegmentNotSynced

    #if DEBUG
        private static let planted: BrokenRule? = PlantedBug.rule()
    #endif

    var isBroken: Bool {
        #if DEBUG
            self == Self.planted
        #else
            false
        #endif
    }
}
