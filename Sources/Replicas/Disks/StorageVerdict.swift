import Essentials
import Storage

/// The single classification of what a storage error means for a replica, its log directory and the broker.
///
/// `ReplicaDisk.handleError` applies it to the directory, and `Replica.storageFailed` to the replica.
enum StorageVerdict: Equatable, CaseIterable {
    /// The log is intact; the operation was invalid, or the log was already closed.
    case refused
    /// A resource such as memory or file descriptors is exhausted; a retry may succeed.
    case tryAgain
    /// The disk is full, and accepts no writes until space is freed.
    case noRoom
    /// A read failed without evidence of corruption; the log stays in service, and the read is retried (S15).
    case unreadable
    /// Records are corrupt or missing; the log leaves service, is verified, and is refetched from another replica.
    case replicaDamaged
    /// This log is unusable until an operator intervenes; other logs are not affected.
    case replicaOffline
    /// The whole log directory is offline until it is reopened (S16).
    case directoryOffline
    /// The error is fatal for the broker.
    case brokerStops

    /// The operation that failed.
    enum Work: CaseIterable {
        /// Reading, appending to, truncating or compacting an open log.
        case use
        case flush
        /// Opening or creating a log.
        case open
        /// Writing a checkpoint or a marker.
        case note
        case delete
        /// Opening a log directory at startup.
        case openDirectory
    }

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
            // A failed flush takes the whole directory offline, but this log was already offline.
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
            // S6: a failed sync takes the directory offline. Earlier writes may be lost, and no later sync would report
            // it.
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
                // The log may become available once the disk is repaired or mounted.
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
