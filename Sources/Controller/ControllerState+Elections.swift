internal import Configuration
package import Essentials
internal import HashTreeCollections
internal import Metadata

/// What an operator wants to be led by others.
package struct ElectionRequest: Equatable, Sendable {
    package enum Kind: Equatable, Sendable {
        case preferred
        /// By a replica that may lack committed records, where no other is left.
        case unclean
    }

    /// A partition by its topic's name.
    package struct Partition: Hashable, Sendable {
        package var topic: String
        package var partition: Int32

        package init(topic: String, partition: Int32) {
            self.topic = topic
            self.partition = partition
        }
    }

    package var kind: Kind
    /// Empty for all that another replica leads than the preferred one.
    package var partitions: [Partition]
    /// Where the logs of replicas end, for unclean elections.
    package var logEnds: [Partition: [NodeID: LogEnd]]

    package init(
        kind: Kind, partitions: [Partition] = [],
        logEnds: [Partition: [NodeID: LogEnd]] = [:]
    ) {
        self.kind = kind
        self.partitions = partitions
        self.logEnds = logEnds
    }
}

package struct ElectionOutcome: Sendable {
    package var partition: ElectionRequest.Partition
    /// Why there was no election; `nil` if there was.
    package var refusal: Failure?
    package var leader: NodeID?
}

extension ControllerState {
    // MARK: By itself

    /// Gives leaderships back to preferred replicas, if it is time for that.
    ///
    /// - Parameter limit: the most at a time.
    package mutating func balanceLeaders(
        limit: Int, now: MonotonicTime
    ) -> ControllerResult<Int> {
        let settings = image.settings(of: .clusterDefault, node: options.node)
        guard settings.leaderRebalance,
            now - balancedAt >= .seconds(settings.leaderImbalanceCheckInterval)
        else { return MetadataDraft(image: image, options: options).result(0) }
        balancedAt = now
        return electPreferred(limit: limit, percentage: settings.leaderImbalancePercentage)
    }

    /// Moves leaderships from brokers that their peers can't reach to ready replicas, at most `limit` of them (C16).
    package func replaceUnreachableLeaders(limit: Int) -> ControllerResult<Int> {
        var draft = MetadataDraft(image: image, options: options, readiness: readiness)
        draft.reason = .leaderUnreachable
        func mayLead(_ broker: NodeID) -> Bool { readiness.mayLead(broker, in: image) }
        var count = 0
        for broker in image.activeBrokers.map(\.id) where readiness.isUnreachable(broker) {
            let led = image.partitions(on: broker).filter { image.partition($0)?.leader == broker }
            for id in led.sorted() where count < limit {
                guard let state = image.partition(id) else { continue }
                let hasEligibleSuccessor = state.eligibleLeaderReplicas.contains {
                    mayLead($0) && !state.offlineReplicas.contains($0)
                        && !state.unprovenReplicas.contains($0)
                }
                if state.isr.contains(where: mayLead) {
                    draft.settle(id) { $0.replacesLeader = true }
                } else if hasEligibleSuccessor {
                    // The followers could not fetch and have left the ISR. Nothing was committed since, so the ELR
                    // has everything (C9), as it does when the leader is fenced.
                    draft.settle(id) { $0.proposedISR = [] }
                } else {
                    continue
                }
                count += 1
            }
        }
        return draft.result(count)
    }

    /// Lets preferred replicas that are in sync and ready lead again, at most `limit` of them.
    ///
    /// - Parameter percentage: how much of its leaderships a broker may lack without getting them back.
    package func electPreferred(limit: Int, percentage: Int64 = 0) -> ControllerResult<Int> {
        var draft = MetadataDraft(image: image, options: options)
        draft.reason = .preferred
        let entitled = percentage > 0 ? brokersLacking(moreThan: percentage) : nil
        let candidates = image.displaced.filter { id in
            guard let preferred = image.partition(id)?.preferredLeader else { return false }
            return readiness.mayLead(preferred, in: image) && entitled?.contains(preferred) ?? true
        }.smallest(limit)
        for id in candidates { draft.settle(id) { $0.prefersFirstReplica = true } }
        return draft.result(candidates.count)
    }

    /// Brokers of whose leaderships others have more than this share.
    private func brokersLacking(moreThan percentage: Int64) -> Set<NodeID> {
        var missing: [NodeID: Int] = [:]
        for id in image.displaced {
            guard let preferred = image.partition(id)?.preferredLeader else { continue }
            missing[preferred, default: 0] += 1
        }
        return Set(
            missing.filter { broker, count in
                let all = image.hosted[broker]?.preferredCount ?? count
                return count * 100 > all * Int(percentage)
            }.keys)
    }

