/// Why a partition got another leader, or lost the one it had; for people, and nothing depends on it.
package enum ElectionReason: Int32, CaseIterable, Sendable {
    /// The leader's broker was silent for too long, or its process had ended.
    case brokerFenced = 1
    /// The leader's broker stopped in order.
    case brokerStopped = 2
    /// Another process took the place of the leader's broker before the end of the old one was noticed.
    case brokerRestarted = 3
    /// The broker of a replica that may lead serves again.
    case brokerReturned = 4
    /// The leader's broker can't use its log any more.
    case replicaOffline = 5
    /// A replica that may lead can be used again.
    case replicaOnline = 6
    /// The preferred replica is in sync, and leads again.
    case preferred = 7
    /// An operator asked for it.
    case requested = 8
    /// The partition has got other replicas.
    case reassigned = 9
    /// No replica was left that certainly had all committed records, and one leads that may lack some.
    case unclean = 10
    /// The metadata had lost who led.
    case restored = 11
    /// The other brokers could not reach the leader.
    case leaderUnreachable = 12
}
