import Essentials
import Replication
package import Storage

/// Where a replica is between its creation and its end, with what it has there and nowhere else.
///
/// *opening* → *open*, as soon as a storage thread has brought the log.
/// *open* → *paused* → *open*, while the log is moved to another disk, or cut.
/// Any of them → *offline*, when the log can't be used → *open*, when it can be again.
/// Any of them → *closed*, at the end.
enum ReplicaPhase {
    /// A storage thread opens the log for the first time, or will.
    case opening
    /// The log is open and in service.
    case open(OpenedLog, ReplicaRole)
    /// Somebody has the log for a moment. The role goes on when it comes back, unless something else is
    /// assigned by then than was `assignedBefore`.
    case paused(ReplicaRole, assignedBefore: PartitionAssignment?)
    /// The log can't be used, and the controller is told so.
    case offline(ReplicaOutage)
    /// Nothing is served any more.
    ///
    /// `isRemoved` if the partition is not this broker's any more, and not because the broker stops.
    case closed(isRemoved: Bool)

    /// The role, which also a replica without its log may have for a moment.
    var role: ReplicaRole {
        switch self {
        case .open(_, let role), .paused(let role, _): role
        case .opening, .offline, .closed: .idle
        }
    }
}

/// What a replica does with its log.
enum ReplicaRole {
    /// Nobody leads, or nothing is assigned yet.
    case idle
    /// The log knows of a later leader epoch than the metadata, and serves nobody.
    case aheadOfMetadata
    case leading(LeadingReplica)
    case following(FollowingReplica)

    /// Where the log ended when it was last heard of; `nil` for a role that does not keep count.
    var logEndOffset: Offset? {
        switch self {
        case .idle, .aheadOfMetadata: nil
        case .leading(let leader): leader.core.logEndOffset
        case .following(let follower): follower.core.logEndOffset
        }
    }
}

/// Why a replica can't be used, and where its log is meanwhile.
struct ReplicaOutage {
    /// Whether committed records are known to be missing or bad.
    enum Damage {
        case none
        /// The controller may not know of it yet.
        case found
        /// The controller has answered that it knows.
        case known
    }

    enum Place {
        /// The log is open, but can't be relied on; it is here only to be closed.
        case here(OpenedLog, Damage)
        /// The log could not be opened.
        case unopened(Damage)
        /// A storage thread opens the log again, looks it through, or cuts it, and then brings it back.
        case away(Damage)
        /// The log is good only up to some offset, and nobody works on it.
        ///
        /// `question` is what the leader is being asked before the log is cut.
        case damaged(DamagedLog, isKnown: Bool, question: RepairQuestion?)
    }

    /// As the controller and clients are told.
    let reason: String
    var place: Place

    var damage: Damage {
        switch place {
        case .here(_, let damage), .unopened(let damage), .away(let damage): damage
        case .damaged(_, let isKnown, _): isKnown ? .known : .found
        }
    }

    var isDamaged: Bool {
        switch damage {
        case .none: false
        case .found, .known: true
        }
    }

    /// The controller has answered that it knows of the damage.
    mutating func damageIsKnown() {
        switch place {
        case .here(let opened, .found): place = .here(opened, .known)
        case .unopened(.found): place = .unopened(.known)
        case .away(.found): place = .away(.known)
        case .damaged(let damaged, isKnown: false, question: let question):
            place = .damaged(damaged, isKnown: true, question: question)
        case .here, .unopened, .away, .damaged: break
        }
    }
}

/// What is left of a replica that was closed.
enum ClosedReplica {
    /// The log is open, and the caller's to close or delete.
    case log(OpenedLog)
    /// The log is on disk, if at all, and nobody has it open.
    case unopened
    /// Whoever has the log now sees to it; or the replica was closed before.
    case nothing
}

/// What a replica has in its current phase.
extension Replica {
    /// The log and its disk while they are in service.
    var inService: OpenedLog? {
        if case .open(let opened, _) = phase { opened } else { nil }
    }

    /// The log while it is in service.
    package var log: Log? { inService?.log }

    /// The log and its disk while the log is open here, in service or not.
    package var opened: OpenedLog? {
        if case .here(let opened, _)? = outage?.place { opened } else { inService }
    }

    package var leader: LeadingReplica? {
        if case .leading(let leader) = phase.role { leader } else { nil }
    }

    package var follower: FollowingReplica? {
        if case .following(let follower) = phase.role { follower } else { nil }
    }

    var outage: ReplicaOutage? {
        if case .offline(let outage) = phase { outage } else { nil }
    }

    /// Why the replica is offline; `nil` if it is not.
    package var offlineReason: String? { outage?.reason }

    var isClosed: Bool {
        if case .closed = phase { true } else { false }
    }

    package var isAheadOfMetadata: Bool {
        if case .aheadOfMetadata = phase.role { true } else { false }
    }
}
