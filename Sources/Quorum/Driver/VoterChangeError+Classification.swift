import Essentials
import Raft

extension VoterChangeError {
    /// How long a rejected change is retried.
    enum RetryPolicy {
        case never
        /// Until every live replica has had time to fetch, and every dead one to time out.
        case briefly
        case untilDeadline
    }

    /// Returns the error to report to the caller, and the retry policy.
    func classification(for change: VoterChange) -> (QuorumError, RetryPolicy) {
        let id =
            switch change {
            case .add(let voter), .update(let voter): voter.id
            case .remove(let id, _): id
            }
        let name = "controller \(id)"
        switch self {
        case .notLeader(let leader, let epoch):
            return (.notLeader(leader, epoch: epoch), .never)
        case .pending(let offset):
            return (
                .refused(
                    .requestTimedOut,
                    "another voter change, at offset \(offset), is not committed yet; try "
                        + "again later"), .untilDeadline
            )
        case .notReady:
            return (
                .refused(.requestTimedOut, "the new leader is not ready yet; try again later"),
                .untilDeadline
            )
        case .alreadyVoter(let voter):
            return (
                .refused(
                    .duplicateVoter,
                    "controller \(voter.id) is a voter already, with directory "
                        + "\(voter.directory?.description ?? "unknown") at \(voter.host):"
                        + "\(voter.port); a voter reports a new address automatically when it starts"
                ),
                .never
            )
        case .notVoter:
            return (
                .refused(
                    .voterNotFound,
                    "\(name) is not a voter, or has another directory id; run `millrace quorum status`"
                ), .never
            )
        case .notObserving:
            return (.notObserving(id), .untilDeadline)
        case .notDurable:
            return (
                .refused(
                    .invalidVoterKey, "\(name) is a broker; only a controller can be a voter"),
                .never
            )
        case .behind(let records):
            return (
                .refused(
                    .requestTimedOut,
                    "\(name) is still \(records) records behind the leader; try again when it has "
                        + "caught up"), .untilDeadline
            )
        case .lastVoter:
            return (
                .refused(
                    .invalidRequest,
                    "\(name) is the last voter; add another one before it is removed"), .never
            )
        case .noLiveMajority(let set, let live):
            let missing = set.ids.filter { !live.contains($0) }
            return (
                .refused(
                    .invalidRequest,
                    "this change would leave the quorum without a leader: the voters would be "
                        + "\(set.ids.commaSeparated), of which \(set.majority) must be live and caught up, and these "
                        + "are not: \(missing.commaSeparated). Start them, or remove those that are gone for good "
                        + "first; `millrace quorum replication` shows them. --force skips this check"
                ), .briefly
            )
        case .replacedVoterIsLive(let voter):
            return (
                .refused(
                    .duplicateVoter,
                    "\(name) is a voter already, and still runs with directory "
                        + "\(voter.directory?.description ?? "unknown") at \(voter.host):\(voter.port); "
                        + "stop that process before another directory replaces it"), .briefly
            )
        case .ambiguousDirectory(let directories):
            return (
                .refused(
                    .invalidVoterKey,
                    "several directories follow the metadata log as node \(id): \(directories.commaSeparated); "
                        + "name one of them, as in ID@HOST:PORT/DIRECTORY-ID"), .briefly
            )
        }
    }
}

extension QuorumError {
    static func notObserving(_ id: NodeID) -> QuorumError {
        .refused(
            .voterNotFound,
            "no controller \(id) with this directory follows the metadata log; start it, with this "
                + "cluster's bootstrap servers, and try again")
    }
}

extension Array where Element: CustomStringConvertible {
    /// The elements, comma-separated.
    var commaSeparated: String { map(\.description).joined(separator: ", ") }
}
