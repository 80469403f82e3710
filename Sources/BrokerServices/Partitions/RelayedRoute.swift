package import Essentials
package import NIOCore

/// Chooses the replica from which a broker fetches a partition on a client's behalf.
///
/// It uses the leader until the leader names a preferred read replica (see `ReplicaSelection`). If that replica fails,
/// it returns to the leader, and asks for a replica again with exponential backoff.
package struct RelayedRoute {
    package enum Step: Equatable {
        /// If `selectsReplica`, the fetch carries this broker's rack, and the leader may name a replica instead of
        /// returning records.
        case leader(selectsReplica: Bool)
        case replica(NodeID)
    }

    /// Whether the client wants to read from a nearby replica.
    let prefersNearby: Bool
    private var replica: NodeID?
    private var servingSince = NIODeadline.uptimeNanoseconds(0)
    private var failures = 0
    private var nextSelection = NIODeadline.uptimeNanoseconds(0)

    private static let selectionInterval = TimeAmount.minutes(5)
    /// The backoff is reset after a replica has served for this long.
    private static let backoffResetTime = TimeAmount.minutes(2)

    package init(prefersNearby: Bool) { self.prefersNearby = prefersNearby }

    package func next(now: NIODeadline) -> Step {
        guard prefersNearby else { return .leader(selectsReplica: false) }
        if now >= nextSelection { return .leader(selectsReplica: true) }
        return replica.map { .replica($0) } ?? .leader(selectsReplica: false)
    }

    /// Records the leader's preferred read replica; `nil` if the leader serves the fetches itself.
    package mutating func recordPreferredReplica(_ replica: NodeID?, now: NIODeadline) {
        if replica != self.replica { servingSince = now }
        self.replica = replica
        nextSelection = now + Self.selectionInterval
    }

    /// Records that the replica failed a fetch.
    package mutating func replicaFailed(now: NIODeadline) {
        if servingSince + Self.backoffResetTime < now { failures = 0 }
        replica = nil
        nextSelection = now + .seconds(min(60, 1 << Int64(min(failures, 6))))
        failures += 1
    }
}
