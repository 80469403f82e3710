import Essentials

/// Replication events on one event loop since the process started, for metrics.
package struct ReplicationCounts: Sendable {
    /// The bytes of record batches appended as a follower.
    package var receivedBytes = 0
    /// The bytes of record batches read for followers.
    package var sentBytes = 0
    package private(set) var isrShrinks = 0
    package private(set) var isrExpansions = 0

    package init() {}

    /// Counts the replicas that have left and joined a partition's ISR.
    mutating func recordISRChange(from old: [NodeID], to new: [NodeID]) {
        isrShrinks += old.count { !new.contains($0) }
        isrExpansions += new.count { !old.contains($0) }
    }

    package static func += (counts: inout Self, more: Self) {
        counts.receivedBytes += more.receivedBytes
        counts.sentBytes += more.sentBytes
        counts.isrShrinks += more.isrShrinks
        counts.isrExpansions += more.isrExpansions
    }
}
