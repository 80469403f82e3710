/// A safety rule that a run can violate on purpose, to prove that the checks detect it.
enum BrokenRule: CaseIterable {
    /// Followers report what they have appended as durable.
    case unsyncedCountsAsDurable
    /// A proposal without a response is treated as rejected.
    case unknownMeansRefused
    /// An ISR shrink counts as soon as it is proposed.
    case shrinkCountsAtOnce
    /// Followers truncate to their high watermark when a new leader is elected.
    case truncationByHighWatermark
    /// Followers append the records of any response, however stale.
    case lateAnswersCount
    /// A log on a replaced disk is treated as new.
    case lostDiskIsNotNoticed
    /// A corrupt log is truncated immediately, even if it is still needed.
    case damageIsCutAtOnce
    /// A reassignment removes the old replicas before the new ones have caught up.
    case reassignmentDoesNotWait
    /// A broker deletes a log when its removal starts, instead of when it completes.
    case logGoesTooEarly
    /// A follower counts as in contact until the leader is notified that its stream is lost.
    case deadStreamsBeat
    /// A heartbeat acknowledges all records sent to the follower as durable.
    case beatsConfirmRecords
    /// A heartbeat admits a follower to the ISR.
    case beatsAdmit
    /// A follower that delays writes stays in the ISR for the full lag time.
    case slowFollowersStay
    /// An added replica is throttled until the reassignment ends, even if it is in sync.
    case throttlesSlowMembers

    var needsReassignments: Bool {
        switch self {
        case .reassignmentDoesNotWait, .logGoesTooEarly, .throttlesSlowMembers: true
        case .unsyncedCountsAsDurable, .unknownMeansRefused, .shrinkCountsAtOnce,
            .truncationByHighWatermark, .lateAnswersCount, .lostDiskIsNotNoticed,
            .damageIsCutAtOnce, .deadStreamsBeat, .beatsConfirmRecords, .beatsAdmit,
            .slowFollowersStay:
            false
        }
    }
}
