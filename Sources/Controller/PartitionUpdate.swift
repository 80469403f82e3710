internal import Essentials
internal import Metadata

/// Works out one partition's next ISR, ELR and leader (KIP-966).
///
/// - Fenced and stopping brokers leave the ISR. A replica that leaves while the ISR falls below
///   `min.insync.replicas` becomes an eligible leader replica: nothing can be committed below that
///   size, so it holds all that ever was.
/// - The ELR is empty again as soon as the ISR has that size.
/// - A leader comes from the ISR, or from the ELR when the ISR is empty: of those with the best
///   `BrokerReadiness.Rank`, the first in the order of `replicas`. From anywhere else it comes only as
///   `LogComparisons` has chosen it, and so does an unproven replica of the ELR, unless there is nobody to compare
///   it with.
/// - A replica that its broker can't use counts like one whose broker is fenced: it leaves the ISR, and
///   is elected by no rule.
/// - A reassignment adds replicas first. Those that are to go stay, and one of them leads, until all that are to
///   remain are in sync (C13).
struct PartitionUpdate {
    let id: TopicPartition
    let state: PartitionState
    /// Never more than there are replicas.
    var minInSyncReplicas: Int

    /// The ISR its leader proposes; `nil` keeps the present one.
    var proposedISR: [NodeID]?
    /// A replica that came back without proof that it still has all it had, or has nothing any more.
    var distrusted: NodeID?
    /// A replica that came back with all that it had, unless its disk was put back into an earlier state.
    var unproven: NodeID?
    /// Replicas that their brokers can't use.
    var offlineReplicas: [NodeID]
    /// One of these that is known to lack committed records.
    ///
    /// It is no candidate next to a live one; the last that there may be is kept, for nobody else could
    /// be better.
    var damaged: NodeID?
    /// A replica whose disk is full: it gives way to any other that could lead, and until then is read.
    var full: NodeID?
    /// Leads if nobody else can, although it may lack committed records unless it is in the ELR.
    var choice: LeaderChoice?
    /// Whether a replica that was not asked may have more than those in sync: then the log of none is given up.
    var mayLeaderLackRecords = false
    /// Let the preferred replica lead if it is in the ISR.
    var prefersFirstReplica = false
    /// Elect again although the leader is in the ISR; it stays there.
    var replacesLeader = false
    /// `nil` leaves the partition pinned or unpinned.
    var isPinned: Bool?
    /// The replicas that there are to be from now on, the preferred leader first; `nil` to leave that as it is.
    ///
    /// Those from before a reassignment that is under way end it.
    var newTarget: [NodeID]?
    /// Whether the reassignment that there is then was begun to even out the load.
    var isBalancing: Bool

    init(id: TopicPartition, state: PartitionState, minInSyncReplicas: Int) {
        self.id = id
        self.state = state
        offlineReplicas = state.offlineReplicas
        isBalancing = state.isBalancing
        self.minInSyncReplicas = minInSyncReplicas
    }

