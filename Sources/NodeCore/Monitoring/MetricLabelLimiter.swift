import Synchronization

/// Limits metric cardinality: the first topics or groups to be used get their own label, and the rest are aggregated.
///
/// Traffic that is aggregated stays so, because a counter must not decrease.
package final class MetricLabelLimiter: Sendable {
    /// The label of the aggregate, which is not a valid topic name.
    static let others = "(others)"

    private let limit: Int
    // A lock, because a topic's partitions are on all event loops.
    private let names = Mutex<Set<String>>([])

    package init(limit: Int) {
        self.limit = limit
    }

    package func label(of name: String) -> String {
        // X4: each sample repeats its labels, and a group id may have 32 kB.
        guard name.utf8.count <= 1_024 else { return Self.others }
        return names.withLock { names in
            if names.contains(name) { return name }
            guard names.count < limit else { return Self.others }
            names.insert(name)
            return name
        }
    }

    /// Frees the label of a deleted topic.
    package func forget(_ name: String) { names.withLock { _ = $0.remove(name) } }
}
