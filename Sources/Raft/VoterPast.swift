package import Essentials

/// What a voter's disk says of the time before it was started.
///
/// Raft relies on voters that forget nothing: a record is committed because a majority holds it, and any
/// later majority has one of those among it that votes for no log without the record. A voter whose disk
/// was emptied, and formatted again with the ids that it had, looks like a voter of a new cluster. It
/// would vote for any log. So a voter does not vote before it is certain that it can do no harm:
///
/// - It has followed a leader, and holds durably all that this leader then knew to be committed. The
///   leader was elected without it, so its log is complete; and the leader stopped counting on what the
///   voter had held before when it answered the voter's first fetch. What the voter holds counts for
///   commits from that first fetch on, since it does hold that.
/// - Or so many voters are without a past that the others can elect nobody. Then the cluster is new; or
///   that many disks were emptied at once, and there are no votes that can be relied on. What there is to
///   be had is the newest log of those that are left, so it votes for none that lacks what it has heard of.
///
/// A voter whose disk is formatted for a quorum of one has nobody to ask, and always takes itself for
/// new.
///
/// The epochs in which the voter has voted are forgotten as well. A leader of an earlier epoch that the
/// voter follows might not know yet that it was replaced with the help of that vote. It resigns without
/// a majority, within `RaftConfig.checkQuorumTimeout`, and emptying and formatting a disk takes longer.
package enum VoterPast: String, Hashable, Sendable {
    /// The voter's epoch and votes are those that it wrote last.
    case known
    /// The disk is as formatted, or lacks the file that tells: it may be new, or have held anything.
    case unknown
    /// Unknown, and whoever runs the cluster has said that what it held is lost for good: it votes for a
    /// candidate that has a past.
    case waived
}

/// What another voter said of its past, and of its log.
struct PastOfOther: Hashable, Sendable {
    var isKnown: Bool
    var logEnd: EpochEnd
    var reportedAt: MonotonicTime
}

extension RaftNode {
    /// Whether so many voters are without a past that the others can elect nobody.
    private var isPastOfFew: Bool {
        guard let voterSet else { return false }
        let without = voterSet.ids.count { $0 == local.id || pasts[$0]?.isKnown == false }
        return voterSet.count - without < voterSet.majority
    }

    /// Whether this replica's vote may count for a log that ends like this.
    ///
    /// What it has acknowledged binds it, though it may be lost here: it goes by the end that was noted.
    /// So its votes are those that it would give if nothing were lost.
    func mayElect(logEndingAt endOffset: Offset, epoch: LeaderEpoch, hasPast: Bool?) -> Bool {
        if let lostEnd, !breaks(.forgetAcknowledgedRecords),
            (epoch, endOffset) < (lostEnd.epoch, lostEnd.endOffset)
        {
            return false
        }
        guard election.past != .known, !breaks(.voteWithoutPast) else { return true }
        if election.past == .waived, hasPast == true { return true }
        return isPastOfFew
            && pasts.values.allSatisfy {
                !$0.isKnown || (epoch, endOffset) >= ($0.logEnd.epoch, $0.logEnd.endOffset)
            }
    }

    /// Whether its own vote counts when it campaigns.
    ///
    /// If not, it may still be elected by a majority of the others.
    var mayElectItself: Bool {
        mayElect(
            logEndingAt: log.endOffset, epoch: log.lastEpoch, hasPast: election.past == .known)
    }

    /// Whether each of the other voters has a past, for those that have said so since `start`.
    ///
    /// Older reports are no evidence: every voter of a new cluster reports none in the first election.
    package func pastsOfVoters(since start: MonotonicTime) -> [NodeID: Bool] {
        pasts.filter { $0.value.reportedAt >= start && voterSet?[$0.key] != nil }
            .mapValues(\.isKnown)
    }

    /// Whether this replica may lack something that it once acknowledged.
    package var isIncomplete: Bool { lostEnd != nil || election.past != .known }

    mutating func notePast(
        _ isKnown: Bool?, of replica: NodeID, logEnd: EpochEnd, _ now: MonotonicTime
    ) {
        guard let isKnown, pasts[replica] != nil || pasts.count < config.maxObservers else {
            return
        }
        pasts[replica] = PastOfOther(isKnown: isKnown, logEnd: logEnd, reportedAt: now)
    }

    /// Once everything below `committed`, which a leader knew to be committed when it answered a fetch,
    /// is durable here, nothing is missing any more.
    mutating func noteCommitted(_ committed: Offset) {
        guard isIncomplete, recoveryEnd == nil else { return }
        recoveryEnd = committed
        considerRecovered()
    }

    mutating func considerRecovered() {
        guard let end = recoveryEnd, log.durableEnd >= end else { return }
        recoveryEnd = nil
        lostEnd = nil
        if election.past != .known {
            election.past = .known
            persistElectionState(isBarrier: false)
        }
        effects.append(.recovered)
    }
}
