package import Essentials
package import Storage

/// An error of the metadata quorum.
package enum QuorumError: Error, Hashable, Sendable {
    /// This node does not lead that epoch.
    case notLeader(NodeID?, epoch: LeaderEpoch)
    case stopped
    /// The records of one change exceed the batch size limit.
    case batchTooLarge(bytes: Int, limit: Int)
    /// The `quorum-state` file is unusable.
    case corruptState(path: String, reason: String)
    /// Durable records are no longer readable.
    case corruptLog(path: String, at: Offset)
    /// A snapshot is incomplete or corrupt.
    case corruptSnapshot(path: String, reason: String)
    /// The log's prefix was removed, and the snapshot that covers it is missing.
    ///
    /// A start of 0 means that both the log and the bootstrap snapshot are missing.
    case missingSnapshot(folder: String, logStart: Offset)
    /// A file is not a valid metadata segment or snapshot.
    case unreadable(path: String, reason: String)
    case invalidOptions(String)
    case storage(LogError)
    /// The voters belong to a different cluster than this node.
    case otherCluster(String)
    /// Committed records of this node contradict the leader's.
    case diverged(String)
    /// The controllers' log is not the one that this broker has followed, or lacks committed records.
    case replacedQuorum(String)
    /// A voter change or leadership transfer was rejected.
    case refused(ErrorCode, String)
    /// The request timed out, or the leadership ended, before its outcome was known.
    case unknownOutcome(String)
}

extension QuorumError: CustomStringConvertible {
    /// The recovery advice for a controller that lost records that it may have acknowledged.
    private static let recoveryAdvice =
        "a controller refetches its metadata from the leader of the others, if "
        + "controller.quorum.bootstrap.servers lists them; if there are no others, restore a backup "
        + "(see Deploy/disaster-recovery.md)"

    package var description: String {
        switch self {
        case .notLeader(let leader, let epoch):
            "not the leader of epoch \(epoch); "
                + (leader.map { "the leader is \($0)" } ?? "the leader is unknown")
        case .stopped: "the quorum node has stopped"
        case .batchTooLarge(let bytes, let limit):
            "a change of \(bytes) bytes exceeds the batch size limit of \(limit) bytes; "
                + "split it into smaller changes"
        case .corruptState(let path, let reason):
            "\(path) is corrupt (\(reason)), so this node's earlier votes are unknown; restore the "
                + "file, or replace this controller's disk and reformat it"
        case .corruptLog(let path, let offset):
            "the metadata log in \(path) is corrupt at offset \(offset); " + Self.recoveryAdvice
        case .corruptSnapshot(let path, let reason):
            "\(path) is corrupt (\(reason)); " + Self.recoveryAdvice
        case .missingSnapshot(let folder, let start) where start == 0:
            "the metadata log in \(folder) is missing, but this controller took part in elections; "
                + Self.recoveryAdvice
        case .missingSnapshot(let folder, let start):
            "the metadata log in \(folder) starts at offset \(start), and no snapshot covers the "
                + "earlier records; " + Self.recoveryAdvice
        case .unreadable(let path, let reason):
            "\(path) can't be read as metadata: \(reason)"
        case .invalidOptions(let reason): reason
        case .otherCluster(let reason): reason
        case .storage(let error): "\(error)"
        case .diverged(let reason):
            "\(reason). The other controllers were reformatted or restored from an old backup. Nothing "
                + "was changed on this one. To keep its metadata, stop the others, empty their "
                + "directories, format them again as before, and start all. To discard its metadata, do "
                + "that with this one instead"
        case .replacedQuorum(let finding):
            "the controllers lack metadata that was committed: \(finding). They were reformatted or "
                + "restored from an old backup, or they belong to another cluster with the same id. "
                + "Nothing was changed on this broker. Restart the controllers on their original "
                + "disks. If those are permanently lost, run `millrace storage accept-quorum` with "
                + "this broker's configuration, and start it again"
        case .refused(_, let reason): reason
        case .unknownOutcome(let reason): reason
        }
    }
}

extension QuorumError {
    /// The error code reported to callers.
    package var code: ErrorCode {
        switch self {
        case .notLeader, .stopped: .notController
        case .batchTooLarge: .recordListTooLarge
        case .refused(let code, _): code
        case .unknownOutcome: .requestTimedOut
        case .otherCluster: .inconsistentClusterID
        case .invalidOptions: .invalidConfig
        case .corruptState, .corruptLog, .corruptSnapshot, .missingSnapshot, .unreadable, .storage,
            .diverged, .replacedQuorum:
            .kafkaStorageError
        }
    }
}

extension QuorumError {
    /// Whether the metadata log or a snapshot is corrupt or missing, and must be refetched.
    var requiresRefetch: Bool {
        switch self {
        case .corruptLog, .corruptSnapshot, .missingSnapshot: true
        case .notLeader, .stopped, .batchTooLarge, .corruptState, .unreadable, .invalidOptions,
            .storage, .otherCluster, .diverged, .replacedQuorum, .refused, .unknownOutcome:
            false
        }
    }
}

extension LogError {
    var isCorruption: Bool {
        switch self {
        case .corrupt, .corruptBatch, .missingRecords: true
        case .io, .offline, .offsetOutOfRange, .refused, .producer, .notContiguous, .epochDecreased,
            .epochTooNew, .inUse, .unexpectedFile, .closed:
            false
        }
    }
}
