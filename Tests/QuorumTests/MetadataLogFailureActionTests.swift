import Essentials
import Raft
import Records
import Storage
import Testing

@testable import Quorum

/// Decisions that can lose metadata: whether a replica continues, and what it discards.
struct MetadataLogDecisionTests {
    private func facts(
        isController: Bool = true, directoryFailure: LogError? = nil
    ) -> MetadataLogFailureAction.Context {
        MetadataLogFailureAction.Context(
            isController: isController, directoryFailure: directoryFailure, folder: "f", offset: 7)
    }

    private static let noSpace: Int32 = 28
    private static let inputOutput: Int32 = 5

    // MARK: Storage errors

    @Test func aFullDiskIsRetried() {
        let error = LogError.io(FileError("write", "f", code: Self.noSpace))
        #expect(MetadataLogFailureAction(error, facts()) == .reopen)
    }

    @Test func aFailedSyncIsFatalForAController() {
        for code in [Self.noSpace, Self.inputOutput] {
            let error = LogError.io(FileError("sync", "f", code: code))
            #expect(MetadataLogFailureAction(error, facts()) == .fail(.storage(error)))
        }
    }

    @Test func aControllerRefetchesACorruptLog() {
        for error in [LogError.corrupt(at: 3), .missingRecords(from: 3, to: 5)] {
            #expect(
                MetadataLogFailureAction(error, facts()) == .refetch(.corruptLog(path: "f", at: 7)))
        }
    }

    @Test func invalidFetchedBatchesAreNotCorruption() {
        let error = LogError.notContiguous(expected: 3, found: 4)
        #expect(MetadataLogFailureAction(error, facts()) == .reopen)
    }

    @Test func anObserverFetchesItsCopyAgain() {
        let facts = facts(isController: false)
        for error in [
            LogError.corrupt(at: 3), .io(FileError("sync", "f", code: Self.inputOutput)), .closed,
        ] {
            #expect(MetadataLogFailureAction(error, facts) == .reopen)
        }
    }

    @Test func aDirectoryThatFailedOnceIsNeverReliedOn() {
        let failure = LogError.offline("a sync failed")
        for isController in [true, false] {
            let facts = facts(isController: isController, directoryFailure: failure)
            let error = LogError.io(FileError("write", "f", code: Self.noSpace))
            #expect(MetadataLogFailureAction(error, facts) == .fail(.storage(failure)))
        }
    }

    @Test func aLogThatCannotBeOpenedIsTriedAgainOnlyIfNothingIsLost() {
        let full = QuorumError.storage(.io(FileError("write", "f", code: Self.noSpace)))
        #expect(MetadataLogFailureAction(opening: full, facts()) == .reopen)
        let missing = QuorumError.missingSnapshot(folder: "f", logStart: 5)
        #expect(MetadataLogFailureAction(opening: missing, facts()) == .refetch(missing))
    }

    // MARK: Truncation requested by a leader

    @Test func committedRecordsAreNotTruncated() {
        for isController in [true, false] {
            let committed = CommittedRecords(end: 10, isController: isController)
            #expect(committed.rejectionReason(toTruncationAt: 9) != nil)
            #expect(committed.rejectionReason(toTruncationAt: 10) == nil)
        }
    }

    @Test func onlyAnObserverTakesASnapshotThatEndsBelowWhatIsCommitted() {
        let older = SnapshotID(endOffset: 9, epoch: 1)
        let newer = SnapshotID(endOffset: 10, epoch: 1)
        let controller = CommittedRecords(end: 10, isController: true)
        #expect(controller.rejectionReason(toReplacementBy: older) != nil)
        #expect(controller.rejectionReason(toReplacementBy: newer) == nil)
        let observer = CommittedRecords(end: 10, isController: false)
        #expect(observer.rejectionReason(toReplacementBy: older) == nil)
    }

    // MARK: Log coverage at startup

    /// A log from `start` to 20, of epoch 3 below 15 and of epoch 4 from there on.
    private func coverage(_ newest: SnapshotID?, start: Offset) -> LogCoverage {
        LogCoverage(newest: newest, logStart: start, logEnd: 20) { $0 < 15 ? 3 : 4 }
    }

    @Test func aLogThatContinuesItsSnapshotIsKept() {
        #expect(coverage(nil, start: 0) == .complete)
        #expect(coverage(SnapshotID(endOffset: 10, epoch: 3), start: 0) == .complete)
        #expect(coverage(SnapshotID(endOffset: 10, epoch: 3), start: 10) == .complete)
        #expect(coverage(SnapshotID(endOffset: 20, epoch: 4), start: 10) == .complete)
    }

    @Test func aLogIsReplacedOnlyByASnapshotOfAnotherHistoryOrBeyondItsEnd() {
        for id in [
            SnapshotID(endOffset: 21, epoch: 4), SnapshotID(endOffset: 10, epoch: 5),
            SnapshotID(endOffset: 20, epoch: 5),
        ] {
            #expect(coverage(id, start: 0) == .replaceLog(by: id))
        }
        // The replacement was interrupted after the new start offset was checkpointed.
        let id = SnapshotID(endOffset: 10, epoch: 5)
        #expect(coverage(id, start: 10) == .replaceLog(by: id))
    }

    @Test func nothingIsDroppedWhereRecordsAreMissing() {
        #expect(coverage(nil, start: 10) == .incomplete)
        #expect(coverage(SnapshotID(endOffset: 9, epoch: 3), start: 10) == .incomplete)
    }
}
