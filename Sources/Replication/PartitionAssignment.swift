package import Essentials

/// A partition's replicas, ISR and leader, as decided by the controller.
package struct PartitionAssignment: Equatable, Sendable {
    package var replicas: [NodeID]
    package var isr: [NodeID]
    /// Replicas outside the ISR that still hold all committed records (KIP-966).
    package var eligibleLeaderReplicas: [NodeID]
    /// The ELR members that may lead only after the controller has compared their logs (C9).
    package var unprovenReplicas: [NodeID] = []
    /// Replicas whose logs can't be used: none may be in the ISR.
    package var offlineReplicas: [NodeID]
    /// Replicas that a reassignment has added.
    package var addingReplicas: [NodeID]
    package var leader: NodeID?
    package var leaderEpoch: LeaderEpoch
    package var partitionEpoch: PartitionEpoch

    package init(
        replicas: [NodeID], isr: [NodeID], eligibleLeaderReplicas: [NodeID] = [],
        offlineReplicas: [NodeID] = [], addingReplicas: [NodeID] = [], leader: NodeID?,
        leaderEpoch: LeaderEpoch, partitionEpoch: PartitionEpoch
    ) {
        self.replicas = replicas
        self.isr = isr
        self.eligibleLeaderReplicas = eligibleLeaderReplicas
        self.offlineReplicas = offlineReplicas
        self.addingReplicas = addingReplicas
        self.leader = leader
        self.leaderEpoch = leaderEpoch
        self.partitionEpoch = partitionEpoch
    }

    /// Whether a starting broker must open and check this log before it is unfenced.
    ///
    /// Once unfenced, the broker may be elected for a leaderless partition, or one whose ISR or ELR it is in. That can
    /// cost other replicas their eligibility, even if this log then proves corrupt or missing. Its other replicas count
    /// only after they join the ISR, which requires an open log.
    package func isRequiredAtStartup(on broker: NodeID) -> Bool {
        leader == nil || isr.contains(broker) || eligibleLeaderReplicas.contains(broker)
    }

    /// Whether a reassignment is adding `replica`, and it is not in the ISR or ELR yet.
    package func isCopying(_ replica: NodeID) -> Bool {
        addingReplicas.contains(replica) && !isr.contains(replica)
            && !eligibleLeaderReplicas.contains(replica)
    }
}

/// The broker state that a leader checks before it adds a replica to the ISR.
package struct BrokerStatus: Equatable, Sendable {
    /// The epoch of the broker's newest registration.
    package var epoch: BrokerEpoch
    /// Neither fenced nor in controlled shutdown.
    package var isActive: Bool

    package init(epoch: BrokerEpoch, isActive: Bool) {
        self.epoch = epoch
        self.isActive = isActive
    }
}

/// An ISR change that a leader requests from the controller (AlterPartition, KIP-497).
package struct ISRProposal: Equatable, Sendable {
    package struct Member: Hashable, Sendable {
        package var id: NodeID
        package var brokerEpoch: BrokerEpoch

        package init(id: NodeID, brokerEpoch: BrokerEpoch) {
            self.id = id
            self.brokerEpoch = brokerEpoch
        }
    }

    /// Unique among this leader's proposals.
    package var attempt: UInt64
    package var leaderEpoch: LeaderEpoch
    /// The state that the proposal is based on; the controller rejects it if the epoch has changed.
    package var partitionEpoch: PartitionEpoch
    /// The complete new ISR, sorted by id, including this leader.
    package var isr: [Member]

    package init(
        attempt: UInt64, leaderEpoch: LeaderEpoch, partitionEpoch: PartitionEpoch, isr: [Member]
    ) {
        self.attempt = attempt
        self.leaderEpoch = leaderEpoch
        self.partitionEpoch = partitionEpoch
        self.isr = isr
    }
}

package enum ISRProposalOutcome: Equatable, Sendable {
    /// Committed; the partition now has this ISR and partition epoch.
    case accepted(isr: [NodeID], leaderEpoch: LeaderEpoch, partitionEpoch: PartitionEpoch)
    /// Definitely not applied, now or later: rejected because of its members, or never delivered.
    case refused
    /// Rejected because the partition has changed; the metadata log will deliver the new state.
    case outdated
    /// No response, or an inconclusive one: the proposal may have been, or may still be, accepted.
    case unknown
}
