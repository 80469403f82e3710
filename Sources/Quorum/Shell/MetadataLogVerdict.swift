import Essentials
import Storage

/// How a metadata replica reacts to a storage error.
enum MetadataLogVerdict: Hashable {
    /// Leave the quorum, and rejoin as soon as the log can be reopened.
    case comeBack
    /// A controller's files are corrupt: wait for a leader, and refetch them from it.
    case refetch(QuorumError)
    /// Stay out of the quorum until an operator has checked the disk.
    case giveUp(QuorumError)

    /// The inputs to the decision.
    struct Facts {
        /// Whether the quorum relies on this replica's log; an observer's log is only a copy.
        var isController: Bool
        /// An earlier failure that took the directory offline.
        var directoryFailure: LogError?
        var folder: String
        /// The read position at the time of the failure.
        var offset: Offset
    }

    /// Decides after a failed read or write.
    init(_ error: LogError, _ facts: Facts) {
        // It is unknown what a failed sync has lost, so nothing more may be acknowledged from this disk.
        if let failure = facts.directoryFailure {
            self = .giveUp(.storage(failure))
            return
        }
        guard facts.isController else {
            self = .comeBack
            return
        }
        switch error {
        case .io(let error) where error.isOutOfSpace:
            // A write to a full disk leaves the log unchanged. After a failed sync, however, lost records would appear
            // present.
            self = error.isFailedSync ? .giveUp(.storage(.io(error))) : .comeBack
        case .refused, .producer, .notContiguous, .epochFell, .epochTooNew:
            // Another replica's batches were invalid, and the log is unchanged.
            self = .comeBack
        case .corruptBatch, .missingRecords, .damaged:
            self = .refetch(.damagedLog(path: facts.folder, at: facts.offset))
        case .io, .offline, .offsetOutOfRange, .inUse, .unexpectedFile, .closed:
            self = .giveUp(.storage(error))
        }
    }

    /// Decides after a failed attempt to reopen the log.
    init(opening error: QuorumError, _ facts: Facts) {
        switch error {
        case .storage(let failure): self.init(failure, facts)
        case .damagedLog, .damagedSnapshot, .missingSnapshot:
            self = facts.isController ? .refetch(error) : .giveUp(error)
        case .damagedState, .unreadable,
            .invalidOptions, .otherCluster, .diverged, .stopped, .notLeader, .batchTooLarge,
            .refused, .unknownOutcome, .replacedQuorum:
            self = .giveUp(error)
        }
    }
}
