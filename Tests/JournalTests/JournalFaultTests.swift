import Essentials
import Glibc
import Storage
import TestSupport
import Testing

@testable import Journal

@Suite struct JournalFaultTests {
    /// Returns a disk after a power loss, on which "a", "b" and "c" are only in the journal, in a frame each.
    private func crashedDisk() throws -> SimulatedDisk {
        let disk = SimulatedDisk(seed: 1)
        let opened = try JournaledDirectory(on: disk)
        let log = try opened.create()
        let syncedBytes = log.byteCount
        try opened.commit("a", "b", "c", to: log)
        opened.losePower(disk)
        try disk.truncate(segmentPath(), to: syncedBytes)
        return disk
    }

    private func corruptFrame(_ index: Int, on disk: SimulatedDisk) throws {
        let header = try disk.journalHeader()
        let position = header.start + index * JournalHeader.blockBytes
        disk.flip(
            0, at: header.fileOffset(of: position) + JournalFrame.headerBytes, of: journalPath)
    }

    /// S18.
    @Test func theReplayRestoresWhatTheSegmentLost() throws {
        let disk = try crashedDisk()
        #expect(Journal.needsReplay(in: "/data", fileSystem: disk))
        let opened = try JournaledDirectory(on: disk)
        #expect(!Journal.needsReplay(in: "/data", fileSystem: disk))
        #expect(try opened.open().values() == ["first", "a", "b", "c"])
    }

    @Test(arguments: [16 << 10, 1 << 20])
    func theJournalIsReplayedBeforeItsSizeChanges(capacity: Int) throws {
        let disk = try crashedDisk()
        let opened = try JournaledDirectory(on: disk, capacity: capacity)
        #expect(try opened.open().values() == ["first", "a", "b", "c"])
        #expect(try disk.journalHeader().capacity == capacity)
    }

    /// S20.
    @Test(arguments: 0..<3)
    func aCorruptFrameIsReportedUnlessItMayBeTorn(index: Int) throws {
        let disk = try crashedDisk()
        try corruptFrame(index, on: disk)
        let opened = try JournaledDirectory(on: disk)
        #expect((opened.replay.corruption == nil) == (index == 2))
        let (log, _) = try opened.directory.openLog("t-0", config: .uncached)
        #expect(try log.values() == Array(["first", "a", "b"].prefix(index + 1)))
    }

    @Test func oneCopyOfTheHeaderIsEnough() throws {
        for slot in JournalHeader.slots {
            let disk = try crashedDisk()
            disk.flip(0, at: slot + 5, of: journalPath)
            #expect(try JournaledDirectory(on: disk).open().values().count == 4)
        }
    }

    @Test func aJournalWithoutAValidHeaderIsReportedAndReplaced() throws {
        let disk = try crashedDisk()
        for slot in JournalHeader.slots { disk.flip(0, at: slot + 5, of: journalPath) }
        let opened = try JournaledDirectory(on: disk)
        #expect(opened.replay.corruption != nil && opened.journal != nil)
    }

