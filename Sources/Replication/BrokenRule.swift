/// Safety rules that tests can disable to prove that the simulated clusters detect the violation.
///
/// Only debug builds have the switch, `PartitionLeader.Configuration.brokenRule`.
package enum BrokenRule: String, Sendable, CaseIterable {
    /// The high watermark follows the leader's own log.
    case commitAlone
    /// The leader counts its records before they are durable.
    case countUnsynced
    /// A follower's fetch offset counts instead of its durable end.
    case countPositions
    /// A follower joins the ISR before it has caught up.
    case joinTooEarly
    /// An ISR shrink takes effect before the controller has accepted it.
    case dropAtOnce
    /// Records are committed below min ISR.
    case commitBelowMinISR
    /// A diverged follower is served from its fetch offset.
    case serveDiverged
    /// Fetches from other leader epochs count.
    case countOldEpochs
}
