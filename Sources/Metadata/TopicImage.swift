package import Essentials

/// One topic: its id for life, its name, and its partitions by number.
package struct TopicImage: Equatable, Sendable {
    package var id: TopicID
    package var name: String
    /// The request that created it, if it said which it was.
    package var request: UniqueID?
    /// Who created it; `User:ANONYMOUS` below `MetadataFeatures.owners`.
    package internal(set) var owner = Principal.anonymous
    /// Index is the partition's number.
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

/// What the metadata log says about one partition.
package struct PartitionState: Equatable, Sendable {
    /// The brokers that hold it, the preferred leader first.
    package var replicas: [NodeID]
    /// Live replicas that the leader waits for, in the order of `replicas`.
    package var isr: [NodeID]
    /// Replicas outside the ISR that hold all that is committed (KIP-966); empty while the ISR has
    /// `min.insync.replicas` members.
    package var eligibleLeaderReplicas: [NodeID]
    /// Those of `eligibleLeaderReplicas` whose brokers have started without proof of a clean stop.
    ///
    /// The disk of such a broker may be in an earlier state, of which nothing on it tells: a virtual machine that was
    /// restored from a snapshot looks like one that has crashed.
    package var unprovenReplicas: [NodeID] = []
    /// Replicas that their brokers can't use, in the order of `replicas`.
    ///
    /// They neither lead nor are in the ISR, whatever their brokers do.
    package var offlineReplicas: [NodeID]
    /// While the partition is reassigned, the replicas that it is to have in the end, the preferred leader first;
    /// else empty (KIP-455).
    package var targetReplicas: [NodeID] = []
    /// Those of `replicas` that were added for that, at the end of the list.
    package var addingReplicas: [NodeID] = []
    /// Whether the controller has begun that by itself, to even out the load, and no operator has.
    package var isBalancing = false
    /// Whether an operator has chosen the replicas, so that the controller does not change them by itself (C18).
    ///
    /// False below `MetadataFeatures.pinnedPartitions`.
    package var isPinned = false
    /// Brokers that had a replica, which was taken from them.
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

    /// The same state with its lists in one place of memory where they are equal, as they mostly
    /// are: there are very many partitions.
    var compacted: PartitionState {
        var state = self
        if isr == replicas { state.isr = replicas }
        return state
    }

    /// The replica that should lead when it can.
    package var preferredLeader: NodeID? { replicas.first }

    /// The replicas that are not on their way in: those by which `min.insync.replicas` goes, so that to add
    /// some keeps nobody from writing.
    package var settledReplicas: [NodeID] {
        addingReplicas.isEmpty ? replicas : replicas.filter { !addingReplicas.contains($0) }
    }

    package var isBeingReassigned: Bool { !targetReplicas.isEmpty }

    /// The replicas that it is to have once nothing moves any more.
    package var finalReplicas: [NodeID] { isBeingReassigned ? targetReplicas : replicas }

    /// Whether another replica leads although the preferred one is in sync.
    ///
    /// Where a reassignment is under way leaders move once, at its end.
    var isDisplaced: Bool {
        guard !isBeingReassigned, let preferredLeader, leader != preferredLeader else {
            return false
        }
        return isr.contains(preferredLeader)
    }

    /// Whether nobody else may hold all that is committed.
    package func isOnlyCandidate(_ broker: NodeID) -> Bool {
        isr.count + eligibleLeaderReplicas.count == 1
            && (isr.first ?? eligibleLeaderReplicas.first) == broker
    }

    /// Whether it has no leader, or eligible leader replicas.
    package var isUnsettled: Bool { leader == nil || !eligibleLeaderReplicas.isEmpty }

    /// The rule this state breaks, if any; all of them hold for every committed state.
    package var brokenRule: String? {
        // The lists are short: comparing beats hashing.
        if replicas.isEmpty { return "there is no replica" }
        if Self.repeats(replicas) { return "a replica is listed twice" }
        if Self.repeats(isr) { return "an ISR member is listed twice" }
        if !isr.allSatisfy(replicas.contains) { return "the ISR holds a broker that is no replica" }
        if !eligibleLeaderReplicas.allSatisfy(replicas.contains) {
            return "the ELR holds a broker that is no replica"
        }
        if isr.contains(where: eligibleLeaderReplicas.contains) {
            return "a broker is in the ISR and in the ELR"
        }
        if !unprovenReplicas.allSatisfy(eligibleLeaderReplicas.contains) {
            return "an unproven replica is not in the ELR"
        }
        if let leader, !isr.contains(leader) { return "the leader is not in the ISR" }
        return brokenRuleOfReassignments ?? brokenRuleOfOfflineReplicas
    }

    private var brokenRuleOfReassignments: String? {
        if targetReplicas.isEmpty {
            if isBalancing { return "load is evened out without a reassignment" }
            return addingReplicas.isEmpty ? nil : "replicas are added without a reassignment"
        }
        if Self.repeats(targetReplicas) { return "a replica is listed twice as a target" }
        if !targetReplicas.allSatisfy(replicas.contains) { return "a target is no replica" }
        if Self.repeats(addingReplicas) { return "an added replica is listed twice" }
        if !addingReplicas.allSatisfy(targetReplicas.contains) {
            return "a replica is added that is no target"
        }
        // They are replicas, each of them once.
        return addingReplicas.count < replicas.count ? nil : "all replicas are being added"
    }

    private var brokenRuleOfOfflineReplicas: String? {
        if offlineReplicas.isEmpty { return nil }
        if Self.repeats(offlineReplicas) { return "an offline replica is listed twice" }
        if !offlineReplicas.allSatisfy(replicas.contains) {
            return "a broker that is no replica is listed as an offline one"
        }
        if isr.contains(where: offlineReplicas.contains) {
            return "the ISR holds an offline replica"
        }
        return nil
    }

    private static func repeats(_ brokers: [NodeID]) -> Bool {
        brokers.indices.contains { brokers[..<$0].contains(brokers[$0]) }
    }
}

/// A broker that had a replica of a partition until a reassignment took it away.
///
/// This is what tells a log that may be deleted from one that metadata know nothing of, because they were lost or
/// are older than the log.
package struct FormerReplica: Equatable, Sendable {
    package var broker: NodeID
    /// The one that began when the replica was taken away: its log knows of none so late.
    package var leaderEpoch: LeaderEpoch

    package init(broker: NodeID, leaderEpoch: LeaderEpoch) {
        self.broker = broker
        self.leaderEpoch = leaderEpoch
    }
}

extension PartitionState {
    /// How many former replicas are remembered; the log of one that is forgotten is set aside.
    private static let maxFormerReplicas = 100

    /// Notes which replicas were taken away since `old`.
    ///
    /// - Parameter isLeaderComplete: if the new leader may lack records, the logs of those that go are not given up.
    mutating func noteFormerReplicas(of old: PartitionState, isLeaderComplete: Bool) {
        let gone = old.replicas.filter { !replicas.contains($0) }
        guard !gone.isEmpty || !formerReplicas.isEmpty else { return }
        formerReplicas.removeAll {
            replicas.contains($0.broker) || gone.contains($0.broker)
        }
        guard isLeaderComplete else { return }
        formerReplicas += gone.map { FormerReplica(broker: $0, leaderEpoch: leaderEpoch) }
        formerReplicas.removeFirst(max(0, formerReplicas.count - Self.maxFormerReplicas))
    }
}
