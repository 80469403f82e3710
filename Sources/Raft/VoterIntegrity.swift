package import Essentials

/// Whether a voter's persistent state is known to be intact, or may have been lost (R16).
///
/// Raft assumes that voters lose nothing: a committed record is on a majority, so any later majority includes a voter
/// that rejects logs without it. A wiped disk that was reformatted with its old ids looks like a voter of a new
/// cluster, and would vote for any log. So a voter with unknown state votes only when one of these holds:
///
/// - It has followed a leader, and durably holds all that this leader then knew to be committed. That leader was
///   elected without it, so its log is complete, and the voter's first fetch replaced its earlier acknowledgements.
///   From that fetch on, the voter's records count for commits.
/// - So many voters have unknown state that the others are no majority. Then the cluster is new, or too many disks were
///   wiped for any election to be safe. The best result is the newest surviving log, so the voter rejects logs that are
///   older than one that an intact voter has reported.
///
/// A single-voter quorum has no peers to ask, and always considers itself new.
///
/// The voter's earlier votes are lost too, so it might follow a stale leader that it helped to replace. That leader
/// resigns within `RaftConfig.checkQuorumTimeout`; wiping and formatting a disk takes longer.
package enum VoterIntegrity: String, Hashable, Sendable {
    /// The voter has its last persisted epoch and vote.
    case known
    /// The disk is freshly formatted or lacks the state file: the voter may be new, or have lost its state.
    case unknown
    /// Unknown, and an operator has accepted the loss: the voter votes for candidates with intact state.
    case waived
}

/// What another voter reported about its state and log.
struct IntegrityReport: Hashable, Sendable {
    var isIntact: Bool
    var logEnd: EpochEnd
    var reportedAt: MonotonicTime
}

extension RaftNode {
    /// Whether so many voters have unknown state that the others are no majority.
    private var lacksIntactMajority: Bool {
        guard let voterSet else { return false }
        let without = voterSet.ids.count {
            $0 == local.id || integrityReports[$0]?.isIntact == false
        }
        return voterSet.count - without < voterSet.majority
    }

    /// Whether this replica may vote for a log with this end.
    ///
    /// R11: the acknowledged end applies even if those records were lost, so the replica grants only votes that its
    /// intact log would have granted.
    func mayElect(logEndingAt endOffset: Offset, epoch: LeaderEpoch, isStateIntact: Bool?) -> Bool {
        if let lostAcknowledgedEnd, !breaks(.forgetAcknowledgedRecords),
            (epoch, endOffset) < (lostAcknowledgedEnd.epoch, lostAcknowledgedEnd.endOffset)
        {
            return false
        }
        // R16: a reformatted voter follows a leader before it votes. See `VoterIntegrity` for the exceptions.
        guard election.integrity != .known, !breaks(.voteWithoutPast) else { return true }
        if election.integrity == .waived, isStateIntact == true { return true }
        return lacksIntactMajority
            && integrityReports.values.allSatisfy {
                !$0.isIntact || (epoch, endOffset) >= ($0.logEnd.epoch, $0.logEnd.endOffset)
            }
    }

    /// Whether this replica's own vote counts; if not, a majority of the others can still elect it.
    var mayElectItself: Bool {
        mayElect(
            logEndingAt: log.endOffset, epoch: log.lastEpoch,
            isStateIntact: election.integrity == .known)
    }

    /// Returns whether each other voter's state is intact, for those that have reported since `start`.
    ///
    /// Older reports are no evidence: every voter of a new cluster reports unknown state in the first election.
    package func integrityOfVoters(since start: MonotonicTime) -> [NodeID: Bool] {
        integrityReports.filter { $0.value.reportedAt >= start && voterSet?[$0.key] != nil }
            .mapValues(\.isIntact)
    }

    /// Whether this replica may lack records that it once acknowledged.
    package var mayHaveLostRecords: Bool {
        lostAcknowledgedEnd != nil || election.integrity != .known
    }

    mutating func recordIntegrity(
        _ isIntact: Bool?, of replica: NodeID, logEnd: EpochEnd, _ now: MonotonicTime
    ) {
        guard let isIntact,
            integrityReports[replica] != nil || integrityReports.count < config.maxObservers
        else {
            return
        }
        integrityReports[replica] = IntegrityReport(
            isIntact: isIntact, logEnd: logEnd, reportedAt: now)
    }

    /// Sets the recovery target to a leader's high watermark; recovery ends when the log is durable up to it.
    mutating func setRecoveryTarget(_ committed: Offset) {
        guard mayHaveLostRecords, recoveryEnd == nil else { return }
        recoveryEnd = committed
        checkRecovery()
    }

    mutating func checkRecovery() {
        guard let end = recoveryEnd, log.durableEnd >= end else { return }
        recoveryEnd = nil
        lostAcknowledgedEnd = nil
        if election.integrity != .known {
            election.integrity = .known
            persistElectionState(isBarrier: false)
        }
        effects.append(.recovered)
    }
}
