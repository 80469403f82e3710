package import Essentials
package import Records

/// An error from a log operation.
package enum LogError: Error, Hashable, Sendable {
    /// A system call failed; the log is unchanged.
    case io(FileError)
    /// An earlier failure left the log, or its directory, unusable until it is reopened.
    case offline(String)
    /// `valid` runs from the log start offset to the log end offset.
    case offsetOutOfRange(Offset, valid: ClosedRange<Offset>)
    /// The batch at byte `position` of a segment is invalid.
    case corruptBatch(segment: String, position: Int, RecordError)
    /// The log ends early or has a gap.
    case missingRecords(from: Offset, to: Offset)
    /// The log is corrupt, and rejects appends until it is truncated.
    case corrupt(at: Offset)
    /// The batches to append are invalid.
    case refused(RecordError)
    /// The batches to append conflict with producer state.
    case producer(ProducerError)
    /// The batches to append do not start at the log end offset.
    case notContiguous(expected: Offset, found: Offset)
    /// A batch to append has an older epoch than the log's last.
    case epochDecreased(from: LeaderEpoch, to: LeaderEpoch)
    /// A batch to append has a newer epoch than its sender's.
    case epochTooNew(LeaderEpoch, limit: LeaderEpoch)
    /// The directory is locked, by this process or another.
    case inUse(directory: String)
    /// A file's name or contents are unexpected.
    case unexpectedFile(String, reason: String)
    case closed
}

extension LogError {
    /// Whether the log's data is corrupt or missing.
    package var isCorruption: Bool {
        switch self {
        case .corruptBatch, .missingRecords: true
        default: false
        }
    }

    /// Whether the log is unreadable for now: a read failed, and nothing is known to be corrupt (S15).
    package var isUnreadable: Bool {
        if case .io(let cause) = self { cause.isUnreadable } else { false }
    }

    /// The error code that a client receives.
    package var code: ErrorCode {
        switch self {
        case .offsetOutOfRange: .offsetOutOfRange
        case .refused(let error): error.code
        case .producer(let error): error.code
        case .epochDecreased, .epochTooNew: .fencedLeaderEpoch
        case .notContiguous: .invalidRecord
        case .io, .offline, .corruptBatch, .missingRecords, .corrupt, .inUse, .unexpectedFile,
            .closed:
            .kafkaStorageError
        }
    }
}

extension LogError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .io(let error):
            error.isOutOfSpace ? "\(error); free some space and writes will resume" : "\(error)"
        case .offline(let reason):
            "the log is offline after a failure (\(reason)); check the disk"
        case .offsetOutOfRange(let offset, let valid):
            "offset \(offset) is out of range: the log has \(valid.lowerBound) to "
                + "\(valid.upperBound)"
        case .corruptBatch(let segment, let position, let error):
            "\(segment) is corrupt at byte \(position): \(error)"
        case .missingRecords(let from, let to):
            "the records from offset \(from) up to \(to) are missing"
        case .corrupt(let offset):
            "the log is corrupt at offset \(offset); it must be fetched again from a replica"
        case .refused(let error):
            "\(error)"
        case .producer(let error):
            "\(error)"
        case .notContiguous(let expected, let found):
            "batches start at offset \(found), but the log ends at \(expected)"
        case .epochDecreased(let old, let new):
            "a batch of leader epoch \(new) can't follow a batch of epoch \(old)"
        case .epochTooNew(let epoch, let limit):
            "a batch of leader epoch \(epoch) came from the leader of epoch \(limit)"
        case .inUse(let directory):
            "\(directory) is in use by another process; give each node its own directory"
        case .unexpectedFile(let path, let reason):
            "unexpected file \(path): \(reason)"
        case .closed:
            "the log is closed"
        }
    }
}
