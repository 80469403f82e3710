import Essentials
import Metadata

/// Computes one partition's next ISR, ELR and leader (KIP-966).
///
/// - Offline replicas, and those of fenced or stopping brokers, leave the ISR and cannot be elected.
/// - A replica that leaves while the ISR falls below `min.insync.replicas` joins the ELR: nothing is committed below
///   that size, so it holds all committed records. The ELR is cleared when the ISR has that size again.
/// - The leader comes from the ISR, or from the ELR if the ISR is empty: the first replica with the best
///   `BrokerReadiness.Rank`. Any other replica needs a choice by `UncleanRecovery`, as does an unproven ELR member
///   unless it is the only one.
/// - A reassignment adds replicas first, and removes the old ones once all target replicas are in sync (C13).
struct PartitionLeaderElection {
    let id: TopicPartition
    let state: PartitionState
    /// At most the number of replicas.
    var minInSyncReplicas: Int

    /// The ISR that the leader proposes; `nil` keeps the current one.
    var proposedISR: [NodeID]?
    /// A replica that may have lost records, and so leaves the ISR and the ELR.
    var ineligible: NodeID?
    /// A replica that restarted with all its records, unless its disk was rolled back.
    var unprovenReplica: NodeID?
    /// Replicas that their brokers can't use.
    var offlineReplicas: [NodeID]
    /// An offline replica that is known to lack committed records.
    ///
    /// It stops being a candidate only if another one is live; the last candidate is kept.
    var corruptReplica: NodeID?
    /// A replica whose disk is full; it goes offline once another replica could lead.
    var fullReplica: NodeID?
    /// The fallback leader, which may lack committed records unless it is in the ELR.
    var choice: LeaderChoice?
    /// Whether a removed replica may have more records than the ISR, so that its log must be kept.
    var mayLeaderLackRecords = false
    /// Elects the preferred replica if it is in the ISR.
    var electsPreferredReplica = false
    /// Elects again although the leader is in the ISR; it stays there.
    var replacesLeader = false
    /// `nil` leaves the partition pinned or unpinned.
    var isPinned: Bool?
    /// The new target replicas, preferred leader first; `nil` for no change.
    ///
    /// The original replicas as the target cancel a reassignment in progress.
    var newTarget: [NodeID]?
    /// Whether the load balancer started the resulting reassignment.
    var isBalancing: Bool

    init(id: TopicPartition, state: PartitionState, minInSyncReplicas: Int) {
        self.id = id
        self.state = state
        offlineReplicas = state.offlineReplicas
        isBalancing = state.isBalancing
        self.minInSyncReplicas = minInSyncReplicas
    }

