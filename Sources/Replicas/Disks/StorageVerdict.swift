import Essentials
import Storage

/// What an error of storage means for a replica, for its log directory, and for the broker.
///
/// Only this type decides that. `ReplicaDisk.judge` carries out what concerns the directory, and
/// `Replica.storageFailed` what concerns the replica.
enum StorageVerdict: Equatable, CaseIterable {
    /// Nothing is wrong with the log: it was asked for something that it can't do, or after it was closed.
    case refused
    /// The process or the machine is short of something, such as memory or file handles: the same call may
    /// succeed soon.
    case tryAgain
    /// The directory's disk is full: nothing is written there until there is room again.
    case noRoom
    /// A read of this log has failed, and nothing is known to be corrupt: it stays in service, and the read is
    /// retried (S15).
    case unreadable
    /// Records of this log are bad or missing: it leaves service, is looked through, and what is bad is
    /// fetched again from another replica.
    case replicaDamaged
    /// This log can't be used until a person has looked at it; nothing is known to be wrong beside it.
    case replicaOffline
    /// Nothing in the log directory can be relied on until it has been reopened (S16).
    case directoryOffline
    /// The broker can't do its work, whatever it leaves out.
    case brokerStops

    /// What was being done when the error came.
    enum Work: CaseIterable {
        /// Reading, appending, cutting or compacting an open log.
        case use
        /// Making what was appended durable.
        case flush
        /// Opening a log, or making a new one.
        case open
        /// Writing down what must be known of logs after a restart.
        case note
        /// Deleting a log.
        case delete
        /// Opening a log directory as the broker starts.
        case openDirectory
    }

    /// - Parameter directoryHasFailed: whether the log directory is known to be of no use any more.
    init(_ error: LogError, during work: Work, directoryHasFailed: Bool = false) {
        if directoryHasFailed {
            self = .directoryOffline
            return
        }
        switch error {
        case .offsetOutOfRange, .refused, .producer, .notContiguous, .epochFell, .epochTooNew:
            self = .refused
        case .closed:
            // A closed flusher never makes the log durable.
            self = work == .flush ? .replicaOffline : .refused
        case .offline:
            // A flush that fails takes the whole directory out of use; this one came to a log that was out of use
            // already.
            self =
                switch work {
                case .flush: .refused
                case .openDirectory: .directoryOffline
                case .use, .open, .note, .delete: .replicaOffline
                }
        case .corruptBatch, .missingRecords, .damaged:
            self =
                switch work {
                case .use, .flush, .note, .delete: .replicaDamaged
                case .open: .replicaOffline
                case .openDirectory: .brokerStops
                }
        case .unexpectedFile, .inUse:
            self = work == .openDirectory ? .brokerStops : .replicaOffline
        case .io(let cause):
            self = error.isUnreadable && work == .use ? .unreadable : Self(cause, during: work)
        }
    }

    private init(_ cause: FileError, during work: Work) {
        if cause.isFailedSync {
            // What was written before may be lost, and no later sync would report it.
            self = .directoryOffline
        } else if cause.isOutOfSpace {
            self = work == .openDirectory ? .brokerStops : .noRoom
        } else if !cause.isOfOneDisk {
            self = work == .openDirectory ? .brokerStops : .tryAgain
        } else {
            switch work {
            case .use, .flush:
                // A missing file concerns one log; a failed write concerns the whole disk.
                self = cause.isFailedWrite ? .directoryOffline : .replicaDamaged
            case .open:
                // The log may be there again when somebody has mended or mounted what it is on.
                self = .tryAgain
            case .note, .openDirectory:
                self = .directoryOffline
            case .delete:
                // The next start deletes what is left.
                self = .refused
            }
        }
    }
}
