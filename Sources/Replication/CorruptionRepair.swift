package import Essentials

/// Decides whether a replica may truncate its corrupt log, and from which leader it refetches the records.
///
/// The remaining log could be the last copy, so it is truncated only when the controller has removed this replica from
/// the ISR and ELR, this broker's possibly stale assignment agrees, and a live leader has the records.
package struct CorruptionRepair: Equatable, Sendable {
    /// This broker.
    package var local: NodeID
    package var assignment: PartitionAssignment
    /// Whether the controller has acknowledged the corruption.
    package var isAcknowledged: Bool
    /// Whether only the tail is missing, so that truncation removes nothing.
    package var removesNothing: Bool

    package init(
        local: NodeID, assignment: PartitionAssignment, isAcknowledged: Bool, removesNothing: Bool
    ) {
        self.local = local
        self.assignment = assignment
        self.isAcknowledged = isAcknowledged
        self.removesNothing = removesNothing
    }

    package enum Decision: Equatable, Sendable {
        /// The remaining log may still be needed.
        case keep
        /// Ask the leader whether it has the records that would be truncated.
        case probe(NodeID)
        /// Truncate the log and follow the leader.
        case truncate(from: NodeID)
    }

    /// Whether no other replica could ever be elected cleanly, so that waiting for one gains nothing.
    package var isOnlyCandidate: Bool {
        isAcknowledged && assignment.leader == nil
            && assignment.isr + assignment.eligibleLeaderReplicas == [local]
    }

    package var decision: Decision {
        guard isAcknowledged, let leader = assignment.leader, leader != local,
            !assignment.isr.contains(local), !assignment.eligibleLeaderReplicas.contains(local),
            assignment.offlineReplicas.contains(local)
        else { return .keep }
        // If nothing would be removed, the leader need not have any records. Its log may be empty, and accept no writes
        // until this replica is back in sync.
        return removesNothing ? .truncate(from: leader) : .probe(leader)
    }
}

extension PartitionFollower.Position {
    /// Creates the fetch position that probes the leader before a corrupt log is truncated to `end`.
    ///
    /// The leader thus stops counting on the records above `end` before they are removed. The position has no high
    /// watermark, so the leader responds even if its own log ends at `end`.
    /// - Parameter lastEpoch: the epoch of the last record below `end`.
    package init(
        ofLogTruncatedTo end: Offset, lastEpoch: LeaderEpoch, logStartOffset: Offset,
        leaderEpoch: LeaderEpoch
    ) {
        self.init(
            leaderEpoch: leaderEpoch, offset: end, lastFetchedEpoch: lastEpoch, durableEnd: end,
            logStartOffset: min(logStartOffset, end), highWatermark: -1)
    }
}

/// What the leader's response to the probe means for a corrupt log.
///
/// The probe is a fetch from the offset where the corruption starts.
package enum RepairProbeResult: Equatable, Sendable {
    package enum Content: Equatable, Sendable {
        /// The leader can serve from that offset.
        case served(hasRecords: Bool)
        /// The logs diverge below that offset, and share nothing above `commonEnd`.
        case diverging(commonEnd: Offset)
        case outOfRange
        case failed
    }

    /// The leader has the records, or has deleted them: truncate the log.
    case truncate
    /// The log diverges earlier: probe again from this offset.
    case probeFrom(Offset)
    /// Nothing shows that the leader has the records.
    case keep

    /// - Parameters:
    ///   - corruptOffset: where the corruption starts.
    ///   - logStartOffset, highWatermark: those of the corrupt log.
    ///   - leaderHighWatermark, leaderLogStartOffset: those that the leader reports.
    package init(
        _ content: Content, corruptOffset: Offset, logStartOffset: Offset, highWatermark: Offset,
        leaderHighWatermark: Offset, leaderLogStartOffset: Offset
    ) {
        switch content {
        case .served(let hasRecords):
            self = hasRecords || leaderHighWatermark >= highWatermark ? .truncate : .keep
        case .diverging(let commonEnd):
            // A follower would truncate to there; here only the probe moves.
            self =
                commonEnd < corruptOffset && corruptOffset > logStartOffset
                ? .probeFrom(max(commonEnd, logStartOffset)) : .keep
        case .outOfRange:
            if leaderLogStartOffset > corruptOffset {
                // Retention on the leader has passed the intact records.
                self = .truncate
            } else {
                // The leader has no epoch as old as the intact records, so the logs share nothing.
                self = corruptOffset > logStartOffset ? .probeFrom(logStartOffset) : .keep
            }
        case .failed:
            self = .keep
        }
    }
}