    /// S18: the recovery point may be beyond what the segment has, so a lost journal must not pass for a short log.
    @Test func aDeletedJournalLeavesLogsCorruptBelowTheirRecoveryPoint() throws {
        let disk = SimulatedDisk(seed: 1)
        let opened = try JournaledDirectory(on: disk)
        let log = try opened.create()
        let syncedBytes = log.byteCount
        try opened.commit("a", to: log)
        try opened.directory.checkpoint(["t-0": try #require(log.checkpoint(highWatermark: 2))])
        opened.losePower(disk)
        try disk.truncate(segmentPath(), to: syncedBytes)
        try disk.remove(journalPath)
        let again = try JournaledDirectory(on: disk)
        #expect(try again.directory.openLog("t-0", config: .uncached).1.isCorrupt)
    }

    /// S19: a release without a journal has appended other records since the crash.
    @Test(arguments: [(1, 5), (1, 1_000), (0, 1_000)])
    func aSegmentWithOtherBatchesIsLeftAlone(kept: Int, size: Int) throws {
        let disk = try crashedDisk()
        let directory = try LogDirectory.open("/data", fileSystem: disk)
        let (log, _) = try directory.openLog("t-0", config: .uncached)
        let other = String(repeating: "x", count: size)
        try log.truncate(to: Offset(Int64(kept)))
        try log.append(other)
        try log.flush()
        try directory.close(clean: false)
        let opened = try JournaledDirectory(on: disk)
        #expect(opened.replay.mismatchedSegments == [segmentPath()])
        #expect(try opened.open().values() == ["first"].prefix(kept) + [other])
    }

    @Test func aMissingFolderIsReported() throws {
        let disk = try crashedDisk()
        try disk.rename("/data/t-0", to: "/elsewhere")
        #expect(try JournaledDirectory(on: disk).replay.mismatchedSegments == [segmentPath()])
    }

    /// S15.
    @Test func theReplayOverwritesWhatItCannotRead() throws {
        let disk = try crashedDisk()
        disk.fail(DiskFault(code: EIO) { $0 == "read" && $1 == segmentPath() })
        let opened = try JournaledDirectory(on: disk)
        disk.fail(nil)
        #expect(try opened.open().values() == ["first", "a", "b", "c"])
    }

    /// S20.
    @Test(arguments: powerLossSeeds)
    func aRecycledJournalReplaysOnlyItsLastLap(seed: UInt64) throws {
        let disk = SimulatedDisk(seed: seed)
        let opened = try JournaledDirectory(on: disk)
        let log = try opened.create()
        for index in 0..<50 { try opened.commit("old \(index)", to: log) }
        try log.truncate(to: 1)
        try opened.commit("a", "b", to: log)
        opened.losePower(disk)
        #expect(try JournaledDirectory(on: disk).open().values() == ["first", "a", "b"])
    }

    /// S19.
    @Test(arguments: powerLossSeeds)
    func aLogThatWasMovedAwayAndBackKeepsItsLaterRecords(seed: UInt64) throws {
        let disk = SimulatedDisk(seed: seed)
        let first = try JournaledDirectory(on: disk)
        let second = try JournaledDirectory(on: disk, at: "/other")
        func move(_ log: Log, from: JournaledDirectory, to: JournaledDirectory) throws -> Log {
            let folder = try #require(PartitionFolder("t-0"))
            let copy = try LogCopy(of: folder, from: from.directory, to: to.directory)
            _ = try copy.finish(log, highWatermark: 1)
            return try to.open()
        }
        var log = try first.create()
        try first.commit("a", "b", to: log)
        log = try move(log, from: first, to: second)
        try log.truncate(to: 2)
        try second.commit("c", "d", to: log)
        log = try move(log, from: second, to: first)
        try first.commit("e", to: log)
        disk.cutPower()
        second.kill()
        first.losePower(disk)
        let opened = try JournaledDirectory(on: disk)
        #expect(opened.replay.mismatchedSegments == [])
        #expect(try opened.open().values() == ["first", "a", "c", "d", "e"])
    }

    /// S21: the failed sync leaves the records in the page cache only, where the next process finds them.
    @Test(arguments: powerLossSeeds)
    func aFailedWriteBackKeepsTheJournal(seed: UInt64) throws {
        let disk = SimulatedDisk(seed: seed)
        let opened = try JournaledDirectory(on: disk)
        try opened.commit("a", "b", to: try opened.create())
        disk.fail(DiskFault(code: EIO) { $0 == "sync" && $1.hasSuffix(".log") })
        #expect(throws: LogError.self) { try opened.directory.releaseJournal("t-0") }
        opened.kill()
        #expect(Journal.needsReplay(in: "/data", fileSystem: disk))
        disk.restartProcess()
        try JournaledDirectory(on: disk).losePower(disk)
        #expect(try JournaledDirectory(on: disk).open().values() == ["first", "a", "b"])
    }

    /// S6.
    @Test func aFailedSyncOfTheJournalFailsTheDirectory() throws {
        let disk = SimulatedDisk(seed: 1)
        let opened = try JournaledDirectory(on: disk)
        let log = try opened.create()
        disk.fail(DiskFault(code: EIO) { $0 == "sync" && $1 == journalPath })
        #expect(throws: LogError.self) { try opened.commit("a", to: log) }
        #expect(opened.directory.health.failure != nil && log.durableOffset == 1)
    }

    @Test(arguments: powerLossSeeds)
    func withoutSpaceForTheJournalSegmentsAreSyncedAndLogsCanBeDeleted(seed: UInt64) throws {
        let disk = SimulatedDisk(seed: seed)
        let opened = try JournaledDirectory(on: disk)
        let (kept, deleted) = (try opened.create(), try opened.create("t-1"))
        try opened.commit("a", to: deleted)
        disk.fail(DiskFault(code: ENOSPC, count: .max) { $1.hasPrefix(journalPath) })
        try opened.commit("a", to: kept)
        _ = try opened.directory.deleteLog(deleted)
        try opened.commit("b", to: kept)
        #expect(opened.directory.health.failure == nil)
        opened.losePower(disk)
        let again = try JournaledDirectory(on: disk)
        #expect(again.journal == nil)
        #expect(try again.open().values() == ["first", "a", "b"])
    }

    @Test func flushesThatArriveTogetherShareOneSync() throws {
        let (temporary, disk) = (TemporaryDirectory(), FaultyDisk())
        let opened = try JournaledDirectory(on: disk, at: temporary.path, capacity: 1 << 20)
        let logs = try (0..<20).map { try opened.create("t-\($0)") }
        for log in logs { try log.append("a") }
        let earlier = disk.calls.count
        for flush in opened.submit(logs) { try flush.wait() }
        #expect(disk.calls[earlier...].filter { $0.hasPrefix("sync") } == ["sync .journal"])
        opened.stop()
        #expect(!Journal.needsReplay(in: temporary.path))
    }

    /// S21.
    @Test func flushesSyncTheirSegmentsWhileTheJournalIsFull() throws {
        let (temporary, disk) = (TemporaryDirectory(), FaultyDisk())
        let opened = try JournaledDirectory(on: disk, at: temporary.path)
        let (stuck, log) = (try opened.create(), try opened.create("t-1"))
        try opened.commit("a", to: stuck)
        disk.hold { $0.isSegmentSync && $0.path.contains("/t-0/") }
        let earlier = disk.calls.count
        for index in 0..<40 { try opened.commit("\(index)", to: log) }
        let frames = disk.calls[earlier...].count { $0 == "sync .journal" }
        #expect(frames == JournaledDirectory.capacity / JournalHeader.blockBytes - 1)
        #expect(log.durableOffset == 41 && disk.timeoutCount == 0)
        disk.release()
        opened.stop()
    }
}
