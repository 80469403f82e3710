import Configuration
package import Coordination
package import Essentials
import Metadata
import NodeCore
package import Synchronization
package import Telemetry
import Transactions

/// A broker's limits on the state that clients create, shared by its coordinators and replicas (X5).
package final class StateLimits: Sendable {
    package typealias RejectionHandler = @Sendable (Failure, _ setting: String) -> Void

    package let groups: StateQuota
    package let shareGroups: StateQuota
    package let transactionalIDs: StateQuota
    /// The participants and offsets of open transactions.
    package let openTransactions: StateQuota
    let activeProducers: StateQuota
    /// The number of producer entries in all replicas' logs, including idle ones.
    let knownProducers = Atomic<Int>(0)
    /// Whether the metadata level allows coordinators to store owners.
    package let storesOwners = Atomic<Bool>(false)
    private let producerExpirationMilliseconds = Atomic<Int64>(0)
    private let node: NodeConfiguration

    init(_ node: NodeConfiguration, onRefusal: @escaping RejectionHandler) {
        func quota(_ subject: String, _ setting: Setting<Int>, reservesHeadroom: Bool = false)
            -> StateQuota
        {
            StateQuota(
                subject, setting: setting.name, limit: StateQuota.Limit(bytes: node[setting]),
                reservesHeadroom: reservesHeadroom
            ) { onRefusal($0, setting.name) }
        }
        let all = Settings.all
        self.node = node
        groups = quota("groups", all.groupStateMaxBytes, reservesHeadroom: true)
        shareGroups = quota("share groups", all.shareStateMaxBytes, reservesHeadroom: true)
        transactionalIDs = quota("transactional ids", all.transactionStateMaxBytes)
        openTransactions = quota("open transactions", all.transactionStateMaxBytes)
        activeProducers = quota("active producer ids", all.producerStateMaxBytes)
        update(MetadataImage())
    }

    /// Applies the metadata level and the dynamic configuration.
    func update(_ image: MetadataImage) {
        storesOwners.store(image.featureLevel >= MetadataFeatures.owners, ordering: .relaxed)
        let settings = image.settings(of: .broker(node.nodeID), node: node)
        func limit(_ bytes: Int) -> StateQuota.Limit {
            StateQuota.Limit(
                bytes: bytes, percentPerPrincipal: settings.maxPercentPerPrincipal,
                restrictsAnonymous: node.authorization == .enforce)
        }
        producerExpirationMilliseconds.store(
            settings.producerIDExpiration.milliseconds, ordering: .relaxed)
        groups.update(limit(settings.groupStateMaxBytes))
        shareGroups.update(limit(settings.shareStateMaxBytes))
        transactionalIDs.update(limit(settings.transactionStateMaxBytes))
        openTransactions.update(limit(settings.transactionStateMaxBytes / 2))
        activeProducers.update(limit(settings.producerStateMaxBytes))
    }

    /// How long partitions retain the state of an idle producer.
    var producerExpiration: Duration {
        .milliseconds(producerExpirationMilliseconds.load(ordering: .relaxed))
    }

    /// Whether replicas must evict idle producers before they expire.
    var hasTooManyProducers: Bool {
        knownProducers.load(ordering: .relaxed) * ActiveProducers.footprint
            > activeProducers.limit.bytes
    }

    private var quotas: [StateQuota] {
        [groups, shareGroups, transactionalIDs, openTransactions, activeProducers]
    }

    package var problems: [String] { quotas.compactMap(\.problem) }

    package func measure(into samples: inout MetricSamples) {
        for quota in quotas {
            let labels: MetricSamples.Labels = [("kind", quota.subject)]
            samples.add(NodeMetrics.clientState, quota.usedBytes, labels)
            samples.add(NodeMetrics.clientStateLimit, quota.limit.bytes, labels)
        }
    }
}
