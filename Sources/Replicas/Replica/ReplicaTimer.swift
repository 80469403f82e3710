import Configuration
import Controller
import Essentials
import Replication
import Storage

/// Runs a replica's timeouts and periodic work from its shard's timer, which skips replicas without a deadline.
struct ReplicaTimer: ReplicaComponent {
    struct State {
        /// Whether the replica is on the shard's list for the next tick.
        fileprivate var isArmed = false
        /// Whether it is on the shard's list of distant deadlines, which is checked less often.
        fileprivate var isDeferred = false
        fileprivate var nextCandidacyReport = MonotonicTime.zero
    }

    /// The report is repeated, because a new active controller has not received it.
    private static let candidacyInterval = Duration.seconds(1)

    let replica: Replica

    /// Requests a tick if the replica has a deadline; call it after anything that may create one.
    func arm() {
        guard !replica.timerState.isArmed, !replica.isClosed, hasDeadline else { return }
        replica.timerState.isArmed = true
        shard.scheduleTick(replica)
    }

    /// Does the work that is due, and requests the next tick if a deadline is before `horizon`.
    ///
    /// - Returns: whether the shard must add the replica to its list of distant deadlines, and later call `endDeferral`.
    func fire(now: MonotonicTime, horizon: MonotonicTime) -> Bool {
        replica.timerState.isArmed = false
        tick(now: now)
        if mayBeDue(before: horizon) {
            arm()
            return false
        }
        let state = replica.timerState
        guard !state.isArmed, !state.isDeferred, hasDeadline else { return false }
        replica.timerState.isDeferred = true
        return true
    }

    func endDeferral() {
        replica.timerState.isDeferred = false
        arm()
    }

    private var hasDeadline: Bool {
        if let leader,
            leader.earliestWriteDeadline < .distantFuture || !leader.deletions.isEmpty
                || leader.core.nextDeadline != nil
        {
            return true
        }
        return isCandidate || replica.flusher.needsTimer
    }

    private func mayBeDue(before time: MonotonicTime) -> Bool {
        guard let leader, !isCandidate, replica.settings.flushPolicy != .interval else {
            return true
        }
        return !leader.deletions.isEmpty || leader.earliestWriteDeadline < time
            || leader.core.nextDeadline.map { $0 < time } ?? false
    }

    private func tick(now: MonotonicTime) {
        // The ISR may have shrunk.
        replica.retention.confirmDeletions()
        reportCandidacy(now: now)
        replica.producers.expire(now: now)
        if let leader {
            replica.retention.failOverdueDeletions(of: leader, now: now)
            if now >= leader.earliestWriteDeadline {
                replica.failOverdueWrites(of: leader, now: now)
            }
            if let deadline = leader.core.nextDeadline, now >= deadline {
                replica.withLeader { $0.tick(now: now) }
            }
        }
        replica.flusher.tick(now: now)
    }

    /// Whether the controller needs this replica's log end to elect a leader.
    ///
    /// C9: for a leaderless partition it picks the best log among the ELR members that have restarted after a crash, or
    /// among all replicas if the topic allows unclean elections.
    private var isCandidate: Bool {
        guard log != nil, let assignment, assignment.leader == nil else { return false }
        return replica.settings.allowsUncleanElection
            || (assignment.unprovenReplicas.contains(environment.nodeID)
                && !replica.isAheadOfMetadata)
    }

    private func reportCandidacy(now: MonotonicTime) {
        guard isCandidate, now >= replica.timerState.nextCandidacyReport, let log else { return }
        replica.timerState.nextCandidacyReport = now + Self.candidacyInterval
        environment.reporter.report(
            replica.id, .online,
            logEnd: LogEnd(epoch: log.epoch(before: log.logEndOffset), offset: log.logEndOffset))
    }
}
