internal import Coordination
internal import Essentials

/// What a step knows of the world, and what it asks for.
///
/// It outlives the step, but for `output`: groups are handed it beside what is their own.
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
    /// Whose request this step is; `nil` if the coordinator acts by itself.
    var caller: Principal?
    /// Whether that request is a join that creates its group.
    var isGroupNew = false

    /// An id for a member that has none; it begins with the client's name, so that people recognise it.
    mutating func newMemberID(for client: ClientIdentity) -> String {
        let id = UniqueID.random(using: &generator).description
        let name = client.clientID.unicodeScalars.prefix(40).filter { !$0.isControl }
        return name.isEmpty ? id : "\(String(String.UnicodeScalarView(name)))-\(id)"
    }

    /// Has what has changed in a group written.
    mutating func write(
        _ group: String, _ head: GroupHead?, _ members: [String: GroupMember],
        changed: Set<String>
    ) {
        if let head { output.records.append(.group(group, head)) }
        for id in changed.sorted() {
            output.records.append(
                members[id].map { .member(group: group, id: id, $0) }
                    ?? .memberRemoved(group: group, id: id))
        }
    }

    /// The time that a member may ask for.
    ///
    /// - Throws: `INVALID_SESSION_TIMEOUT`.
    func checkSessionTimeout(_ timeout: Duration) throws(Failure) {
        let range = settings.sessionTimeouts
        guard range.contains(timeout) else {
            throw Failure(
                .invalidSessionTimeout,
                "a session timeout of \(timeout.milliseconds) ms is not allowed: ask for "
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

/// What runs out.
enum GroupDeadline: Hashable, Sendable {
    /// Nothing was heard of the member.
    case session(MemberName)
    /// The member has not given up what it was asked for, or has not joined or synced.
    case rebalance(MemberName)
    /// Partitions may be shared out again, or have to be.
    case assignment(group: String)
    /// A round of a classic group is over.
    case round(group: String)
    /// It is time to look for old offsets.
    case retention
}
