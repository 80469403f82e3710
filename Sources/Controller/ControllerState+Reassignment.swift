import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// A request to change the replicas of a partition (KIP-455).
package struct ReassignmentRequest: Equatable, Sendable {
    /// What the request does to `PartitionState.isPinned` (C18).
    package enum Pinning: Equatable, Sendable {
        /// The replicas are an operator's choice.
        case pin
        /// The replicas were computed.
        case keep
        /// Unpins the partition, and changes nothing else.
        case release
    }

    package var partition: ElectionRequest.Partition
    /// The target replicas, preferred leader first; empty to cancel the reassignment in progress.
    package var replicas: [NodeID]
    package var pinning: Pinning

    package init(topic: String, partition: Int32, replicas: [NodeID], pinning: Pinning = .pin) {
        self.pinning = pinning
        self.partition = .init(topic: topic, partition: partition)
        self.replicas = replicas
    }
}

package struct ReassignmentOutcome: Sendable {
    package var partition: ElectionRequest.Partition
    /// Why nothing changed; `nil` on success.
    package var failure: Failure?
}

extension ControllerState {
    /// Starts or cancels reassignments, accepting or rejecting each independently.
    ///
    /// A reassignment then proceeds from the metadata alone, across controller failovers: new replicas catch up and
    /// join the ISR, and `PartitionLeaderElection` removes the old ones when the last has joined.
    /// - Parameter isBalancing: whether the load balancer, not an operator, requests the moves.
    package func reassign(
        _ requests: [ReassignmentRequest], isBalancing: Bool = false
    ) throws(Failure) -> ControllerResult<[ReassignmentOutcome]> {
        guard requests.count <= Settings.maxPartitions else {
            throw Failure(
                .invalidRequest,
                "a request may reassign at most \(Settings.maxPartitions) partitions")
        }
        var builder = MetadataChangeBuilder(image: image, options: options, readiness: readiness)
        builder.maySplit = true
        builder.reason = .reassigned
        var outcomes: [ReassignmentOutcome] = []
        for request in requests {
            var outcome = ReassignmentOutcome(partition: request.partition)
            do throws(Failure) {
                let id = try image.id(of: request.partition)
                guard let state = builder.image.partition(id) else { continue }
                try check(request, state, in: builder.image)
                builder.reconcile(id) { update in
                    update.isPinned = isPinned(after: request, state)
                    guard request.pinning != .release else { return }
                    update.newTarget =
                        request.replicas.isEmpty ? state.originalReplicas : request.replicas
                    update.isBalancing = isBalancing
                }
            } catch {
                outcome.failure = error
            }
            outcomes.append(outcome)
        }
        return builder.result(outcomes)
    }

    /// `nil` if the request does not change whether the partition is pinned.
    private func isPinned(after request: ReassignmentRequest, _ state: PartitionState) -> Bool? {
        guard image.featureLevel >= MetadataFeatures.pinnedPartitions else { return nil }
        if request.pinning == .release { return false }
        guard !request.replicas.isEmpty else { return nil }
        // Otherwise `growInternalTopics` would add the replicas again at once.
        let shrinksInternalTopic =
            InternalTopics.contains(request.partition.topic)
            && request.replicas.count < state.finalReplicas.count
        return request.pinning == .pin || shrinksInternalTopic ? true : nil
    }

    private func check(
        _ request: ReassignmentRequest, _ state: PartitionState, in image: MetadataImage
    ) throws(Failure) {
        if request.pinning == .release {
            guard !request.replicas.isEmpty else { return }
            throw Failure(.invalidRequest, "a request to unpin a partition must not list replicas")
        }
        let original = state.originalReplicas
        guard !request.replicas.isEmpty else {
            guard state.isBeingReassigned else {
                throw Failure(.noReassignmentInProgress, "it is not being reassigned")
            }
            return try checkRemoval(state.addingReplicas, of: state, request, in: image)
        }
        guard Set(request.replicas).count == request.replicas.count else {
            throw Failure(.invalidReplicaAssignment, "a broker is listed twice")
        }
        for broker in request.replicas where !original.contains(broker) {
            guard let registration = image.brokers[broker] else {
                throw Failure(.invalidReplicaAssignment, "broker \(broker) is not registered")
            }
            if state.addingReplicas.contains(broker) { continue }
            // An operator may name a broker that is down, as in Kafka; in a computed plan it means that the plan is stale.
            guard registration.isActive || request.pinning == .pin else {
                throw Failure(
                    .invalidReplicaAssignment,
                    "broker \(broker) is not active; start it before assigning replicas to it")
            }
            guard !image.isCordoned(broker) else {
                throw Failure(
                    .invalidReplicaAssignment,
                    "broker \(broker) is cordoned, and gets no new replicas; `millrace cluster uncordon "
                        + "\(broker)` changes that")
            }
        }
        try checkRemoval(
            state.addingReplicas.filter { !request.replicas.contains($0) }, of: state, request,
            in: image)
    }

    /// C19: rejects dropping newly added replicas if too few in-sync replicas would remain.
    ///
    /// The brokers of the original replicas may have failed since the reassignment started.
    private func checkRemoval(
        _ abandoned: [NodeID], of state: PartitionState, _ request: ReassignmentRequest,
        in image: MetadataImage
    ) throws(Failure) {
        guard abandoned.contains(where: { (state.isr + state.eligibleLeaderReplicas).contains($0) })
        else { return }
        let isr = state.isr.filter { !abandoned.contains($0) }
        // An unproven replica may need one of the dropped replicas to compare its log with.
        let eligible = state.eligibleLeaderReplicas.filter {
            !abandoned.contains($0) && !state.unprovenReplicas.contains($0)
        }
        let minimum = image.minInSyncReplicas(
            topic: request.partition.topic, replicas: state.originalReplicas.count)
        guard isr.count >= min(minimum, state.isr.count), !isr.isEmpty || !eligible.isEmpty else {
            throw Failure(
                .invalidRequest,
                "\(isr.isEmpty ? "none" : "too few") of its original replicas are in sync; start the "
                    + "brokers \(state.originalReplicas.map(String.init).joined(separator: ", ")), or let the "
                    + "reassignment complete")
        }
    }
}
