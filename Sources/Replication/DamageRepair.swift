package import Essentials

/// Whether a replica whose log is damaged may cut off what is bad, and from whom it then fetches the records
/// again.
///
/// What is left of the log could be the last copy, so nothing is given up before three things are certain:
/// the controller counts on this replica neither as in sync nor as eligible to lead; the assignment that
/// this broker goes by says so too, since it may be old; and the leader runs and has what would be cut off.
package struct DamageRepair: Equatable, Sendable {
    /// This broker.
    package var local: NodeID
    package var assignment: PartitionAssignment
    /// Whether the controller has answered that it knows of the damage.
    package var isKnown: Bool
    /// Whether records are missing at the end and nothing is left of them, so that nothing is cut off.
    package var removesNothing: Bool

    package init(
        local: NodeID, assignment: PartitionAssignment, isKnown: Bool, removesNothing: Bool
    ) {
        self.local = local
        self.assignment = assignment
        self.isKnown = isKnown
        self.removesNothing = removesNothing
    }

    package enum Verdict: Equatable, Sendable {
        /// Somebody may still rely on what is left of the log.
        case keep
        /// Ask the leader whether it has what would be cut off.
        case ask(NodeID)
        /// Cut the log, and follow the leader.
        case cut(from: NodeID)
    }

    /// Whether no other replica could ever be elected cleanly, so that waiting for one gains nothing.
    package var isOnlyCandidate: Bool {
        isKnown && assignment.leader == nil
            && assignment.isr + assignment.eligibleLeaderReplicas == [local]
    }

    package var verdict: Verdict {
        guard isKnown, let leader = assignment.leader, leader != local,
            !assignment.isr.contains(local), !assignment.eligibleLeaderReplicas.contains(local),
            assignment.offlineReplicas.contains(local)
        else { return .keep }
        // Where nothing would be cut off, the leader need not have anything. It may have no record yet, and
        // take none before this replica is back in sync.
        return removesNothing ? .cut(from: leader) : .ask(leader)
    }
}

extension PartitionFollower.Position {
    /// What the leader is asked before a damaged log is cut at `end`: as by a follower whose log ends there.
    ///
    /// From before anything is cut off the leader takes this replica to have no more. It is told of no high watermark,
    /// so that it has something to answer also where its own log ends at `end`, and nothing new comes.
    /// - Parameter lastEpoch: that of the last record below `end`.
    package init(
        ofLogCutAt end: Offset, lastEpoch: LeaderEpoch, logStartOffset: Offset,
        leaderEpoch: LeaderEpoch
    ) {
        self.init(
            leaderEpoch: leaderEpoch, offset: end, lastFetchedEpoch: lastEpoch, durableEnd: end,
            logStartOffset: min(logStartOffset, end), highWatermark: -1)
    }
}

/// What the leader's answer means for a damaged log.
///
/// The leader is asked as by a follower whose log ends where the damage begins: `Position.init(ofLogCutAt:)`.
package enum RepairAnswer: Equatable, Sendable {
    package enum Content: Equatable, Sendable {
        /// The leader serves from that offset on.
        case served(hasRecords: Bool)
        /// The logs part below that offset, and have nothing in common above this one.
        case diverging(commonEnd: Offset)
        case outOfRange
        case failed
    }

    /// The leader has the records, or deleted them: cut the log.
    case cut
    /// More of the log is bad than was known: ask again with this end.
    case askFrom(Offset)
    /// Nothing shows that the leader has the records.
    case keep

    /// - Parameters:
    ///   - damage: from where on the log is damaged.
    ///   - logStartOffset: where the damaged log starts.
    ///   - highWatermark: up to where records are known here to be committed.
    ///   - leadersHighWatermark, leadersLogStart: what the leader says of itself.
    package init(
        _ content: Content, damage: Offset, logStartOffset: Offset, highWatermark: Offset,
        leadersHighWatermark: Offset, leadersLogStart: Offset
    ) {
        switch content {
        case .served(let hasRecords):
            self = hasRecords || leadersHighWatermark >= highWatermark ? .cut : .keep
        case .diverging(let commonEnd):
            // A follower would truncate to there; here only the question is changed.
            self =
                commonEnd < damage && damage > logStartOffset
                ? .askFrom(max(commonEnd, logStartOffset)) : .keep
        case .outOfRange:
            if leadersLogStart > damage {
                // Retention has passed what is left here.
                self = .cut
            } else {
                // The leader has nothing as old as what is left here, so that not one record is common.
                self = damage > logStartOffset ? .askFrom(logStartOffset) : .keep
            }
        case .failed:
            self = .keep
        }
    }
}
