import Essentials
import Replication

/// An oracle for the followers' true lag.
struct LagWatch {
    private struct Member {
        /// When the follower was last caught up and able to report it.
        var caughtUpAt: MonotonicTime
        /// When it fell behind.
        var behindSince: MonotonicTime?
        var lastProposedWithout = MonotonicTime.zero
    }

    private var members: [NodeID: Member] = [:]
    /// Where the leader's log ended at which time.
    private var ends: [(time: MonotonicTime, end: Offset)] = []

    mutating func proposed(_ proposal: ISRProposal, now: MonotonicTime) {
        for id in members.keys where !proposal.isr.contains(where: { $0.id == id }) {
            members[id]?.lastProposedWithout = now
        }
    }

    /// Checks the followers in the ISR.
    ///
    /// - Parameter follower: returns its durable end, and whether it is up and can reach the leader.
    /// - Returns: a follower whose removal should have been proposed.
    mutating func check(
        at isr: [NodeID], leaderEnd: Offset, maxLag: Duration, tolerance: Duration,
        now: MonotonicTime,
        follower: (NodeID) -> (durableEnd: Offset, reportedEnd: Offset, isThere: Bool)
    ) -> NodeID? {
        members = members.filter { isr.contains($0.key) }
        ends.append((now, leaderEnd))
        var overdue: NodeID?
        for id in isr {
            var member = members[id] ?? Member(caughtUpAt: now)
            let (end, reportedEnd, isThere) = follower(id)
            if isThere, let last = ends.last(where: { $0.end <= end }) {
                member.caughtUpAt = max(member.caughtUpAt, last.time)
            }
            // A caught-up follower may stay silent until new records arrive. That holds even if it has since lost its
            // disk: the leader cannot know that, and the controller removes it from the ISR.
            member.behindSince = max(end, reportedEnd) < leaderEnd ? member.behindSince ?? now : nil
            members[id] = member
            let limit = member.caughtUpAt + maxLag
            if let since = member.behindSince, now - since > tolerance, now > limit + tolerance,
                member.lastProposedWithout < member.caughtUpAt
            {
                overdue = id
            }
        }
        if let earliest = members.values.map(\.caughtUpAt).min() {
            ends.removeFirst(max(0, (ends.lastIndex { $0.time <= earliest } ?? 0)))
        }
        return overdue
    }
}

extension PartitionSimulation {
    /// L6: a follower that lags for too long leaves the ISR, even if it stays in contact.
    func checkLags(of id: NodeID) {
        guard let replica = replicas[id], case .leader(let leader) = replica.role else { return }
        var watch = lags[id] ?? LagWatch()
        let overdue = watch.check(
            at: leader.assignment.isr.filter { $0 != id }, leaderEnd: leader.logEndOffset,
            maxLag: configuration.maxReplicaLag, tolerance: lagTolerance, now: now
        ) { follower in
            let isThere =
                replicas[follower]?.isUp == true && isolatedUntil[follower, default: .zero] <= now
                && isolatedUntil[id, default: .zero] <= now
            return (
                replicas[follower]?.log.durableEnd ?? 0, replica.reportedDurableEnds[follower] ?? 0,
                isThere
            )
        }
        lags[id] = watch
        if let overdue { report("\(overdue) lags, and \(id) keeps it in the ISR") }
    }
}
