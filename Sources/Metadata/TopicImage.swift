package import Essentials

/// A topic's id, name and partitions.
package struct TopicImage: Equatable, Sendable {
    package var id: TopicID
    package var name: String
    /// The id of the request that created the topic, if it had one.
    package var request: UniqueID?
    /// The principal that created it; `User:ANONYMOUS` below `MetadataFeatures.owners`.
    package internal(set) var owner = Principal.anonymous
    /// Indexed by partition number.
    package var partitions: PartitionList

    package init(
        id: TopicID, name: String, request: UniqueID? = nil, partitions: PartitionList = []
    ) {
        self.id = id
        self.name = name
        self.request = request
        self.partitions = partitions
    }
}

/// The state of one partition in the metadata log.
package struct PartitionState: Equatable, Sendable {
    /// The brokers that hold it, the preferred leader first.
    package var replicas: [NodeID]
    /// Live replicas that the leader waits for, in the order of `replicas`.
    package var isr: [NodeID]
    /// Replicas outside the ISR that hold all that is committed (KIP-966); empty while the ISR has
    /// `min.insync.replicas` members.
    package var eligibleLeaderReplicas: [NodeID]
    /// The ELR members whose brokers have restarted without a clean shutdown.
    ///
    /// Their disks may have been rolled back undetectably: a virtual machine that was restored from a snapshot looks
    /// like one that has crashed.
    package var unprovenReplicas: [NodeID] = []
    /// Replicas whose logs are unusable, in the order of `replicas`; they neither lead nor are in the ISR.
    package var offlineReplicas: [NodeID]
    /// The target of the reassignment in progress, preferred leader first; otherwise empty (KIP-455).
    package var targetReplicas: [NodeID] = []
    /// The replicas that the reassignment has added, at the end of `replicas`.
    package var addingReplicas: [NodeID] = []
    /// Whether the controller, not an operator, started the reassignment.
    package var isBalancing = false
    /// Whether an operator has chosen the replicas, so that the controller does not move them (C18).
    ///
    /// False below `MetadataFeatures.pinnedPartitions`.
    package var isPinned = false
    /// Brokers whose replicas were removed by reassignments.
    package internal(set) var formerReplicas: [FormerReplica] = []
    package var leader: NodeID?
    package var leaderEpoch: LeaderEpoch
    package var partitionEpoch: PartitionEpoch

    package init(
        replicas: [NodeID], isr: [NodeID], eligibleLeaderReplicas: [NodeID] = [],
        offlineReplicas: [NodeID] = [], leader: NodeID?, leaderEpoch: LeaderEpoch = 0,
        partitionEpoch: PartitionEpoch = 0
    ) {
        self.replicas = replicas
        self.isr = isr
        self.eligibleLeaderReplicas = eligibleLeaderReplicas
        self.offlineReplicas = offlineReplicas
        self.leader = leader
        self.leaderEpoch = leaderEpoch
        self.partitionEpoch = partitionEpoch
    }

    /// The same state with `isr` sharing the storage of `replicas` if they are equal, which saves memory.
    var withSharedStorage: PartitionState {
        var state = self
        if isr == replicas { state.isr = replicas }
        return state
    }

    /// The replica that should lead when it can.
    package var preferredLeader: NodeID? { replicas.first }

    /// The replicas without those being added.
    ///
    /// `min.insync.replicas` is based on these, so that adding replicas never blocks writes.
    package var originalReplicas: [NodeID] {
        addingReplicas.isEmpty ? replicas : replicas.filter { !addingReplicas.contains($0) }
    }

    package var isBeingReassigned: Bool { !targetReplicas.isEmpty }

    /// The replicas after any reassignment in progress completes.
    package var finalReplicas: [NodeID] { isBeingReassigned ? targetReplicas : replicas }

    /// Whether the preferred replica is in sync but does not lead.
    ///
    /// False during a reassignment, which moves the leader once, at its end.
    var isImbalanced: Bool {
        guard !isBeingReassigned, let preferredLeader, leader != preferredLeader else {
            return false
        }
        return isr.contains(preferredLeader)
    }

    /// Whether the broker is the only member of the ISR and the ELR.
    package func isOnlyCandidate(_ broker: NodeID) -> Bool {
        isr.count + eligibleLeaderReplicas.count == 1
            && (isr.first ?? eligibleLeaderReplicas.first) == broker
    }

    /// Whether it has no leader, or eligible leader replicas.
    package var isLeaderlessOrHasELR: Bool { leader == nil || !eligibleLeaderReplicas.isEmpty }

    /// The invariant that this state violates, if any; no committed state does (C8: ISR and ELR are disjoint replicas).
    package var violatedInvariant: String? {
        // The lists are short: comparing beats hashing.
        if replicas.isEmpty { return "there is no replica" }
        if Self.hasDuplicates(replicas) { return "a replica is listed twice" }
        if Self.hasDuplicates(isr) { return "an ISR member is listed twice" }
        if !isr.allSatisfy(replicas.contains) {
            return "the ISR holds a broker that is not a replica"
        }
        if !eligibleLeaderReplicas.allSatisfy(replicas.contains) {
            return "the ELR holds a broker that is not a replica"
        }
        if isr.contains(where: eligibleLeaderReplicas.contains) {
            return "a broker is in the ISR and in the ELR"
        }
        if !unprovenReplicas.allSatisfy(eligibleLeaderReplicas.contains) {
            return "an unproven replica is not in the ELR"
        }
        if let leader, !isr.contains(leader) { return "the leader is not in the ISR" }
        return reassignmentViolation ?? offlineReplicaViolation
    }

    private var reassignmentViolation: String? {
        if targetReplicas.isEmpty {
            if isBalancing { return "the partition is marked as balancing without a reassignment" }
            return addingReplicas.isEmpty ? nil : "replicas are added without a reassignment"
        }
        if Self.hasDuplicates(targetReplicas) { return "a replica is listed twice as a target" }
        if !targetReplicas.allSatisfy(replicas.contains) { return "a target is not a replica" }
        if Self.hasDuplicates(addingReplicas) { return "an added replica is listed twice" }
        if !addingReplicas.allSatisfy(targetReplicas.contains) {
            return "an added replica is not a target"
        }
        // The added replicas are distinct members of `replicas`, so comparing counts suffices.
        return addingReplicas.count < replicas.count ? nil : "all replicas are being added"
    }

    private var offlineReplicaViolation: String? {
        if offlineReplicas.isEmpty { return nil }
        if Self.hasDuplicates(offlineReplicas) { return "an offline replica is listed twice" }
        if !offlineReplicas.allSatisfy(replicas.contains) {
            return "an offline broker is not a replica"
        }
        if isr.contains(where: offlineReplicas.contains) {
            return "the ISR holds an offline replica"
        }
        return nil
    }

    private static func hasDuplicates(_ brokers: [NodeID]) -> Bool {
        brokers.indices.contains { brokers[..<$0].contains(brokers[$0]) }
    }
}

