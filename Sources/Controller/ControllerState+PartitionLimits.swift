import Configuration
import Essentials
import HashTreeCollections
import Metadata

/// X5: limits on partitions, per cluster and per principal; they count replicas, since each takes memory.
extension ControllerState {
    private static let limitName = Settings.all.maxBrokerPartitions.name

    private var settings: EffectiveSettings {
        image.settings(of: .clusterDefault, node: options.node)
    }
    private var clusterLimit: Int { settings.maxBrokerPartitions * image.brokers.count }
    private var replicaCount: Int {
        image.brokers.keys.reduce(0) { $0 + image.replicaCount(of: $1) }
    }

    private func limit(of owner: Principal) -> Int {
        // Without authorization, or below that level, the anonymous principal owns every topic.
        let isSharedByAll =
            options.node.authorization != .enforce || image.featureLevel < MetadataFeatures.owners
        return owner == .anonymous && isSharedByAll
            ? clusterLimit : clusterLimit * settings.maxPercentPerPrincipal / 100
    }

    /// Rejects replicas that would exceed a limit, before they are placed.
    ///
    /// - Throws: `POLICY_VIOLATION`.
    func checkLimits(adding count: Int, to topic: String, of owner: Principal) throws(Failure) {
        guard !InternalTopics.contains(topic) else { return }
        if replicaCount + count > clusterLimit { throw Self.rejection(of: count, clusterUsage) }
        if (image.ownedReplicas[owner] ?? 0) + count > limit(of: owner) {
            throw Self.rejection(of: count, usage(of: owner))
        }
    }

    /// Checks explicit assignments, which must also respect the limit per broker.
    func checkLimits(
        adding assignments: [[NodeID]], to topic: String, of owner: Principal
    ) throws(Failure) {
        guard !InternalTopics.contains(topic) else { return }
        var added: [NodeID: Int] = [:]
        for broker in assignments.joined() { added[broker, default: 0] += 1 }
        try checkLimits(adding: added.values.reduce(0, +), to: topic, of: owner)
        let limit = settings.maxBrokerPartitions
        for (broker, count) in added.sorted(by: { $0.key < $1.key })
        where image.replicaCount(of: broker) + count > limit {
            throw Self.rejection(
                of: count,
                "broker \(broker) has \(image.replicaCount(of: broker)) of \(limit); choose other "
                    + "brokers, or raise \(Self.limitName)")
        }
    }

    /// Health findings for limits that are at least 90 % used.
    var limitProblems: [String] {
        guard !image.brokers.isEmpty else { return [] }
        guard replicaCount * 10 < clusterLimit * 9 else { return [clusterUsage] }
        return image.ownedReplicas.filter {
            $0.value * 10 >= limit(of: $0.key) * 9
        }
        .map { usage(of: $0.key) }.sorted()
    }

    private var clusterUsage: String {
        "the cluster has \(replicaCount) of the \(clusterLimit) replicas that its brokers may hold; "
            + "delete topics, add brokers, or raise \(Self.limitName)"
    }

    private func usage(of owner: Principal) -> String {
        "the topics of \(owner) have \(image.ownedReplicas[owner] ?? 0) of the \(limit(of: owner)) "
            + "replicas that one principal may have; delete topics, or raise \(Self.limitName) or "
            + Settings.all.maxPercentPerPrincipal.name
    }

    private static func rejection(of count: Int, _ reason: String) -> Failure {
        Failure(
            status: .resourceExhausted, code: .policyViolation,
            "\(counted(count, "replica")) can't be added: \(reason)")
    }
}
