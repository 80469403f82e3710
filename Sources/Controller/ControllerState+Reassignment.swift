internal import Configuration
package import Essentials
internal import HashTreeCollections
internal import Metadata

/// The wish that a partition has other replicas.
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
    /// Those that it is to have in the end, the preferred leader first; empty to have those back that it had before
    /// the reassignment that is under way.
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
    /// Why nothing was changed; `nil` if it has begun, or ended.
    package var refusal: Failure?
}

extension ControllerState {
    /// Begins to give partitions other replicas, or ends that; each is done or refused by itself.
    ///
    /// From here on it goes by itself, across changes of controllers: a replica that is added copies the log, its
    /// leader lets it into the ISR, and with the last of them `PartitionUpdate` takes those away that are to go.
    /// - Parameter isBalancing: nobody has asked for it: it evens out the load.
    package func reassign(
        _ wishes: [ReassignmentRequest], isBalancing: Bool = false
    ) throws(Failure) -> ControllerResult<[ReassignmentOutcome]> {
        guard wishes.count <= Settings.maxPartitions else {
            throw Failure(
                .invalidRequest,
                "\(Settings.maxPartitions) partitions are reassigned by one call at most")
        }
        var draft = MetadataDraft(image: image, options: options, readiness: readiness)
        draft.maySplit = true
        draft.reason = .reassigned
        var outcomes: [ReassignmentOutcome] = []
        for wish in wishes {
            var outcome = ReassignmentOutcome(partition: wish.partition)
            do throws(Failure) {
                let id = try image.id(of: wish.partition)
                guard let state = draft.image.partition(id) else { continue }
                try check(wish, state, in: draft.image)
                draft.settle(id) { update in
                    update.isPinned = isPinned(after: wish, state)
                    guard wish.pinning != .release else { return }
                    update.newTarget = wish.replicas.isEmpty ? state.settledReplicas : wish.replicas
                    update.isBalancing = isBalancing
                }
            } catch {
                outcome.refusal = error
            }
            outcomes.append(outcome)
        }
        return draft.result(outcomes)
    }

    /// `nil` if the request does not change whether the partition is pinned.
    private func isPinned(after wish: ReassignmentRequest, _ state: PartitionState) -> Bool? {
        guard image.featureLevel >= MetadataFeatures.pinnedPartitions else { return nil }
        if wish.pinning == .release { return false }
        guard !wish.replicas.isEmpty else { return nil }
        // Otherwise `growInternalTopics` would add the replicas again at once.
        let shrinksInternalTopic =
            InternalTopics.contains(wish.partition.topic)
            && wish.replicas.count < state.finalReplicas.count
        return wish.pinning == .pin || shrinksInternalTopic ? true : nil
    }

    private func check(
        _ wish: ReassignmentRequest, _ state: PartitionState, in image: MetadataImage
    ) throws(Failure) {
        if wish.pinning == .release {
            guard !wish.replicas.isEmpty else { return }
            throw Failure(.invalidRequest, "a release changes no replicas; give none")
        }
        let settled = state.settledReplicas
        guard !wish.replicas.isEmpty else {
            guard state.isBeingReassigned else {
                throw Failure(.noReassignmentInProgress, "it is not being reassigned")
            }
            return try checkAbandons(state.addingReplicas, of: state, wish, in: image)
        }
        guard Set(wish.replicas).count == wish.replicas.count else {
            throw Failure(.invalidRequest, "a broker is named twice")
        }
        for broker in wish.replicas where !settled.contains(broker) {
            guard let registration = image.brokers[broker] else {
                throw Failure(.invalidRequest, "broker \(broker) is not registered")
            }
            if state.addingReplicas.contains(broker) { continue }
            guard registration.isActive else {
                throw Failure(
                    .invalidRequest,
                    "broker \(broker) is not serving; start it before it gets replicas")
            }
            guard !image.isCordoned(broker) else {
                throw Failure(
                    .invalidRequest,
                    "broker \(broker) is cordoned, and gets no new replicas; `millrace cluster uncordon "
                        + "\(broker)` changes that")
            }
        }
        try checkAbandons(
            state.addingReplicas.filter { !wish.replicas.contains($0) }, of: state, wish, in: image)
    }

    /// Refuses to take replicas away that were added so far, if too few in-sync ones would be left without them.
    ///
    /// Brokers of the old ones may have died since.
    private func checkAbandons(
        _ abandoned: [NodeID], of state: PartitionState, _ wish: ReassignmentRequest,
        in image: MetadataImage
    ) throws(Failure) {
        guard abandoned.contains(where: { (state.isr + state.eligibleLeaderReplicas).contains($0) })
        else { return }
        let isr = state.isr.filter { !abandoned.contains($0) }
        // An unproven replica may need one of those that would go, to compare its log with.
        let eligible = state.eligibleLeaderReplicas.filter {
            !abandoned.contains($0) && !state.unprovenReplicas.contains($0)
        }
        let minimum = image.minInSyncReplicas(
            topic: wish.partition.topic, replicas: state.settledReplicas.count)
        guard isr.count >= min(minimum, state.isr.count), !isr.isEmpty || !eligible.isEmpty else {
            throw Failure(
                .invalidRequest,
                "of the replicas that it had, \(isr.isEmpty ? "none is" : "too few are") in sync; start the "
                    + "brokers \(state.settledReplicas.map(String.init).joined(separator: ", ")), or let the "
                    + "reassignment come to its end")
        }
    }
}
