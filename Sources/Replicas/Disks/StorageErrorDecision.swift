import Essentials
import Storage

/// The single classification of what a storage error means for a replica, its log directory and the broker.
///
/// `ReplicaDisk.handleError` applies it to the directory, and `Replica.storageFailed` to the replica.
enum StorageErrorDecision: Equatable, CaseIterable {
    /// The log is intact; the operation was invalid, or the log was already closed.
    case rejected
    /// A resource such as memory or file descriptors is exhausted; a retry may succeed.
    case retry
    /// The disk is full, and accepts no writes until space is freed.
    case diskFull
    /// A read failed without evidence of corruption; the log stays in service, and the read is retried (S15).
    case unreadable
    /// Records are corrupt or missing; the log leaves service, is verified, and is refetched from another replica.
    case replicaCorrupt
    /// This log is unusable until an operator intervenes; other logs are not affected.
    case replicaOffline
    /// The whole log directory is offline until it is reopened (S16).
    case directoryOffline
    /// The error is fatal for the broker.
    case brokerStops

    /// The operation that failed.
    enum Operation: CaseIterable {
        /// Reading, appending to, truncating or compacting an open log.
        case use
        case flush
        /// Opening or creating a log.
        case open
        /// Writing a checkpoint or a marker.
        case checkpoint
        case delete
        /// Opening a log directory at startup.
        case openDirectory
    }

    init(_ error: LogError, during operation: Operation, directoryHasFailed: Bool = false) {
        if directoryHasFailed {
            self = .directoryOffline
            return
        }
        switch error {
        case .offsetOutOfRange, .refused, .producer, .notContiguous, .epochDecreased, .epochTooNew:
            self = .rejected
        case .closed:
            // A closed flusher never makes the log durable.
            self = operation == .flush ? .replicaOffline : .rejected
        case .offline:
            // A failed flush takes the whole directory offline, but this log was already offline.
            self =
                switch operation {
                case .flush: .rejected
                case .openDirectory: .directoryOffline
                case .use, .open, .checkpoint, .delete: .replicaOffline
                }
        case .corruptBatch, .missingRecords, .corrupt:
            self =
                switch operation {
                case .use, .flush, .checkpoint, .delete: .replicaCorrupt
                case .open: .replicaOffline
                case .openDirectory: .brokerStops
                }
        case .unexpectedFile, .inUse:
            self = operation == .openDirectory ? .brokerStops : .replicaOffline
        case .io(let cause):
            self =
                error.isUnreadable && operation == .use
                ? .unreadable : Self(cause, during: operation)
        }
    }

    private init(_ cause: FileError, during operation: Operation) {
        if cause.isFailedSync {
            // S6: a failed sync takes the directory offline. Earlier writes may be lost, and no later sync would report
            // it.
            self = .directoryOffline
        } else if cause.isOutOfSpace {
            self = operation == .openDirectory ? .brokerStops : .diskFull
        } else if !cause.isDiskFault {
            self = operation == .openDirectory ? .brokerStops : .retry
        } else {
            switch operation {
            case .use, .flush:
                // A missing file concerns one log; a failed write concerns the whole disk.
                self = cause.isFailedWrite ? .directoryOffline : .replicaCorrupt
            case .open:
                // The log may become available once the disk is repaired or mounted.
                self = .retry
            case .checkpoint, .openDirectory:
                self = .directoryOffline
            case .delete:
                // The next start deletes what is left.
                self = .rejected
            }
        }
    }
}
