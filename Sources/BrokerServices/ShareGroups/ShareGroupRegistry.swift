import Configuration
import Essentials
import Metadata
import NodeCore
import Synchronization
package import Telemetry

/// The state that a broker's share group coordinators share: the count of unfinished records, and group statuses.
///
/// Coordinators publish here, so that a health check never waits for one that is loading or busy.
package final class ShareGroupRegistry: Sendable {
    private struct State {
        var total = 0
        var counts: [ObjectIdentifier: Int] = [:]
        var statuses: [ObjectIdentifier: [ShareGroupStatus]] = [:]
    }

    private let environment: CoordinatorEnvironment
    private let labelLimiter: MetricLabelLimiter
    // Each coordinator writes from its own event loop.
    private let state = Mutex(State())

    /// The most groups that `problems` names.
    private static let maxProblems = 10

    init(_ environment: CoordinatorEnvironment) {
        self.environment = environment
        labelLimiter = MetricLabelLimiter(limit: environment.node.maxTopicsWithMetrics)
    }

    /// Records a coordinator's count of unfinished records, and returns whether the broker is below its limit.
    func recordUnfinished(_ count: Int, of coordinator: ObjectIdentifier, image: MetadataImage)
        -> Bool
    {
        let total = state.withLock { state in
            let old = state.counts.updateValue(count, forKey: coordinator) ?? 0
            state.total += count - old
            return state.total
        }
        let settings = image.settings(of: .broker(environment.nodeID), node: environment.node)
        return total < settings.shareMaxUnfinishedRecords
    }

    func publish(_ statuses: [ShareGroupStatus], of coordinator: ObjectIdentifier) {
        state.withLock { $0.statuses[coordinator] = statuses }
    }

    func remove(_ coordinator: ObjectIdentifier) {
        state.withLock { state in
            let count = state.counts.removeValue(forKey: coordinator) ?? 0
            state.total -= count
            state.statuses[coordinator] = nil
        }
    }

    private var statuses: [ShareGroupStatus] {
        state.withLock { $0.statuses }.values.joined().sorted { $0.group < $1.group }
    }

    /// SG5: one health finding for each blocked group, with the reason.
    package var problems: [String] {
        let findings = statuses.compactMap { status -> String? in
            guard let first = status.blocked.first else { return nil }
            let others = Set(status.blocked.map(\.partition)).count - 1
            let place = others == 0 ? "" : " and \(counted(others, "other partition"))"
            return
                "share group '\(status.group)' is blocked in \(first.partition)\(place): \(first.message)"
        }
        guard findings.count > Self.maxProblems else { return findings }
        return findings.prefix(Self.maxProblems) + [
            "\(findings.count) share groups are blocked in total; find them in the metric "
                + "millrace_share_group_blocked_partitions, then run `millrace group describe`"
        ]
    }

    package func measure(into samples: inout MetricSamples) {
        let statuses = statuses
        for reason in ShareGroupStatus.Reason.allCases {
            let count = statuses.count { $0.blocked.contains { $0.reason == reason } }
            samples.add(NodeMetrics.blockedShareGroups, count, [("reason", reason.rawValue)])
        }
        // Keyed by label values, because the groups beyond the limit of `labelLimiter` are summed.
        var counts: [[String]: ShareGroupStatus.Counts] = [:]
        var blocked: [[String]: Int] = [:]
        for status in statuses {
            let group = labelLimiter.label(of: status.group)
            for (topic, count) in status.counts {
                counts[[group, topic], default: .init()].unfinished += count.unfinished
                counts[[group, topic], default: .init()].delayed += count.delayed
            }
            for item in status.blocked {
                blocked[[group, item.partition.topic, item.reason.rawValue], default: 0] += 1
            }
        }
        for (key, count) in counts.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            let labels: MetricSamples.Labels = [("group", key[0]), ("topic", key[1])]
            samples.add(NodeMetrics.shareGroupUnfinished, count.unfinished, labels)
            samples.add(NodeMetrics.shareGroupDelayed, count.delayed, labels)
        }
        for (key, count) in blocked.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            samples.add(
                NodeMetrics.shareGroupBlocked, count,
                [("group", key[0]), ("topic", key[1]), ("reason", key[2])])
        }
    }
}
