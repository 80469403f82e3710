import Essentials
import Storage
import TestSupport
import Testing

/// The epoch file is written only when recovery needs it, because a broker failure gives thousands of logs a new epoch.
@Suite struct EpochFileTests {
    private let directory: TemporaryDirectory
    private let disk = FaultyDisk()
    private let logs: LogDirectory
    private let log: Log

    /// A log with three records of epoch 1, all of them durable.
    init() throws {
        directory = try TemporaryDirectory()
        logs = try LogDirectory.open(directory.path, fileSystem: disk)
        log = try logs.openLog("t-0").0
        try log.append(3, epoch: 1)
        try log.flush()
    }

    /// The syncs that a flush performs now.
    private func flush() throws -> [String] {
        let before = disk.calls.count
        let ticket = log.prepareFlush()
        try ticket.perform()
        #expect(log.completeFlush(ticket) == log.logEndOffset)
        return disk.calls[before...].filter { $0.hasPrefix("sync") }
    }

    /// What another process finds after this one was killed.
    private func recovered() throws -> Log {
        let copy = try directory.copy()
        return try LogDirectory.open(copy.path).openLog("t-0").0
    }

    @Test func aNewEpochCostsNoMoreThanAnyOtherAppend() throws {
        log.assignEpoch(4, startOffset: 3)
        try log.append(2, epoch: 4)
        #expect(try flush() == ["sync 00000000000000000000.log"])
        let checkpoint = try #require(log.checkpoint(highWatermark: 5))
        #expect(checkpoint.recoveryPoint == 3)
        #expect(checkpoint.highWatermark == 5)
        try logs.checkpoint(["t-0": checkpoint])
        let again = try recovered()
        #expect(again.latestEpoch == 4 && again.logEndOffset == 5)
        #expect(again.endOffset(for: 1) == (1, 3))
        #expect(again.endOffset(for: 3) == (1, 3))
    }

    @Test func theRecoveryPointPassesANewEpochOnceTheEpochFileIsRequested() throws {
        #expect(!log.requestEpochFile())
        try log.append(2, epoch: 4)
        _ = try flush()
        #expect(log.requestEpochFile())
        #expect(try flush().contains("sync leader-epoch-checkpoint.tmp"))
        #expect(log.checkpoint(highWatermark: 3)?.recoveryPoint == 5)
        try log.append(1, epoch: 7)
        #expect(try flush() == ["sync 00000000000000000000.log"])
    }

    @Test func theNewestEpochIsFoundBeforeAnEmptySegment() throws {
        try log.append(1, epoch: 4)
        _ = try flush()
        try log.roll()
        let extent = logs.extent(of: "t-0")
        #expect(extent.lastEpoch == 4 && extent.logEndOffset == 4)
    }

    @Test func theFileIsWrittenWithTheNextSegmentAndWhenTheLogIsClosed() throws {
        try log.append(2, epoch: 4)
        try log.roll()
        try log.append(1, epoch: 4)
        #expect(try flush().contains("sync leader-epoch-checkpoint.tmp"))
        #expect(log.checkpoint(highWatermark: 6)?.recoveryPoint == 6)
        try log.append(1, epoch: 7)
        #expect(try !flush().contains("sync leader-epoch-checkpoint.tmp"))
        try logs.closeLog(log)
        let text = String(
            decoding: try directory.bytes("t-0/leader-epoch-checkpoint"), as: UTF8.self)
        #expect(text.hasPrefix("0\n3\n1 0\n4 3\n7 6\n"))
    }

    /// An unopened log reports its newest epoch too, which decides whether it may be deleted.
    @Test func theNewestEpochOfALogThatIsNotOpenIsKnown() throws {
        try log.append(1, epoch: 4)
        _ = try flush()
        #expect(logs.extent(of: "t-0").lastEpoch == 4)
    }

    @Test func emptyEpochsAreDroppedWithoutDiskIO() throws {
        log.assignEpoch(2, startOffset: 3)
        let before = disk.calls.count
        log.forgetEmptyEpochs()
        #expect(log.latestEpoch == 1)
        log.forgetEmptyEpochs()
        #expect(log.latestEpoch == 1 && log.endOffset(for: 9) == (1, 3))
        #expect(disk.calls.count == before)
        // The leader's records may then have an epoch in between.
        try log.append(1, epoch: 2)
        #expect(log.latestEpoch == 2)
    }
}
