import Essentials
import Glibc
import Records
import TestSupport
import Testing

@testable import Storage

/// S15: a failed read is never written down as corruption, and recovery concludes nothing from it.
@Suite struct UnreadableLogTests {
    private let disk = SimulatedDisk(seed: 5)
    private let strict = RecoveryOptions(failsIfUnreadable: true)
    private let epochFile = "/d/t-0/leader-epoch-checkpoint"
    private let marker = "/d/t-0/damaged"

    /// Sixteen durable records in four epochs, followed by zeros as release 0.9.0 wrote them.
    private func fill(segmentBytes: Int = 400) throws -> (LogDirectory, Log) {
        let directory = try LogDirectory.open("/d", fileSystem: disk)
        let log = try directory.openLog("t-0", config: smallSegments(segmentBytes)).0
        for epoch: LeaderEpoch in [1, 1, 2, 2, 3, 3, 4, 4] { try log.append(2, epoch: epoch) }
        try log.active.open().truncate(to: log.active.size + log.active.size / 4)
        try log.flush()
        return (directory, log)
    }

    private func checkpoint(_ log: Log) throws -> LogCheckpoint {
        try #require(log.checkpoint(highWatermark: 16))
    }

    private func restart() throws -> LogDirectory {
        disk.restart()
        return try LogDirectory.open("/d", fileSystem: disk)
    }

    private func failReads(of suffix: String = "", after: Int = 0, count: Int = .max) {
        disk.fail(
            DiskFault(code: EIO, after: after, count: count) { operation, path in
                operation == "read" && path.hasSuffix(suffix)
            })
    }

    @Test(arguments: [false, true], [false, true])
    func twoFailedReadsAnywhereInRecoveryLeaveNoTrace(isClean: Bool, isStrict: Bool) throws {
        for failing in 0..<16 {
            let test = Self()
            let (first, log) = try test.fill()
            try first.checkpoint(["t-0": checkpoint(log)])
            if isClean {
                try first.closeLog(log)
                try first.close(clean: true)
                try test.disk.remove("/d/.closed-logs")
            }
            if failing % 2 == 0 { try test.disk.remove(epochFile) }
            _ = try test.disk.syncFileSystem("/d")
            let directory = try test.restart()
            test.failReads(after: failing / 2, count: 2)
            let options = RecoveryOptions(failsIfUnreadable: isStrict)
            let opened = try? directory.openLog("t-0", config: smallSegments(400), options: options)
            test.disk.fail(nil)
            if let (found, report) = opened {
                #expect(!report.isCorrupt && found.epochs == log.epochs, "read \(failing)")
            }
            #expect(try test.disk.size(of: marker) == nil, "read \(failing)")
            let (again, report) = try test.restart().openLog("t-0", config: smallSegments(400))
            #expect(!report.isCorrupt && again.logEndOffset == 16, "read \(failing)")
            #expect(try again.epochs == log.epochs && again.isWhole(), "read \(failing)")
        }
    }

    @Test func anOldSegmentThatStaysUnreadableGivesNoIncompleteEpochFile() throws {
        let (first, log) = try fill()
        try first.checkpoint(["t-0": checkpoint(log)])
        try disk.remove(epochFile)
        try disk.syncDirectory("/d/t-0")
        let directory = try restart()
        failReads(of: log.segments[0].name.log)
        #expect(throws: LogError.self) { try directory.openLog("t-0", options: strict) }
        let (partial, report) = try directory.openLog("t-0")
        #expect(report.readError != nil && partial.logEndOffset == 0)
        // A clean shutdown does not make the next start trust the log.
        try directory.closeLog(partial)
        try directory.close(clean: true)
        #expect(try disk.size(of: marker) == nil && disk.size(of: epochFile) == nil)
        disk.fail(nil)
        let (again, last) = try restart().openLog("t-0", options: strict)
        #expect(last.outcome == .recovered(truncatedBytes: 0))
        #expect(again.epochs == log.epochs && again.logEndOffset == 16)
    }

    @Test func anUnreadableIdentityIsAnErrorAndNotAnUnknownLog() throws {
        let topic = TopicID.random()
        let log = try LogDirectory.open("/d", fileSystem: disk)
            .createLog(PartitionFolder(topic: "t", partition: 0), topicID: topic)
        try log.append()
        try log.flush()
        let directory = try restart()
        failReads(of: "partition.metadata", count: 1)
        #expect(throws: LogError.self) { try directory.identity(of: "t-0") }
        #expect(try directory.identity(of: "t-0")?.topicID == topic)
    }

    /// Release 0.9.0 leaves an empty marker.
    @Test(arguments: [false, true])
    func preallocatedZerosAreNoCorruptionAfterTheMarker(isEmptyMarker: Bool) throws {
        let (_, log) = try fill(segmentBytes: 10_000)
        try log.markCorrupt(at: 0)
        if isEmptyMarker { try disk.open(marker, .create).sync() }
        let (again, report) = try restart().openLog("t-0")
        #expect(!report.isCorrupt && again.logEndOffset == 16)
        #expect(try disk.size(of: marker) == nil)
    }

    @Test func zeroedRecordsAreCorruptionAfterTheMarker() throws {
        let (_, log) = try fill(segmentBytes: 10_000)
        let end = log.active.size
        try log.append(2, epoch: 4)
        let file = try log.active.open()
        try file.write(array: [UInt8](repeating: 0, count: log.active.size - end), at: end)
        try log.flush()
        try log.markCorrupt(at: 16)
        let (again, report) = try restart().openLog("t-0")
        #expect(report.isCorrupt && again.logEndOffset == 16)
    }

    @Test(arguments: [[], [EpochCache.Entry(epoch: 4, startOffset: 12)]])
    func anEpochFileThatDoesNotCoverTheLogIsIgnored(entries: [EpochCache.Entry]) throws {
        let (first, log) = try fill()
        try first.checkpoint(["t-0": checkpoint(log)])
        try disk.replaceFile(EpochCache.fileName, in: "/d/t-0", with: EpochCache(entries).encoded)
        let (again, report) = try restart().openLog("t-0")
        #expect(!report.isCorrupt && again.epochs == log.epochs)
    }

    @Test func aFirstBatchWithoutAnEpochIsCorrupt() throws {
        let (first, log) = try fill(segmentBytes: 10_000)
        try first.checkpoint(["t-0": checkpoint(log)])
        try log.active.open().write(array: [0xff, 0xff, 0xff, 0xff], at: 12)
        try disk.remove(epochFile)
        _ = try disk.syncFileSystem("/d")
        let (again, report) = try restart().openLog("t-0")
        #expect(report.isCorrupt && again.logEndOffset == 0)
    }

    /// Byte 70 is in the first batch's records, and byte 16 is its version.
    @Test(arguments: [70, 16])
    func corruptionBelowTheLogStartNeverTruncatesLiveRecords(position: Int) throws {
        let (_, log) = try fill(segmentBytes: 10_000)
        // The recovery point is still 0.
        try log.advanceLogStart(to: 8)
        let size = try disk.size(of: log.active.path)
        disk.flip(3, at: position, of: log.active.path)
        let (again, report) = try restart().openLog("t-0")
        #expect(try disk.size(of: log.active.path) == size)
        #expect(report.isCorrupt == (position == 16))
        guard !report.isCorrupt else { return }
        #expect(try again.logStartOffset == 8 && again.logEndOffset == 16 && again.isWhole())
    }
}
