package import Essentials

/// The changes of the voter set that carry out an operator's request.
package struct VoterPlan: Hashable, Sendable {
    /// The remaining steps; each is committed before the next is planned.
    package var steps: [VoterChange]
    /// The voters after the last step.
    package var voters: VoterSet
}

/// Whether the leadership may be transferred to a voter.
package enum SuccessorCheck: Hashable, Sendable {
    case passed
    /// The voter has not yet proved that it is live; the caller repeats the check.
    case pending
    /// The voter has not fetched for a fetch timeout.
    case unresponsive
    /// The voter fetches, but has not caught up within a fetch timeout of the request.
    case lagging
}

/// Validation of operator requests against the live quorum (R25, R26).
///
/// A voter set takes effect when it is appended, and only a majority of that set can commit it or elect a leader that
/// truncates it. A set without a live majority therefore cannot be undone: the leader resigns, and no leader is elected
/// until the missing voters return.
///
/// A recent fetch does not prove that a voter is live: it may have been stopped just before the command. So a voter
/// counts only if it has held the leader's whole log *after the request arrived*. A live voter proves that within
/// `maxFetchWait`; the caller repeats the check until then. A voter can still fail between its proof and the commit,
/// which no check can exclude.
///
/// These checks only reject changes. Every step goes through `changeVoters`, so R15 also holds for forced changes.
extension RaftNode {
    /// Returns the steps that `request` still needs, without changing any state.
    ///
    /// - Parameters:
    ///   - request: a voter to add may omit its directory if that is unambiguous.
    ///   - isForced: skips the check for a live majority.
    ///   - requestedAt: when the request arrived; earlier fetches do not prove that a voter is live.
    package func plan(
        _ request: VoterChange, isForced: Bool, requestedAt: MonotonicTime, now: MonotonicTime
    ) throws(VoterChangeError) -> VoterPlan {
        let (leading, current) = try changeableVoters(now)
        func checkMajority(of set: VoterSet) throws(VoterChangeError) {
            let live = set.voters.filter { isLive($0, leading, since: requestedAt, now) }
            // R25: a majority of the new voter set must be live, or the change could never be committed or undone.
            guard isForced || live.count >= set.majority else {
                throw .noLiveMajority(of: set, live: live.map(\.id))
            }
        }
        func oneStep(_ change: VoterChange) throws(VoterChangeError) -> VoterPlan {
            let changed = try voterSet(after: change, now)
            try checkMajority(of: changed)
            return VoterPlan(steps: [change], voters: changed)
        }
        guard case .add(var voter) = request else { return try oneStep(request) }
        if voter.directory == nil {
            voter.directory = try resolveDirectory(of: voter.id, leading, now)
        }
        guard let known = current[voter.id] else { return try oneStep(.add(voter)) }

        if known.isSame(as: voter.key) {
            // The request may be repeated because its response was lost. Success needs a live voter: the
            // entry may be that of a lost disk, whose replacement has not fetched yet.
            guard isLive(known, leading, since: requestedAt, now) else { throw .notObserving }
            guard known == voter else { throw .alreadyVoter(known) }
            return VoterPlan(steps: [], voters: current)
        }

        // R26: another directory replaces a voter in two steps. In one step, {A, B, C} and {A, B, C'} would
        // have the disjoint majorities {A, C} and {B, C'}, and silence does not prove that C is gone. Both
        // steps are checked before the first is taken.
        guard known.id != local.id,
            now > (leading.voters[known.id]?.lastFetch ?? leading.since) + config.fetchTimeout,
            let without = current.removing(known.id), let replaced = current.replacing(voter)
        else { throw .replacedVoterIsLive(known) }
        try checkIsCaughtUp(voter.key, leading, now)
        try checkMajority(of: without)
        try checkMajority(of: replaced)
        return VoterPlan(
            steps: [.remove(id: known.id, directory: known.directory), .add(voter)],
            voters: replaced)
    }

    /// Checks that a voter has held the leader's whole log since a transfer request arrived (R25).
    ///
    /// Other cases, such as a node that is not a voter, pass here and are decided by the transfer itself.
    package func checkSuccessor(
        _ id: NodeID, requestedAt: MonotonicTime, now: MonotonicTime
    ) -> SuccessorCheck {
        guard case .leader(let leading) = role, let voter = voterSet?[id],
            !isLive(voter, leading, since: requestedAt, now)
        else { return .passed }
        let lastFetch = leading.voters[id]?.lastFetch ?? leading.since
        if now > lastFetch + config.fetchTimeout { return .unresponsive }
        return now > requestedAt + config.fetchTimeout ? .lagging : .pending
    }

    /// Returns the controllers that fetch with a voter's node id and another directory id (R16), sorted.
    package func directoryMismatches(now: MonotonicTime) -> [ReplicaKey] {
        guard case .leader(let leading) = role, let voterSet else { return [] }
        return leading.observers.filter { key, progress in
            progress.isDurable && hasFetchedRecently(progress, now) && voterSet.contains(key.id)
                && !voterSet.isVoter(key)
        }.keys.sorted()
    }

    /// Whether this replica leads, and the other voters are a live, caught-up majority without it.
    package func hasMajorityWithoutLeader(now: MonotonicTime) -> Bool {
        guard case .leader(let leading) = role, let voterSet else { return false }
        let others = voterSet.voters.count {
            $0.id != local.id && isLive($0, leading, since: leading.since, now)
        }
        return others >= voterSet.majority
    }

    /// Whether the replica has held the leader's whole log since `start`, and within the fetch timeout.
    private func isLive(
        _ voter: Voter, _ leading: Leader, since start: MonotonicTime, _ now: MonotonicTime
    ) -> Bool {
        if voter.isSame(as: local) { return true }
        let isVoter = voterSet?.isVoter(voter.key) ?? false
        let progress = isVoter ? leading.voters[voter.id] : leading.observers[voter.key]
        guard let caughtUp = progress?.lastCaughtUp else { return false }
        return caughtUp >= start && now <= caughtUp + config.fetchTimeout
    }

    /// Returns the directory of the observer with this node id or, if there is none, that of the voter.
    private func resolveDirectory(
        of id: NodeID, _ leading: Leader, _ now: MonotonicTime
    ) throws(VoterChangeError) -> DirectoryID {
        let observing = leading.observers.filter {
            $0.key.id == id && hasFetchedRecently($0.value, now)
        }
        .keys.sorted().compactMap(\.directory)
        guard observing.count <= 1 else { throw .ambiguousDirectory(observing) }
        guard let directory = observing.first ?? voterSet?[id]?.directory else {
            throw .notObserving
        }
        return directory
    }
}
