internal import Essentials
internal import Raft

/// When a controller says why nobody is elected, and what it says.
struct StandstillNotice {
    /// How long no leader is heard before the first notice.
    private static let patience = Duration.seconds(10)
    private static let interval = Duration.seconds(30)

    /// When a leader was last heard, or this controller led, or the first look was taken.
    private var heard: MonotonicTime?
    private var lastNotice: MonotonicTime?

    /// Returns whether it is time for a notice; called every second.
    mutating func isDue(hearsLeader: Bool, now: MonotonicTime) -> Bool {
        guard !hearsLeader, let heard else {
            heard = now
            lastNotice = nil
            return false
        }
        return now - heard >= Self.patience
            && lastNotice.map { now - $0 >= Self.interval } ?? true
    }

    mutating func wasGiven(at now: MonotonicTime) { lastNotice = now }

    /// Why the votes that there are do not suffice; `nil` if lost disks have nothing to do with it.
    static func reason(_ raft: RaftNode) -> String? {
        // The others may lead and vote without a controller that is no voter.
        guard raft.isVoter else { return nil }
        let wayOut =
            "Start the controllers that still have their disks. If there are no others, run "
            + "`millrace storage accept-quorum` with the configuration of "
        if let end = raft.lostEnd {
            return
                "this controller has lost metadata that it had acknowledged: its log ends at offset "
                + "\(raft.log.endOffset) instead of \(end.endOffset), and it votes for no controller that "
                + "lacks those records. \(wayOut)this controller while it is stopped: then it votes by "
                + "what is left"
        }
        let others = raft.votersWithoutPast.map(\.description)
        let names = others.joined(separator: ", ")
        if raft.election.past == .unknown {
            guard raft.hasHeardOfPast else {
                return
                    "too few of the other controllers answer. Start them; a new quorum needs a majority"
            }
            return
                "this controller's disk is as formatted, but other controllers have metadata, so that it "
                + "votes only after it has followed a leader. \(wayOut)this controller while it is "
                + "stopped: then it votes for a controller that has metadata"
        }
        guard !others.isEmpty else { return nil }
        return
            "the disks of controllers \(names) were formatted anew, and they vote only after they "
            + "have followed a leader. \(wayOut)each of them while it is stopped: then it votes for a "
            + "controller that has metadata"
    }
}
