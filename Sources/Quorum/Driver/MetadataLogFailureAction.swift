import Essentials
import Storage

/// How a metadata replica reacts to a storage error.
enum MetadataLogFailureAction: Hashable {
    /// Leave the quorum, and rejoin as soon as the log can be reopened.
    case reopen
    /// A controller's files are corrupt: wait for a leader, and refetch them from it.
    case refetch(QuorumError)
    /// Stay out of the quorum until an operator has checked the disk.
    case fail(QuorumError)

    /// The inputs to the decision.
    struct Context {
        /// Whether the quorum relies on this replica's log; an observer's log is only a copy.
        var isController: Bool
        /// An earlier failure that took the directory offline.
        var directoryFailure: LogError?
        var folder: String
        /// The read position at the time of the failure.
        var offset: Offset
    }

    /// Decides after a failed read or write.
    init(_ error: LogError, _ context: Context) {
        // It is unknown what a failed sync has lost, so nothing more may be acknowledged from this disk.
        if let failure = context.directoryFailure {
            self = .fail(.storage(failure))
            return
        }
        guard context.isController else {
            self = .reopen
            return
        }
        switch error {
        case .io(let error) where error.isOutOfSpace:
            // A write to a full disk leaves the log unchanged. After a failed sync, however, lost records would appear
            // present.
            self = error.isFailedSync ? .fail(.storage(.io(error))) : .reopen
        case .refused, .producer, .notContiguous, .epochDecreased, .epochTooNew:
            // Another replica's batches were invalid, and the log is unchanged.
            self = .reopen
        case .corruptBatch, .missingRecords, .corrupt:
            self = .refetch(.corruptLog(path: context.folder, at: context.offset))
        case .io, .offline, .offsetOutOfRange, .inUse, .unexpectedFile, .closed:
            self = .fail(.storage(error))
        }
    }

    /// Decides after a failed attempt to reopen the log.
    init(opening error: QuorumError, _ context: Context) {
        switch error {
        case .storage(let failure): self.init(failure, context)
        case .corruptLog, .corruptSnapshot, .missingSnapshot:
            self = context.isController ? .refetch(error) : .fail(error)
        case .corruptState, .unreadable,
            .invalidOptions, .otherCluster, .diverged, .stopped, .notLeader, .batchTooLarge,
            .refused, .unknownOutcome, .replacedQuorum:
            self = .fail(error)
        }
    }
}
