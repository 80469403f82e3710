import Coordination
import Essentials

/// The environment and output of a step, shared by all groups; only `output` is reset between steps.
struct StepContext: Sendable {
    var settings: GroupSettings
    var topics: any GroupTopics
    var now = MonotonicTime.zero
    /// Milliseconds since 1970.
    var wallClock: Int64 = 0
    var output = GroupOutput()
    var deadlines = Deadlines<GroupDeadline>()
    /// The members whose streams are open.
    var streams: [MemberStream: MemberName] = [:]
    var generator: SeededGenerator
    var accounts: StateAccounts
    /// The principal that sent this step's request; `nil` for steps without one.
    var caller: Principal?
    /// Whether that request is a join that creates its group.
    var isGroupNew = false

    /// Generates a member id, prefixed with the client id to make it recognizable.
    mutating func newMemberID(for client: ClientIdentity) -> String {
        let id = UniqueID.random(using: &generator).description
        let name = client.clientID.unicodeScalars.prefix(40).filter { !$0.isControl }
        return name.isEmpty ? id : "\(String(String.UnicodeScalarView(name)))-\(id)"
    }

    /// Appends the records for a group's changes to the output.
    mutating func write(
        _ group: String, _ metadata: GroupMetadata?, _ members: [String: GroupMember],
        changed: Set<String>
    ) {
        if let metadata { output.records.append(.group(group, metadata)) }
        for id in changed.sorted() {
            output.records.append(
                members[id].map { .member(group: group, id: id, $0) }
                    ?? .memberRemoved(group: group, id: id))
        }
    }

    /// - Throws: `GROUP_MAX_SIZE_REACHED` if a group with this many members cannot take another.
    func checkCapacity(of group: String, members: Int) throws(Failure) {
        guard members < settings.maxGroupSize else {
            throw .groupIsFull(group, limit: settings.maxGroupSize)
        }
        try group.checkRepetitions(members + 1, of: "members", else: .groupMaxSizeReached)
    }

    /// Validates a requested session timeout.
    ///
    /// - Throws: `INVALID_SESSION_TIMEOUT`.
    func checkSessionTimeout(_ timeout: Duration) throws(Failure) {
        let range = settings.sessionTimeouts
        guard range.contains(timeout) else {
            throw Failure(
                .invalidSessionTimeout,
                "a session timeout of \(timeout.milliseconds) ms is not allowed: use "
                    + "\(range.lowerBound.milliseconds) to \(range.upperBound.milliseconds) ms")
        }
    }

    func breaks(_ rule: BrokenRule) -> Bool {
        #if DEBUG
            settings.brokenRule == rule
        #else
            false
        #endif
    }

    var breaksAnyRule: Bool {
        #if DEBUG
            settings.brokenRule != nil
        #else
            false
        #endif
    }
}

struct MemberName: Hashable, Sendable {
    var group: String
    var member: String
}

/// The timers of a group coordinator.
enum GroupDeadline: Hashable, Sendable {
    /// The member's session timeout.
    case session(MemberName)
    /// The member's deadline to revoke partitions or to rejoin.
    case rebalance(MemberName)
    /// The deadline handled by `handleAssignmentDeadline`.
    case assignment(group: String)
    /// The end of a classic group's current phase.
    case phase(group: String)
    /// A deferred snapshot of the group.
    case snapshot(group: String)
    /// The next check for expired offsets.
    case retention
}
