/// A safety rule that a run can be made to break, to see that the checks notice.
enum BrokenRule: CaseIterable {
    /// Followers report what they have appended as durable.
    case unsyncedCountsAsDurable
    /// A proposal without an answer is taken to be without effect.
    case unknownMeansRefused
    /// The leader forgets who it waits for as soon as it proposes to drop them.
    case shrinkCountsAtOnce
    /// Followers cut their logs to their high watermark when a new leader is elected.
    case truncationByHighWatermark
    /// Followers append whatever an answer brings, whenever it comes, from whomever.
    case lateAnswersCount
    /// A log whose disk was replaced is taken for one that never had records.
    case lostDiskIsNotNoticed
    /// A log that is found damaged is cut there, whoever relies on it.
    case damageIsCutAtOnce
    /// A reassignment takes the old replicas away before the new ones have copied anything.
    case reassignmentDoesNotWait
    /// A broker deletes the log of a replica as soon as it is to go, and not when it is taken away.
    case logGoesTooEarly
    /// A follower counts as heard of for as long as nobody has told its leader that their stream is lost.
    case deadStreamsBeat
    /// A beat says that the follower has made durable whatever it was sent.
    case beatsConfirmRecords
    /// A follower outside the ISR that beats is let in.
    case beatsAdmit
    /// A follower that writes wait for stays in the ISR for as long as it may lag.
    case slowFollowersStay
    /// Whoever a reassignment has added is throttled until that has ended, in sync or not.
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
