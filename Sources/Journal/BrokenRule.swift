import Essentials

/// The safety rules that a simulated cluster can disable, to prove that its checks notice; see `PlantedBug`.
enum BrokenRule: String {
    /// A checkpoint makes frames obsolete without syncing their segments.
    case checkpointWithoutSync
    /// A checkpoint makes frames obsolete although the sync of a segment has failed.
    case checkpointAfterFailedSync
    /// A clean shutdown leaves live frames.
    case noCheckpointAtShutdown
    /// The journal is emptied without a replay.
    case replaySkipped
    /// A replay does not rewrite bytes that the segment already has.
    case replayTrustsPageCache
    /// A replay accepts frames from before the last checkpoint.
    case replayObsoleteFrames
    /// A missing frame is not reported, although it was durable.
    case corruptFrameTakenForTorn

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
