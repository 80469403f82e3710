internal import Essentials
internal import Storage

/// What becomes of a replica of the metadata log after its disk has failed it.
enum MetadataLogVerdict: Hashable {
    /// It leaves the quorum, and comes back with what is on disk as soon as that can be opened.
    case comeBack
    /// A controller's files are corrupt: it waits for a leader, and replaces them with that leader's.
    case refetch(QuorumError)
    /// It stays away until somebody has looked at the disk.
    case giveUp(QuorumError)

    /// What is known when the verdict is given.
    struct Facts {
        /// Whether others count on what this replica holds; an observer's log is a copy.
        var isController: Bool
        /// An earlier failure after which nothing in the directory can be relied on.
        var directoryFailure: LogError?
        /// The folder of the metadata log.
        var folder: String
        /// How far the log was read when it failed.
        var offset: Offset
    }

    /// After the log could not be read or written.
    init(_ error: LogError, _ facts: Facts) {
        // What a failed sync has lost can't be known: nothing more is promised with this disk.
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
            // A full disk refuses what is written, and the log is as it was. But what a failed sync has
            // lost of it would be believed to be there.
            self = error.isFailedSync ? .giveUp(.storage(.io(error))) : .comeBack
        case .refused, .producer, .notContiguous, .epochFell, .epochTooNew:
            // The batches of another replica were no good, and the log is as it was.
            self = .comeBack
        case .corruptBatch, .missingRecords, .damaged:
            self = .refetch(.damagedLog(path: facts.folder, at: facts.offset))
        case .io, .offline, .offsetOutOfRange, .inUse, .unexpectedFile, .closed:
            self = .giveUp(.storage(error))
        }
    }

    /// After the log could not be opened again.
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
