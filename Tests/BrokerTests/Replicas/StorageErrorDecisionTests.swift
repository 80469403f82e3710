import Essentials
import Glibc
import Records
import Storage
import Testing

@testable import Replicas

/// The classification of each storage error during each operation.
@Suite struct StorageErrorDecisionTests {
    private static func call(_ operation: String, _ code: Int32) -> LogError {
        .io(FileError(operation, "/logs/t-0/00000000000000000000.log", code: code))
    }

    private static let errors: [(name: String, error: LogError)] = [
        ("a sector can't be read", call("read", EIO)),
        ("a file is gone", call("open", ENOENT)),
        ("a file can't be opened", call("open", EIO)),
        ("a write failed", call("write", EIO)),
        ("the disk is read-only", call("open", EROFS)),
        ("the disk is full", call("write", ENOSPC)),
        ("the quota is used up", call("write", EDQUOT)),
        ("a sync failed", call("sync", EIO)),
        ("a sync found the disk full", call("sync", ENOSPC)),
        ("too many files are open", call("open", EMFILE)),
        ("no memory", call("read", ENOMEM)),
        ("offline", .offline("why")),
        ("out of range", .offsetOutOfRange(9, valid: 0...1)),
        ("a bad batch", .corruptBatch(segment: "s", position: 0, .noBatches)),
        ("missing records", .missingRecords(from: 1, to: 2)),
        ("marked corrupt", .corrupt(at: 1)),
        ("refused", .refused(.noBatches)),
        ("not contiguous", .notContiguous(expected: 1, found: 2)),
        ("the epoch fell", .epochDecreased(from: 2, to: 1)),
        ("the epoch is too new", .epochTooNew(2, limit: 1)),
        ("in use", .inUse(directory: "/logs")),
        ("an unexpected file", .unexpectedFile("f", reason: "why")),
        ("closed", .closed),
    ]

    @Test("D5, D6, D7: every error has one decision per operation")
    func table() {
        let headers: [StorageErrorDecision.Operation: String] = [
            .checkpoint: "ckpt", .openDirectory: "start",
        ]
        let columns = StorageErrorDecision.Operation.allCases.map { headers[$0] ?? "\($0)" }
        var lines = [Self.line("", columns)]
        for (name, error) in Self.errors {
            let decisions = StorageErrorDecision.Operation.allCases.map {
                StorageErrorDecision(error, during: $0).short
            }
            lines.append(Self.line(name, decisions))
        }
        #expect(lines.joined(separator: "\n") == Self.expected)
    }

    @Test("Any error in a failed directory means that the directory is offline")
    func failedDirectory() {
        for (name, error) in Self.errors {
            for operation in StorageErrorDecision.Operation.allCases {
                let decision = StorageErrorDecision(
                    error, during: operation, directoryHasFailed: true)
                #expect(decision == .directoryOffline, "\(name) during \(operation)")
            }
        }
    }

    private static func line(_ name: String, _ cells: [String]) -> String {
        var line = name.padded(to: 27)
        for cell in cells { line += cell.padded(to: 10) }
        while line.last == " " { line.removeLast() }
        return line
    }

    private static let expected = """
                                   use       flush     open      ckpt      delete    start
        a sector can't be read     retry     corrupt   again     directory -         directory
        a file is gone             corrupt   corrupt   again     directory -         directory
        a file can't be opened     retry     corrupt   again     directory -         directory
        a write failed             directory directory again     directory -         directory
        the disk is read-only      directory directory again     directory -         directory
        the disk is full           full      full      full      full      full      broker
        the quota is used up       full      full      full      full      full      broker
        a sync failed              directory directory directory directory directory directory
        a sync found the disk full directory directory directory directory directory directory
        too many files are open    again     again     again     again     again     broker
        no memory                  again     again     again     again     again     broker
        offline                    replica   -         replica   replica   replica   directory
        out of range               -         -         -         -         -         -
        a bad batch                corrupt   corrupt   replica   corrupt   corrupt   broker
        missing records            corrupt   corrupt   replica   corrupt   corrupt   broker
        marked corrupt             corrupt   corrupt   replica   corrupt   corrupt   broker
        refused                    -         -         -         -         -         -
        not contiguous             -         -         -         -         -         -
        the epoch fell             -         -         -         -         -         -
        the epoch is too new       -         -         -         -         -         -
        in use                     replica   replica   replica   replica   replica   broker
        an unexpected file         replica   replica   replica   replica   replica   broker
        closed                     -         replica   -         -         -         -
        """
}

extension StorageErrorDecision {
    /// The table cell for this decision.
    fileprivate var short: String {
        switch self {
        case .rejected: "-"
        case .retry: "again"
        case .diskFull: "full"
        case .unreadable: "retry"
        case .replicaCorrupt: "corrupt"
        case .replicaOffline: "replica"
        case .directoryOffline: "directory"
        case .brokerStops: "broker"
        }
    }
}

extension String {
    fileprivate func padded(to width: Int) -> String {
        self + String(repeating: " ", count: max(0, width - count))
    }
}