    /// The record that makes it so, if anything changes, and the election it stands for, if any.
    func change(
        readiness: BrokerReadiness, isActive: (NodeID) -> Bool
    ) -> (change: PartitionChange, election: Election.Kind?)? {
        // The lists are short: looking through them beats hashing.
        var unusable = offlineReplicas
        if let full,
            (state.isr + state.eligibleLeaderReplicas).contains(where: {
                $0 != full && isActive($0) && !offlineReplicas.contains($0)
                    && !state.unprovenReplicas.contains($0)
            })
        {
            unusable.append(full)
        }
        func canServe(_ replica: NodeID) -> Bool {
            isActive(replica) && !unusable.contains(replica)
        }
        var distrusted = distrusted
        if let damaged,
            (state.isr + state.eligibleLeaderReplicas).contains(where: {
                $0 != damaged && $0 != distrusted && canServe($0)
            })
        {
            distrusted = damaged
        }
        let wanted = proposedISR ?? state.isr
        var plan = ReplicaPlan(state, newTarget: newTarget)
        var isr = plan.replicas.filter { wanted.contains($0) && canServe($0) && $0 != distrusted }
        let isReassigned = plan.complete(isr: isr)
        isr = plan.replicas.filter(isr.contains)
        var eligible = plan.replicas.filter { replica in
            (state.isr.contains(replica) || state.eligibleLeaderReplicas.contains(replica))
                && replica != distrusted && !isr.contains(replica)
        }
        var isAnyTaken = state.replicas.contains { !plan.replicas.contains($0) }

        func isElectable(_ replica: NodeID) -> Bool {
            guard canServe(replica) else { return false }
            return eligible.count == 1 || replica == choice?.leader
                || !state.unprovenReplicas.contains(replica)
        }

        var leader = state.leader
        var election: Election.Kind?
        // C16: a leader that can stay gives way only to a broker that is as ready as it is.
        let rankToLead = min(
            leader.flatMap { isr.contains($0) ? readiness.rank(of: $0) : nil } ?? .unproven,
            .unproven)
        // Whoever writes has to look for a new leader epoch anyway when a replica is taken away.
        if prefersFirstReplica || (isReassigned && isAnyTaken), let first = plan.replicas.first,
            first != leader, isr.contains(first), readiness.rank(of: first) <= rankToLead
        {
            leader = first
            election = isReassigned ? .reassigned : .preferred
        } else if let current = leader, isr.contains(current), !replacesLeader {
            // It stays.
        } else if let next = readiness.best(of: isr) {
            leader = next
            election = .fromISR
        } else if let next = readiness.best(of: eligible.filter(isElectable)) {
            leader = next
            isr = [next]
            eligible.removeAll { $0 == next }
            election = .fromELR
        } else if let next = choice?.leader, canServe(next) {
            leader = next
            isr = [next]
            // The others may hold more than the new leader, so they must not succeed it as equals.
            eligible = []
            election = .unclean
        } else {
            leader = nil
            election = state.leader == nil ? nil : .leaderless
        }
        // The only one in sync by now may be all that is to remain.
        if !isReassigned, leader != nil, plan.complete(isr: isr) {
            isr = plan.replicas.filter(isr.contains)
            eligible.removeAll { !plan.replicas.contains($0) }
            isAnyTaken = state.replicas.contains { !plan.replicas.contains($0) }
        }
        if isr.count >= minInSyncReplicas { eligible = [] }

        var change = PartitionChange(id: id)
        // A proposal that changes nothing is recorded all the same: the partition epoch it raises tells
        // the leader that no earlier proposal can still be accepted.
        if isr != state.isr || proposedISR != nil { change.isr = isr }
        if eligible != state.eligibleLeaderReplicas { change.eligibleLeaderReplicas = eligible }
        if let unproven, eligible.contains(unproven), !state.unprovenReplicas.contains(unproven) {
            change.unprovenReplica = unproven
        }
        let offline = plan.replicas.filter(unusable.contains)
        if offline != state.offlineReplicas { change.offlineReplicas = offline }
        if plan.replicas != state.replicas { change.replicas = plan.replicas }
        if plan.adding != state.addingReplicas { change.addingReplicas = plan.adding }
        let isBalancing = isBalancing && !plan.target.isEmpty
        if plan.target != state.targetReplicas || isBalancing != state.isBalancing {
            change.targetReplicas = plan.target
            change.isBalancing = isBalancing
        }
        if let isPinned, isPinned != state.isPinned { change.isPinned = isPinned }
        // C7: what a replica has told that is taken away counts for nothing if it comes back, since a new leader epoch
        // begins, with the same leader too.
        if leader != state.leader || isAnyTaken {
            change.leader = leader.map { .broker($0) } ?? PartitionChange.NewLeader.none
        }
        if change == PartitionChange(id: id) { return nil }
        return (change, election)
    }
}

/// A partition's replicas on the way from those that it had to those that it is to have (KIP-455).
private struct ReplicaPlan {
    /// Those that it had, and then those that are being added.
    private(set) var replicas: [NodeID]
    private(set) var adding: [NodeID]
    /// Empty when there is nothing to do.
    private(set) var target: [NodeID]

    init(_ state: PartitionState, newTarget: [NodeID]?) {
        guard let newTarget else {
            replicas = state.replicas
            adding = state.addingReplicas
            target = state.targetReplicas
            return
        }
        let settled = state.settledReplicas
        adding = newTarget.filter { !settled.contains($0) }
        replicas = settled + adding
        target = newTarget == settled ? [] : newTarget
    }

    /// Takes away what is not to remain, if the time has come.
    ///
    /// C13: all that are to remain are in sync by then. Another order of the same replicas needs no waiting.
    /// - Returns: whether it had.
    mutating func complete(isr: [NodeID]) -> Bool {
        let isOrderOnly = adding.isEmpty && target.count == replicas.count
        guard !target.isEmpty, isOrderOnly || target.allSatisfy(isr.contains) else { return false }
        replicas = target
        adding = []
        target = []
        return true
    }
}
