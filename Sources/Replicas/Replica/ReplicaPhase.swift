import Essentials
import Replication
package import Storage

/// The lifecycle of a replica; each case holds the state of that phase.
///
/// - *opening* → *open* when a storage thread has opened the log.
/// - *open* → *paused* → *open* while the log is moved to another disk or truncated.
/// - Any phase → *offline* when the log is unusable, and → *open* when it is usable again.
/// - Any phase → *closed* at the end.
enum ReplicaPhase {
    case opening
    case open(OpenedLog, ReplicaRole)
    /// A storage thread holds the log; the role then resumes, unless the leadership differs from `assignedBefore`.
    case paused(ReplicaRole, assignedBefore: PartitionAssignment?)
    /// The log is unusable, which is reported to the controller.
    case offline(ReplicaOutage)
    /// `isRemoved` if the partition is no longer assigned to this broker; false if the broker is shutting down.
    case closed(isRemoved: Bool)

    /// The role, which a paused replica keeps.
    var role: ReplicaRole {
        switch self {
        case .open(_, let role), .paused(let role, _): role
        case .opening, .offline, .closed: .idle
        }
    }
}

enum ReplicaRole {
    /// The partition has no leader, or no assignment yet.
    case idle
    /// The log has a later leader epoch than the metadata, and is not served.
    case aheadOfMetadata
    case leading(LeadingReplica)
    case following(FollowingReplica)

    /// The log end offset according to the role's core; `nil` for a role without a core.
    var logEndOffset: Offset? {
        switch self {
        case .idle, .aheadOfMetadata: nil
        case .leading(let leader): leader.core.logEndOffset
        case .following(let follower): follower.core.logEndOffset
        }
    }
}

/// Why a replica is offline, and where its log is meanwhile.
struct ReplicaOutage {
    /// Whether committed records are known to be missing or corrupt.
    enum Corruption {
        case none
        /// The controller may not know of it yet.
        case found
        /// The controller has acknowledged the report.
        case known
    }

    enum Location {
        /// The log is open but unreliable, and is held only to be closed.
        case held(OpenedLog, Corruption)
        /// The log could not be opened.
        case unopened(Corruption)
        /// A storage thread is reopening, verifying or truncating the log.
        case onStorageThread(Corruption)
        /// The log is valid only below some offset; `probe` is the fetch that must succeed before it is truncated.
        case corrupt(CorruptLog, isAcknowledged: Bool, probe: RepairProbe?)
    }

    /// The reason that is reported to the controller and to clients.
    let reason: String
    var location: Location

    var corruption: Corruption {
        switch location {
        case .held(_, let corruption), .unopened(let corruption), .onStorageThread(let corruption):
            corruption
        case .corrupt(_, let isAcknowledged, _): isAcknowledged ? .known : .found
        }
    }

    var isCorrupt: Bool {
        switch corruption {
        case .none: false
        case .found, .known: true
        }
    }

    /// Records that the controller has acknowledged the report of corruption.
    mutating func markCorruptionAcknowledged() {
        switch location {
        case .held(let opened, .found): location = .held(opened, .known)
        case .unopened(.found): location = .unopened(.known)
        case .onStorageThread(.found): location = .onStorageThread(.known)
        case .corrupt(let corrupt, isAcknowledged: false, probe: let probe):
            location = .corrupt(corrupt, isAcknowledged: true, probe: probe)
        case .held, .unopened, .onStorageThread, .corrupt: break
        }
    }
}

/// What remains of a closed replica.
enum ClosedReplica {
    /// The caller must close or delete the open log.
    case log(OpenedLog)
    /// The log is not open, and may not exist.
    case unopened
    /// The storage thread that holds the log cleans up, or the replica was already closed.
    case nothing
}

extension Replica {
    /// The log and its disk while they are in service.
    var inService: OpenedLog? {
        if case .open(let opened, _) = phase { opened } else { nil }
    }

    package var log: Log? { inService?.log }

    /// The log and its disk while the replica holds them, in service or not.
    package var opened: OpenedLog? {
        if case .held(let opened, _)? = outage?.location { opened } else { inService }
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

    package var offlineReason: String? { outage?.reason }

    var isClosed: Bool {
        if case .closed = phase { true } else { false }
    }

    package var isAheadOfMetadata: Bool {
        if case .aheadOfMetadata = phase.role { true } else { false }
    }
}
