import Essentials
import Glibc
import TestSupport
import Testing

@testable import Storage

/// S16: what a log keeps when the same process opens it again after a failed sync.
@Suite struct AbandonedLogTests {
    /// Leaves ten durable records, and ten more whose sync has failed; some of those never reach the disk.
    private func abandon(on disk: SimulatedDisk, keepsUnsynced: Bool) throws -> AbandonedLog {
        let directory = try LogDirectory.open("/d", fileSystem: disk)
        let log = try directory.openLog("t-0", config: smallSegments(1_500)).0
        for _ in 0..<10 { try log.append(size: 100, epoch: 1) }
        try log.flush()
        for _ in 0..<10 { try log.append(size: 100, epoch: 2) }
        disk.fail(DiskFault(code: EIO) { $0 == "sync" && $1.hasSuffix(".log") })
        #expect(throws: LogError.self) { try log.flush() }
        try directory.close(clean: false)
        return log.abandon(keepsUnsynced: keepsUnsynced)
    }

    private func open(on disk: SimulatedDisk, _ abandoned: AbandonedLog?) throws -> (
        Log, RecoveryReport
    ) {
        try LogDirectory.open("/d", fileSystem: disk).openLog(
            "t-0", config: smallSegments(1_500), options: RecoveryOptions(abandoned: abandoned))
    }

    @Test(arguments: [false, true])
    func retainedRecordsSurviveAPowerLoss(keepsUnsynced: Bool) throws {
        for seed: UInt64 in 0..<12 {
            let disk = SimulatedDisk(seed: seed)
            let abandoned = try abandon(on: disk, keepsUnsynced: keepsUnsynced)
            let end: Offset = keepsUnsynced ? 20 : 10
            #expect(abandoned.durableEnd == 10 && abandoned.requiredEnd == end)
            let (log, report) = try open(on: disk, abandoned)
            #expect(!report.isCorrupt && log.logEndOffset == end, "seed \(seed)")
            #expect(log.latestEpoch == (keepsUnsynced ? 2 : 1))
            try log.append(epoch: 3)
            try log.flush()
            disk.restart()
            let again = try open(on: disk, nil).0
            #expect(try again.logEndOffset == end + 1 && again.isWhole(), "seed \(seed)")
        }
    }

    /// S15.
    @Test func aTransientReadErrorLosesNoUnsyncedRecords() throws {
        let disk = SimulatedDisk(seed: 1)
        let options = RecoveryOptions(abandoned: try abandon(on: disk, keepsUnsynced: true))
        let directory = try LogDirectory.open("/d", fileSystem: disk)
        disk.fail(DiskFault(code: EIO) { $0 == "read" && $1.hasSuffix(".log") })
        let log = try directory.openLog("t-0", config: smallSegments(1_500), options: options).0
        #expect(log.logEndOffset == 20)
    }

    /// S15: records that are durable again are not rewritten a second time, which could fail.
    @Test func readErrorsAfterTheRewriteLoseNoUnsyncedRecords() throws {
        let disk = SimulatedDisk(seed: 1)
        let abandoned = try abandon(on: disk, keepsUnsynced: true)
        let directory = try LogDirectory.open("/d", fileSystem: disk)
        // The rewrite reads each of the two segments with unsynced records once.
        disk.fail(
            DiskFault(code: EIO, after: 2, count: 2) {
                $0 == "read" && $1.hasSuffix(".log")
            })
        let (log, report) = try directory.openLog(
            "t-0", config: smallSegments(1_500), options: RecoveryOptions(abandoned: abandoned))
        #expect(report.isCorrupt || log.logEndOffset == 20)
    }

    @Test func corruptionInDurableRecordsIsReportedAndNotTruncated() throws {
        let disk = SimulatedDisk(seed: 1)
        let abandoned = try abandon(on: disk, keepsUnsynced: false)
        disk.flip(0, at: 100, of: "/d/t-0/\(SegmentName(0).log)")
        #expect(try open(on: disk, abandoned).1.isCorrupt)
    }

    @Test func aFenceWaitsForWritersAndEndsWritesThroughOpenFiles() throws {
        let disk = SimulatedDisk(seed: 1)
        let fenced = FencedFileSystem(disk)
        let file = try fenced.open("/a", .create)
        try file.write(array: [1], at: 0)
        #expect(fenced.beginWriting())
        #expect(!fenced.fence())
        fenced.endWriting()
        #expect(fenced.fence() && !fenced.beginWriting())
        #expect(throws: FileError.self) { try file.write(array: [2], at: 0) }
        #expect(throws: FileError.self) { try file.truncate(to: 0) }
        #expect(throws: FileError.self) { try fenced.open("/a", .create) }
        #expect(throws: FileError.self) { try fenced.rename("/a", to: "/b") }
        #expect(throws: FileError.self) { try fenced.remove("/a") }
        #expect(try fenced.readFile("/a") == [1])
    }
}
