package import Essentials
package import NIOCore

/// Whom a broker asks for a partition's records, on behalf of a client that leaves that to it.
///
/// It is the leader, until that names a replica that is nearer to this broker: see `ReplicaSelection`. Whatever the
/// replica refuses, the leader is asked for from where the client is, and about a replica again after ever longer pauses.
package struct RelayedRoute {
    package enum Step: Equatable {
        /// - asks: the leader is told where this broker is, and may name a replica in place of records.
        case leader(asks: Bool)
        case replica(NodeID)
    }

    /// Whether the client wants records of replicas that are near.
    let isNear: Bool
    private var replica: NodeID?
    private var servingSince = NIODeadline.uptimeNanoseconds(0)
    private var refusals = 0
    private var nextQuestion = NIODeadline.uptimeNanoseconds(0)

    private static let questionInterval = TimeAmount.minutes(5)
    /// After this time a replica's earlier refusals count no longer.
    private static let memory = TimeAmount.minutes(2)

    package init(isNear: Bool) { self.isNear = isNear }

    package func next(now: NIODeadline) -> Step {
        guard isNear else { return .leader(asks: false) }
        if now >= nextQuestion { return .leader(asks: true) }
        return replica.map { .replica($0) } ?? .leader(asks: false)
    }

    /// The leader was asked, and has named a replica; `nil` if it serves this broker itself.
    package mutating func suggested(_ replica: NodeID?, now: NIODeadline) {
        if replica != self.replica { servingSince = now }
        self.replica = replica
        nextQuestion = now + Self.questionInterval
    }

    /// The replica did not serve.
    package mutating func refused(now: NIODeadline) {
        if servingSince + Self.memory < now { refusals = 0 }
        replica = nil
        nextQuestion = now + .seconds(min(60, 1 << Int64(min(refusals, 6))))
        refusals += 1
    }
}
