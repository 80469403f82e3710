import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// Internal topics get their intended replicas and configs without an operator (C17).
extension ControllerState {
    /// Restores compaction on internal topics; returns `nil` if all are compacted.
    ///
    /// Earlier releases restored them without compaction, and a client may have created one.
    package func repairInternalConfigs() -> ControllerResult<[String]>? {
        let topics = uncompactedInternalTopics
        guard !topics.isEmpty else { return nil }
        var builder = MetadataChangeBuilder(image: image, options: options)
        for topic in topics {
            for (name, value) in internalTopicConfigs.sorted(by: { $0.key < $1.key })
            where name == Settings.all.cleanupPolicy.name
                || image.configs[.topic(topic)]?[name] == nil
            {
                builder.append(
                    .config(ConfigChange(resource: .topic(topic), name: name, value: value)))
            }
        }
        return builder.result(topics)
    }

    /// Starts adding replicas to internal partitions that have too few; returns `nil` if none can be added now.
    ///
    /// These are ordinary reassignments, which `cancelStuckMoves` cancels if the new broker stays down.
    package mutating func growInternalTopics(
        now: MonotonicTime
    ) -> ControllerResult<[ReassignmentPlanner.Move]>? {
        guard now >= balance.pausedUntil, let intended = internalReplicationFactor else {
            return nil
        }
        let brokers = balanceSnapshot.brokers
        let factor = min(intended, brokers.count(where: \.takesReplicas))
        var partitions: [ReassignmentPlanner.Partition] = []
        for topic in InternalTopics.all.compactMap(image.topic(named:)) {
            for (number, state) in topic.partitions.enumerated()
            where state.replicas.count < factor && state.isMovable {
                partitions.append(
                    ReassignmentPlanner.Partition(
                        topic: topic.name, number: Int32(number), replicas: state.replicas))
            }
        }
        guard !partitions.isEmpty else { return nil }
        let planner = ReassignmentPlanner(
            brokers: brokers, partitions: Array(partitions.prefix(Balancer.Limits().maxMoves)))
        // Neither step fails: there are `factor` brokers that take replicas, and the level allows reassignments.
        guard let moves = try? planner.setReplicationFactor(factor, of: Set(InternalTopics.all))
        else { return nil }
        balance.moveReason = ", to add replicas to internal topics"
        return try? start(moves)
    }

    /// The intended replication factor of internal topics, given enough brokers.
    ///
    /// `nil` until every active broker has reported its configuration: one of them may ask for less than the default.
    var internalReplicationFactor: Int? {
        let reports = image.activeBrokers.map(readiness.report(of:))
        guard !reports.isEmpty, !reports.contains(nil) else { return nil }
        return reports.compactMap { $0?.internalReplicationFactor }.max()
            ?? options.node.offsetsTopicReplicationFactor
            ?? image.settings(of: .clusterDefault, node: options.node).defaultReplicationFactor ?? 3
    }

    /// The configs that an internal topic is created with.
    var internalTopicConfigs: [String: String] {
        let (policy, segment) = (Settings.all.cleanupPolicy, Settings.all.segmentBytes)
        let reported = image.activeBrokers.compactMap {
            readiness.report(of: $0)?.internalSegmentBytes
        }.filter { segment.read("\($0)") != nil }
        var configs = [segment.name: "\(reported.max() ?? options.node.offsetsTopicSegmentBytes)"]
        configs[policy.name] = policy.write([.compact])
        return configs
    }

    var uncompactedInternalTopics: [String] {
        let policy = Settings.all.cleanupPolicy
        return InternalTopics.all.filter { topic in
            image.topicIDs[topic] != nil
                && image.configs[.topic(topic)]?[policy.name].flatMap(policy.read) != [.compact]
        }
    }
}
