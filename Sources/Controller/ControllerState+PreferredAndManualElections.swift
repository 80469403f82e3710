import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// An operator's request to elect partition leaders.
package struct ElectionRequest: Equatable, Sendable {
    package enum Kind: Equatable, Sendable {
        case preferred
        /// Elects a replica that may lack committed records, if no eligible one is available.
        case unclean
    }

    /// A partition, identified by topic name.
    package struct Partition: Hashable, Sendable {
        package var topic: String
        package var partition: Int32

        package init(topic: String, partition: Int32) {
            self.topic = topic
            self.partition = partition
        }
    }

    package var kind: Kind
    /// Empty for all partitions that are not led by their preferred replica.
    package var partitions: [Partition]
    /// The log ends of the replicas, for unclean elections.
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
    /// Why no election took place; `nil` on success.
    package var failure: Failure?
    package var leader: NodeID?
}

extension ControllerState {
    // MARK: Automatic elections

    /// Elects up to `limit` preferred leaders if the imbalance check interval has passed.
    package mutating func balanceLeaders(
        limit: Int, now: MonotonicTime
    ) -> ControllerResult<Int> {
        let settings = image.settings(of: .clusterDefault, node: options.node)
        guard settings.leaderRebalance,
            now - lastLeaderBalance >= .seconds(settings.leaderImbalanceCheckInterval)
        else { return MetadataChangeBuilder(image: image, options: options).result(0) }
        lastLeaderBalance = now
        return electPreferred(limit: limit, percentage: settings.leaderImbalancePercentage)
    }

    /// Moves leaderships from brokers that their peers can't reach to ready replicas, at most `limit` of them (C16).
    package func replaceUnreachableLeaders(limit: Int) -> ControllerResult<Int> {
        var builder = MetadataChangeBuilder(image: image, options: options, readiness: readiness)
        builder.reason = .leaderUnreachable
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
                    builder.reconcile(id) { $0.replacesLeader = true }
                } else if hasEligibleSuccessor {
                    // The followers could not fetch and have left the ISR. Nothing was committed since, so the ELR
                    // has everything (C9), as it does when the leader is fenced.
                    builder.reconcile(id) { $0.proposedISR = [] }
                } else {
                    continue
                }
                count += 1
            }
        }
        return builder.result(count)
    }

    /// Elects up to `limit` preferred replicas that are in sync and ready.
    ///
    /// - Parameter percentage: the leader imbalance per broker that is tolerated.
    package func electPreferred(limit: Int, percentage: Int64 = 0) -> ControllerResult<Int> {
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.reason = .preferred
        let imbalanced = percentage > 0 ? brokersWithImbalance(above: percentage) : nil
        let candidates = image.imbalancedPartitions.filter { id in
            guard let preferred = image.partition(id)?.preferredLeader else { return false }
            return readiness.mayLead(preferred, in: image)
                && imbalanced?.contains(preferred) ?? true
        }.smallest(limit)
        for id in candidates { builder.reconcile(id) { $0.electsPreferredReplica = true } }
        return builder.result(candidates.count)
    }

    /// Returns the brokers whose leader imbalance exceeds `percentage`.
    private func brokersWithImbalance(above percentage: Int64) -> Set<NodeID> {
        var missing: [NodeID: Int] = [:]
        for id in image.imbalancedPartitions {
            guard let preferred = image.partition(id)?.preferredLeader else { continue }
            missing[preferred, default: 0] += 1
        }
        return Set(
            missing.filter { broker, count in
                let all = image.partitionsByBroker[broker]?.preferredCount ?? count
                return count * 100 > all * Int(percentage)
            }.keys)
    }

    // MARK: Requested elections

    /// Runs the requested elections; each partition succeeds or fails independently.
    package func electLeaders(
        _ request: ElectionRequest
    ) throws(Failure) -> ControllerResult<[ElectionOutcome]> {
        guard request.partitions.count <= Settings.maxPartitions else {
            throw Failure(
                .invalidRequest,
                "a request may elect leaders for at most \(Settings.maxPartitions) partitions")
        }
        guard request.kind == .preferred || !request.partitions.isEmpty else {
            throw Failure(
                .invalidRequest,
                "an unclean election may lose records, so it must name its partitions")
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.maySplit = true
        var outcomes: [ElectionOutcome] = []
        let partitions =
            request.partitions.isEmpty
            ? image.imbalancedPartitions.sorted().map { id in
                ElectionRequest.Partition(
                    topic: image.topics[id.topic]?.name ?? "", partition: id.partition)
            } : request.partitions
        for partition in partitions {
            var outcome = ElectionOutcome(partition: partition)
            do throws(Failure) {
                let id = try image.id(of: partition)
                switch request.kind {
                case .preferred:
                    try electPreferred(id, in: &builder)
                case .unclean:
                    try electUnclean(id, in: &builder, request.logEnds[partition] ?? [:])
                }
                outcome.leader = builder.image.partition(id)?.leader
            } catch {
                outcome.failure = error
            }
            outcomes.append(outcome)
        }
        return builder.result(outcomes)
    }

    private func electPreferred(
        _ id: TopicPartition, in builder: inout MetadataChangeBuilder
    ) throws(Failure) {
        guard let state = builder.image.partition(id), let preferred = state.preferredLeader else {
            return
        }
        guard state.leader != preferred else {
            throw Failure(
                .electionNotNeeded, "its preferred leader, broker \(preferred), already leads it")
        }
        guard !state.isBeingReassigned else {
            throw Failure(
                .preferredLeaderNotAvailable,
                "it is being reassigned; its new preferred leader takes over when that completes")
        }
        guard state.isr.contains(preferred), builder.image.isActive(preferred) else {
            throw Failure(
                .preferredLeaderNotAvailable,
                "broker \(preferred), its preferred leader, is not in sync; try again when it is")
        }
        guard readiness.mayLead(preferred, in: image) else {
            throw Failure(
                .preferredLeaderNotAvailable,
                "its preferred leader is not ready: \(readiness.reason(preferred, in: image))")
        }
        builder.reconcile(id) { $0.electsPreferredReplica = true }
    }

    private func electUnclean(
        _ id: TopicPartition, in builder: inout MetadataChangeBuilder, _ ends: [NodeID: LogEnd]
    ) throws(Failure) {
        guard let state = builder.image.partition(id) else { return }
        if let leader = state.leader {
            throw Failure(
                .electionNotNeeded, "broker \(leader) leads it, so no unclean election is needed")
        }
        let live = state.replicas.filter {
            builder.image.isActive($0) && !state.offlineReplicas.contains($0)
        }
        let winner = UncleanRecovery.best(of: state.replicas, live: Set(live), ends: ends)
        guard var winner else {
            throw Failure(
                .eligibleLeadersNotAvailable,
                "none of its replicas can be used; start one of the brokers "
                    + state.replicas.map(String.init).joined(separator: ", "))
        }
        winner.isOverdue = winner.unreported.contains(where: state.eligibleLeaderReplicas.contains)
        builder.reconcile(id) { $0.choice = winner }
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
