/// Why a partition's leader changed, as shown to operators.
package enum ElectionReason: Int32, CaseIterable, Sendable {
    /// The leader's session expired, or its process ended.
    case brokerFenced = 1
    /// The leader's broker shut down gracefully.
    case brokerStopped = 2
    /// The leader's broker registered again before its failure was detected.
    case brokerRestarted = 3
    /// The broker of an eligible replica is active again.
    case brokerReturned = 4
    /// The leader's log went offline.
    case replicaOffline = 5
    /// An eligible replica came back online.
    case replicaOnline = 6
    /// The preferred replica is in sync, and leads again.
    case preferred = 7
    /// An operator asked for it.
    case requested = 8
    /// A reassignment completed.
    case reassigned = 9
    /// A replica was elected that may lack committed records; the logs of replicas that it removes are kept.
    case unclean = 10
    /// The metadata had lost the partition's state.
    case restored = 11
    /// The other brokers could not reach the leader.
    case leaderUnreachable = 12
}
