package import Essentials
import HashTreeCollections
package import Metadata

/// A leader's request to change the ISR of its partitions.
package struct AlterPartitionRequest: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package var broker: NodeID
        package var epoch: BrokerEpoch

        package init(broker: NodeID, epoch: BrokerEpoch) {
            self.broker = broker
            self.epoch = epoch
        }
    }

    package struct Change: Equatable, Sendable {
        package var id: TopicPartition
        package var leaderEpoch: LeaderEpoch
        package var partitionEpoch: PartitionEpoch
        package var isr: [Member]

        package init(
            id: TopicPartition, leaderEpoch: LeaderEpoch, partitionEpoch: PartitionEpoch,
            isr: [Member]
        ) {
            self.id = id
            self.leaderEpoch = leaderEpoch
            self.partitionEpoch = partitionEpoch
            self.isr = isr
        }
    }

    package var broker: NodeID
    package var epoch: BrokerEpoch
    package var changes: [Change]

    package init(broker: NodeID, epoch: BrokerEpoch, changes: [Change]) {
        self.broker = broker
        self.epoch = epoch
        self.changes = changes
    }
}

/// The result of one proposed ISR change.
package struct AlterPartitionOutcome: Equatable, Sendable {
    package var id: TopicPartition
    /// `nil` when it was accepted.
    package var error: ErrorCode?
    /// The current state; `nil` if the partition does not exist.
    package var state: PartitionState?
}

extension ControllerState {
    /// Applies the ISR changes that a leader proposes, accepting or rejecting each independently.
    package func alterPartition(
        _ request: AlterPartitionRequest
    ) throws(Failure) -> ControllerResult<[AlterPartitionOutcome]> {
        guard let broker = image.brokers[request.broker], broker.epoch == request.epoch else {
            throw Failure(
                .staleBrokerEpoch,
                "broker \(request.broker) is not registered with epoch \(request.epoch)")
        }
        var builder = MetadataChangeBuilder(image: image, options: options, readiness: readiness)
        builder.maySplit = true
        // The only leader change that an ISR change can cause is the completion of a reassignment.
        builder.reason = .reassigned
        var outcomes: [AlterPartitionOutcome] = []
        for change in request.changes {
            let error = rejection(of: change, by: request.broker, in: builder.image)
            if error == nil {
                builder.reconcile(change.id) { $0.proposedISR = change.isr.map(\.broker) }
            }
            outcomes.append(
                AlterPartitionOutcome(
                    id: change.id, error: error, state: builder.image.partition(change.id)))
        }
        return builder.result(outcomes)
    }

    /// C11: a change needs the exact leader, both epochs, and active members with their current broker epochs.
    private func rejection(
        of change: AlterPartitionRequest.Change, by broker: NodeID, in image: MetadataImage
    ) -> ErrorCode? {
        guard image.topics[change.id.topic] != nil else { return .unknownTopicID }
        guard let state = image.partition(change.id) else { return .unknownTopicOrPartition }
        // The broker has seen newer metadata, so another controller must be active.
        if change.leaderEpoch > state.leaderEpoch { return .notController }
        if change.leaderEpoch < state.leaderEpoch { return .fencedLeaderEpoch }
        if state.leader != broker { return .notLeaderOrFollower }
        if change.partitionEpoch > state.partitionEpoch { return .notController }
        if change.partitionEpoch < state.partitionEpoch { return .invalidUpdateVersion }
        let members = change.isr.map(\.broker)
        guard Set(members).count == members.count, members.contains(broker),
            Set(state.replicas).isSuperset(of: members)
        else { return .invalidRequest }
        let areEligible = change.isr.allSatisfy { member in
            image.isActive(member.broker) && image.brokers[member.broker]?.epoch == member.epoch
                && !state.offlineReplicas.contains(member.broker)
        }
        return areEligible ? nil : .ineligibleReplica
    }
}
