import Essentials
import Groups

/// What a client sends to a broker.
enum GroupRequest {
    /// Opens the stream of a member.
    case join(MemberHeartbeat, releasesAtOnce: Bool)
    case call(Int, GroupWork)
    case ping(sentAt: MonotonicTime)
    /// The client has closed the connection, or its process is dead.
    case end
}

/// What a client asks a coordinator to do.
enum GroupWork {
    case heartbeat(MemberHeartbeat)
    case commit(OffsetCommitRequest)
    case leave(group: String, member: String)
    case fetchOffsets(group: String)
    case classicJoin(ClassicJoin)
    case classicSync(ClassicSync)
    case classicHeartbeat(ClassicMemberID)
}

/// What a broker sends to a client.
enum GroupReply {
    case event(MemberEvent)
    case response(call: Int, Result<GroupWorkDone, Failure>)
    case pong(sentAt: MonotonicTime)
    /// The broker has closed the connection, or its process is dead.
    case end
}

enum GroupWorkDone {
    case groups(GroupResponse)
    case offsets([CommittedOffset])
}
