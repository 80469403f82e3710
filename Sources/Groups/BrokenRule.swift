/// Safety rules that tests can disable to prove that the simulator detects the violation.
///
/// The switch, `GroupSettings.brokenRule`, exists only in debug builds.
package enum BrokenRule: String, Sendable, CaseIterable {
    /// A partition is reassigned before its previous owner has revoked it.
    case handOverBeforeRelease
    /// A partition pending revocation counts as unowned.
    case pendingRevocationIgnored
    /// Owned partitions reported with a stale member epoch complete a revocation.
    case staleEpochCompletesRevocation
    /// Partitions that classic members consume by topic name count as unowned if the topic is unknown here.
    case unknownTopicOwnersIgnored
    /// Commits are accepted from any client for any partition.
    case commitsNotFenced
    /// Sessions never expire.
    case sessionsNeverEnd
    /// A new coordinator expires all sessions immediately.
    case sessionsNotRenewedAtTakeover
    /// A new coordinator resets the group epoch.
    case epochsRestartAtTakeover
    /// A recreated topic inherits the offsets of the deleted one.
    case offsetsInherited
    /// A member replaces a live member with the same instance id.
    case liveStaticMemberReplaced
    /// The coordinator's driver responds to an offset commit before its record is committed.
    case respondBeforeCommit
}
