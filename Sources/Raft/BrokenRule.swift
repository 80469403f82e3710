/// Safety rules that tests can disable to prove that the simulator detects the violation.
///
/// Only debug builds have the switch, `RaftConfig.brokenRule`.
package enum BrokenRule: String, Sendable, CaseIterable {
    /// A vote is sent before it is durable.
    case voteBeforeDurable
    /// A second candidate gets a vote in the same epoch.
    case voteTwice
    /// The candidate's log is not compared.
    case voteForAnyLog
    /// A candidate wins with one vote less than a majority.
    case electByMinority
    /// Records commit with one voter less than a majority.
    case commitByMinority
    /// Records of older epochs are committed by counting alone (Raft, figure 8).
    case commitOldEpochs
    /// The leader counts its records before they are durable.
    case countBeforeDurable
    /// A follower acknowledges records before they are durable.
    case fetchBeforeDurable
    /// A leader resumes leading its epoch after a restart.
    case leadAfterRestart
    /// A leader does not compare the epochs of a follower's log.
    case ignoreDivergence
    /// Observers count as voters for commits.
    case countObservers
    /// A leader accepts fetches from other epochs.
    case acceptStaleFetch
    /// A leader never resigns when it loses its majority.
    case leadWithoutMajority
    /// Elections start without a pre-vote round.
    case skipPreVote
    /// A vote is granted but not persisted.
    case voteNotPersisted
    /// A pre-vote is recorded as a vote.
    case preVoteCastsVote
    /// A replica votes in place of a voter with the same node id and another directory id.
    case voteForOtherDirectory
    /// A follower keeps records that diverge from the leader's log.
    case truncationIgnored
    /// The voter set changes again before the last change is committed.
    case twoVoterChangesAtOnce
    /// A new leader changes the voter set before it has committed anything.
    case changeBeforeEpochCommitted
    /// A voter set stays in force though its record was truncated.
    case ignoreVoterTruncation
    /// The previous voter set commits a voter change.
    case countRemovedVoter
    /// A leader outside the voter set counts its own records.
    case leaderCountsItselfAfterRemoval
    /// An installed snapshot does not set the epoch before the log start.
    case snapshotWithoutEpoch
    /// Snapshots may include uncommitted records and replace the log.
    case snapshotAboveHighWatermark
    /// A voter with a wiped disk votes as if the cluster were new.
    case voteWithoutPast
    /// A voter that lost the tail of its log compares candidates only with the remainder.
    case forgetAcknowledgedRecords
    /// A read is served without confirming the leadership.
    case readWithoutConfirmation
}
