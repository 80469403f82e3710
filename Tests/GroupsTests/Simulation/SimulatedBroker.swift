import Coordination
import Essentials
import Groups

/// A broker, which may coordinate the groups.
struct SimulatedBroker {
    enum Role {
        case following
        /// Loading the log, to coordinate in this leader epoch.
        case loading(epoch: Int)
        case coordinating(Coordination)
        /// Another broker may have taken over, so responses are withheld until that is known.
        case deposed(Coordination)
    }

    var role = Role.following
    var isUp = true
    /// Incremented on each restart.
    var run = 0
    var pausedUntil = MonotonicTime.zero
    /// The latest version of the topic metadata that it has seen.
    var metadataVersion = 0
    /// The offset of its monotonic clock from the simulation's.
    var clockLead = Duration.zero
    /// The offset of its wall clock, in milliseconds, which may jump.
    var wallClockLead: Int64 = 0
}

/// The shell around a `GroupCoordinator`, which withholds responses and events until their records are committed.
final class Coordination {
    struct Held {
        /// All batches below must be committed first.
        var end: Int
        var output = GroupOutput()
        /// The response to an offset fetch.
        var offsets: (call: PendingRequestID, offsets: [CommittedOffset])?
    }

    let epoch: Int
    var groups: GroupCoordinator
    /// Where this coordinator's own records end in the log.
    var end: Int
    var committed: Int
    var held: [Held] = []
    var callers: [PendingRequestID: (link: Int, call: Int)] = [:]
    var streams: [MemberStream: Int] = [:]
    var nextTick = MonotonicTime.distantFuture

    init(epoch: Int, groups: GroupCoordinator, end: Int) {
        self.epoch = epoch
        self.groups = groups
        self.end = end
        committed = end
    }
}
