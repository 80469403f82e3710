import Essentials
import Raft

/// Diagnoses why no leader can be elected, and rate-limits the log message.
struct ElectionStallMonitor {
    /// The time without leader contact before the first message.
    private static let gracePeriod = Duration.seconds(10)
    private static let interval = Duration.seconds(30)

    /// The last time that this controller led or had leader contact, or else the first check.
    private var lastContact: MonotonicTime?
    private var lastLoggedAt: MonotonicTime?

    /// Returns whether a message is due; called every second.
    mutating func isDue(hasLeaderContact: Bool, now: MonotonicTime) -> Bool {
        guard !hasLeaderContact, let lastContact else {
            lastContact = now
            lastLoggedAt = nil
            return false
        }
        return now - lastContact >= Self.gracePeriod
            && lastLoggedAt.map { now - $0 >= Self.interval } ?? true
    }

    mutating func markLogged(at now: MonotonicTime) { lastLoggedAt = now }

    /// Returns why no leader is elected; `nil` during the grace period, or if the cause is unknown.
    ///
    /// R28: `accept-quorum` can lose committed metadata, so it is suggested only while a running voter itself reports
    /// lost state, never because a voter is unreachable.
    func reason(_ raft: RaftNode, now: MonotonicTime) -> String? {
        guard !raft.hasLeaderContact, let lastContact, now - lastContact >= Self.gracePeriod else {
            return nil
        }
        func lastResort(_ subject: String) -> String {
            "Start the other controllers on their own disks. Only if those disks are lost for good, stop "
                + "\(subject) and run `millrace storage accept-quorum` there; committed metadata may be "
                + "lost then (see Deploy/disaster-recovery.md)"
        }
        if raft.lostAcknowledgedEnd != nil {
            return
                "this controller has lost metadata that it had acknowledged, and does not vote for a "
                + "controller that may lack it. \(lastResort("this controller"))"
        }
        // The voters can elect a leader without this observer.
        guard raft.isVoter, let voters = raft.voterSet else { return nil }
        let isIntact = raft.integrityOfVoters(since: now - Self.gracePeriod / 2)
        let others = voters.ids.filter { $0 != raft.local.id }
        let unreachable = others.filter { isIntact[$0] == nil }
        if others.count - unreachable.count + 1 < voters.majority {
            return
                "\(voters.majority) of \(voters.count) voters are needed, and these do not respond: "
                + "\(unreachable.commaSeparated). Start them, or check the network; `millrace quorum status` shows "
                + "their addresses"
        }
        if raft.election.integrity == .unknown, isIntact.values.contains(true) {
            return
                "this controller has no record of earlier votes, but other controllers have metadata, so "
                + "it votes only after it has followed a leader. \(lastResort("this controller"))"
        }
        let withLostState = others.filter { isIntact[$0] == false }
        guard raft.election.integrity == .known, !withLostState.isEmpty else { return nil }
        return
            "these controllers report no record of earlier votes, so they vote only after they have "
            + "followed a leader: \(withLostState.commaSeparated). \(lastResort("each of them"))"
    }
}