/// A broker whose replica of a partition was removed by a reassignment.
///
/// This distinguishes a log that may be deleted from one that lost or outdated metadata does not know.
package struct FormerReplica: Equatable, Sendable {
    package var broker: NodeID
    /// The leader epoch that started with the removal; all epochs in the broker's log are earlier.
    package var leaderEpoch: LeaderEpoch

    package init(broker: NodeID, leaderEpoch: LeaderEpoch) {
        self.broker = broker
        self.leaderEpoch = leaderEpoch
    }
}

extension PartitionState {
    /// How many former replicas are remembered; the log of a forgotten one is quarantined.
    private static let maxFormerReplicas = 100

    /// Records the replicas that were removed since `old`.
    ///
    /// - Parameter isLeaderComplete: `false` if the new leader may lack records; the removed logs are then kept.
    mutating func recordFormerReplicas(of old: PartitionState, isLeaderComplete: Bool) {
        let removed = old.replicas.filter { !replicas.contains($0) }
        guard !removed.isEmpty || !formerReplicas.isEmpty else { return }
        formerReplicas.removeAll {
            replicas.contains($0.broker) || removed.contains($0.broker)
        }
        guard isLeaderComplete else { return }
        formerReplicas += removed.map { FormerReplica(broker: $0, leaderEpoch: leaderEpoch) }
        formerReplicas.removeFirst(max(0, formerReplicas.count - Self.maxFormerReplicas))
    }
}