    // MARK: For an operator

    /// Elects leaders because somebody asks for it; each partition stands for itself.
    package func electLeaders(
        _ request: ElectionRequest
    ) throws(Failure) -> ControllerResult<[ElectionOutcome]> {
        guard request.partitions.count <= Settings.maxPartitions else {
            throw Failure(
                .invalidRequest,
                "leaders of \(Settings.maxPartitions) partitions are elected at once at most")
        }
        guard request.kind == .preferred || !request.partitions.isEmpty else {
            throw Failure(
                .invalidRequest, "say which partitions may lose records by an unclean election")
        }
        var draft = MetadataDraft(image: image, options: options)
        draft.maySplit = true
        var outcomes: [ElectionOutcome] = []
        let partitions =
            request.partitions.isEmpty
            ? image.displaced.sorted().map { id in
                ElectionRequest.Partition(
                    topic: image.topics[id.topic]?.name ?? "", partition: id.partition)
            } : request.partitions
        for partition in partitions {
            var outcome = ElectionOutcome(partition: partition)
            do throws(Failure) {
                let id = try image.id(of: partition)
                switch request.kind {
                case .preferred:
                    try electPreferred(id, in: &draft)
                case .unclean:
                    try electUnclean(id, in: &draft, request.logEnds[partition] ?? [:])
                }
                outcome.leader = draft.image.partition(id)?.leader
            } catch {
                outcome.refusal = error
            }
            outcomes.append(outcome)
        }
        return draft.result(outcomes)
    }

    private func electPreferred(
        _ id: TopicPartition, in draft: inout MetadataDraft
    ) throws(Failure) {
        guard let state = draft.image.partition(id), let preferred = state.preferredLeader else {
            return
        }
        guard state.leader != preferred else {
            throw Failure(.electionNotNeeded, "broker \(preferred), its preferred leader, leads it")
        }
        guard !state.isBeingReassigned else {
            throw Failure(
                .preferredLeaderNotAvailable,
                "it is being reassigned, and is led by its new preferred leader at the end of that")
        }
        guard state.isr.contains(preferred), draft.image.isActive(preferred) else {
            throw Failure(
                .preferredLeaderNotAvailable,
                "broker \(preferred), its preferred leader, is not in sync; try again when it is")
        }
        guard readiness.mayLead(preferred, in: image) else {
            throw Failure(
                .preferredLeaderNotAvailable,
                "its preferred leader is not ready: \(readiness.reason(preferred, in: image))")
        }
        draft.settle(id) { $0.prefersFirstReplica = true }
    }

    private func electUnclean(
        _ id: TopicPartition, in draft: inout MetadataDraft, _ ends: [NodeID: LogEnd]
    ) throws(Failure) {
        guard let state = draft.image.partition(id) else { return }
        if let leader = state.leader {
            throw Failure(.electionNotNeeded, "broker \(leader) leads it, and nothing is lost")
        }
        let live = state.replicas.filter {
            draft.image.isActive($0) && !state.offlineReplicas.contains($0)
        }
        let winner = LogComparisons.best(of: state.replicas, live: Set(live), ends: ends)
        guard var winner else {
            throw Failure(
                .eligibleLeadersNotAvailable,
                "none of its replicas can be used; start one of the brokers "
                    + state.replicas.map(String.init).joined(separator: ", "))
        }
        winner.isOverdue = winner.unheard.contains(where: state.eligibleLeaderReplicas.contains)
        draft.settle(id) { $0.choice = winner }
    }
}

extension MetadataImage {
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`.
    func id(of partition: ElectionRequest.Partition) throws(Failure) -> TopicPartition {
        guard let topic = topic(named: partition.topic) else {
            throw Failure(
                .unknownTopicOrPartition,
                "there is no topic '\(partition.topic)'; list them with: millrace topic list")
        }
        guard topic.partitions.indices.contains(Int(partition.partition)) else {
            throw Failure(
                .unknownTopicOrPartition,
                "topic '\(topic.name)' has no partition \(partition.partition); its partitions are 0 to "
                    + "\(topic.partitions.count - 1)")
        }
        return TopicPartition(topic: topic.id, partition: partition.partition)
    }
}