    /// Returns the change record and the kind of election, if any; `nil` if nothing changes.
    func change(
        readiness: BrokerReadiness, isActive: (NodeID) -> Bool
    ) -> (change: PartitionChange, election: Election.Kind?)? {
        // The lists are short, so linear searches are faster than hashing.
        var unusable = offlineReplicas
        if let fullReplica,
            (state.isr + state.eligibleLeaderReplicas).contains(where: {
                $0 != fullReplica && isActive($0) && !offlineReplicas.contains($0)
                    && !state.unprovenReplicas.contains($0)
            })
        {
            unusable.append(fullReplica)
        }
        func canServe(_ replica: NodeID) -> Bool {
            // C3: a fenced broker is not active, so it leaves the ISR and cannot be elected.
            isActive(replica) && !unusable.contains(replica)
        }
        var ineligible = ineligible
        if let corruptReplica,
            (state.isr + state.eligibleLeaderReplicas).contains(where: {
                $0 != corruptReplica && $0 != ineligible && canServe($0)
            })
        {
            ineligible = corruptReplica
        }
        let wanted = proposedISR ?? state.isr
        var plan = ReplicaPlan(state, newTarget: newTarget)
        var isr = plan.replicas.filter { wanted.contains($0) && canServe($0) && $0 != ineligible }
        let isReassigned = plan.complete(isr: isr)
        isr = plan.replicas.filter(isr.contains)
        var eligible = plan.replicas.filter { replica in
            (state.isr.contains(replica) || state.eligibleLeaderReplicas.contains(replica))
                && replica != ineligible && !isr.contains(replica)
        }
        var isAnyRemoved = state.replicas.contains { !plan.replicas.contains($0) }

        func isElectable(_ replica: NodeID) -> Bool {
            guard canServe(replica) else { return false }
            return eligible.count == 1 || replica == choice?.leader
                || !state.unprovenReplicas.contains(replica)
        }

        var leader = state.leader
        var election: Election.Kind?
        // C16: an in-sync leader is replaced only by a broker whose readiness rank is at least as good.
        let rankToLead = min(
            leader.flatMap { isr.contains($0) ? readiness.rank(of: $0) : nil } ?? .unproven,
            .unproven)
        // Removing a replica starts a new leader epoch anyway, so the preferred leader takes over at no extra cost.
        if electsPreferredReplica || (isReassigned && isAnyRemoved),
            let first = plan.replicas.first,
            first != leader, isr.contains(first), readiness.rank(of: first) <= rankToLead
        {
            leader = first
            election = isReassigned ? .reassigned : .preferred
        } else if let current = leader, isr.contains(current), !replacesLeader {
            // The leader stays.
        } else if let next = readiness.best(of: isr) {
            leader = next
            election = .fromISR
        } else if let next = readiness.best(of: eligible.filter(isElectable)) {
            // C9: the ISR is empty, so a live ELR member leads; it holds all committed records.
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
        // The new leader alone may be the whole target of a reassignment.
        if !isReassigned, leader != nil, plan.complete(isr: isr) {
            isr = plan.replicas.filter(isr.contains)
            eligible.removeAll { !plan.replicas.contains($0) }
            isAnyRemoved = state.replicas.contains { !plan.replicas.contains($0) }
        }
        // C8: the ELR is empty at or above min ISR, where records commit without its members.
        if isr.count >= minInSyncReplicas { eligible = [] }

        var change = PartitionChange(id: id)
        // An unchanged ISR is still recorded: the new partition epoch tells the leader that no earlier proposal can be
        // accepted any more.
        if isr != state.isr || proposedISR != nil { change.isr = isr }
        if eligible != state.eligibleLeaderReplicas { change.eligibleLeaderReplicas = eligible }
        if let unprovenReplica, eligible.contains(unprovenReplica),
            !state.unprovenReplicas.contains(unprovenReplica)
        {
            change.unprovenReplica = unprovenReplica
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
        // C7: removing a replica raises the leader epoch even if the leader stays, so that the replica's old fetch
        // position is void if it is added again.
        if leader != state.leader || isAnyRemoved {
            change.leader = leader.map { .broker($0) } ?? PartitionChange.NewLeader.none
        }
        if change == PartitionChange(id: id) { return nil }
        return (change, election)
    }
}

/// A partition's replicas during a reassignment (KIP-455).
private struct ReplicaPlan {
    /// The original replicas, followed by those being added.
    private(set) var replicas: [NodeID]
    private(set) var adding: [NodeID]
    /// Empty if no reassignment is in progress.
    private(set) var target: [NodeID]

    init(_ state: PartitionState, newTarget: [NodeID]?) {
        guard let newTarget else {
            replicas = state.replicas
            adding = state.addingReplicas
            target = state.targetReplicas
            return
        }
        let original = state.originalReplicas
        adding = newTarget.filter { !original.contains($0) }
        replicas = original + adding
        target = newTarget == original ? [] : newTarget
    }

    /// Completes the reassignment if possible, and returns whether it did.
    ///
    /// C13: every target replica must be in sync first. A mere reordering needs no wait.
    mutating func complete(isr: [NodeID]) -> Bool {
        let isOrderOnly = adding.isEmpty && target.count == replicas.count
        guard !target.isEmpty, isOrderOnly || target.allSatisfy(isr.contains) else { return false }
        replicas = target
        adding = []
        target = []
        return true
    }
}
