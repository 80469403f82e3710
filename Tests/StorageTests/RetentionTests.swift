import Essentials
import Records
import Storage
import TestSupport
import Testing

/// Applies retention as a broker does, and returns the number of removed segments.
@discardableResult
private func retain(
    _ log: Log, _ policy: RetentionPolicy, now: Int64, below limit: Offset? = nil
) throws -> Int {
    var snapshot = log.retentionSnapshot(below: limit ?? log.durableOffset)
    guard let start = try snapshot.logStartOffset(by: policy, now: now),
        let start = try log.revalidateLogStart(start, by: snapshot),
        let ticket = try log.prepareLogStartAdvance(start)
    else { return 0 }
    try ticket.perform()
    let retired = log.completeLogStartAdvance(ticket)
    try retired?.rename()
    try retired?.remove()
    return retired?.count ?? 0
}

private func byAge(_ milliseconds: Int64) -> RetentionPolicy {
    RetentionPolicy(maxAge: .milliseconds(milliseconds), retentionBytes: nil)
}

private func bySize(_ bytes: Int64) -> RetentionPolicy {
    RetentionPolicy(maxAge: nil, retentionBytes: bytes)
}

/// A log in `t-0` with ten segments of one batch each, one for every second.
private func tenSegments(in directory: LogDirectory) throws -> Log {
    let log = try directory.openLog("t-0", config: smallSegments(150)).0
    for second: Int64 in 0..<10 { try log.append(size: 50, timestamp: second * 1_000) }
    try log.flush()
    return log
}

private func segments(_ directory: TemporaryDirectory) throws -> [Int] {
    try LocalFileSystem().contents(of: "\(directory.path)/t-0").filter { $0.hasSuffix(".log") }
        .compactMap { Int($0.dropLast(4)) }
}

@Suite("Retention")
struct RetentionTests {
    private let temporary: TemporaryDirectory
    private let directory: LogDirectory
    private let log: Log

    init() throws {
        temporary = try TemporaryDirectory()
        directory = try LogDirectory.open(temporary.path)
        log = try tenSegments(in: directory)
    }

    @Test("Segments whose newest record is too old are removed")
    func age() throws {
        #expect(try segments(temporary) == Array(0..<10))
        #expect(try retain(log, byAge(5_000), now: 8_500) == 4)
        #expect(log.logStartOffset == 4 && log.logEndOffset == 10)
        #expect(try segments(temporary) == Array(4..<10))
        #expect(try log.isWhole())
        #expect(throws: LogError.offsetOutOfRange(3, valid: 4...10)) {
            try log.read(from: 3, below: 10, maxBytes: 100)
        }
        #expect(directory.checkpoint(of: "t-0").logStartOffset == 4)
    }

    @Test("A younger record keeps everything after it, however old that is")
    func aNewerRecordRetainsLaterSegments() throws {
        let log = try directory.openLog("u-0", config: smallSegments(150)).0
        for time: Int64 in [1_000, 9_000, 1_000, 1_000] {
            try log.append(size: 50, timestamp: time)
        }
        try log.flush()
        #expect(try retain(log, byAge(5_000), now: 10_000) == 1)
        #expect(log.logStartOffset == 1)
        #expect(try retain(log, byAge(5_000), now: 15_000) == 3)
        #expect(log.logStartOffset == 4 && log.logEndOffset == 4)
    }

    @Test("Records without a timestamp are as old as their segment's file")
    func withoutTimestamps() throws {
        let log = try directory.openLog("u-0", config: smallSegments(150)).0
        for time: Int64 in [-1, -1, 2_000, -1] { try log.append(size: 50, timestamp: time) }
        try log.flush()
        let now = SystemClock.unixMilliseconds
        let day: Int64 = 86_400_000
        // The expired segment behind them does not take them along.
        #expect(try retain(log, byAge(day), now: now) == 0)
        #expect(try retain(log, byAge(day), now: now + 2 * day) == 4)
        #expect(log.logStartOffset == 4 && log.logEndOffset == 4)
    }

    @Test("A segment that compaction has emptied does not hold back expired ones")
    func emptiedSegment() throws {
        let log = try directory.openLog("u-0", config: smallSegments(150)).0
        try log.appendAsFollower(RecordBatches.placeholder(0..<5, epoch: 0).0)
        try log.roll()
        for time: Int64 in [1_000, 9_000] { try log.append(size: 50, timestamp: time) }
        try log.flush()
        #expect(try retain(log, byAge(5_000), now: 10_000) == 2)
        #expect(log.logStartOffset == 6)
    }

    @Test("A segment that begins without a timestamp is rolled by the wall clock")
    func rollWithoutTimestamps() throws {
        var config = smallSegments(10_000)
        config.segmentAge = .seconds(5)
        for (folder, time, count) in [("u-0", Int64(-1), 2), ("v-0", 1_000, 1)] {
            let log = try directory.openLog(folder, config: config).0
            try log.append(timestamp: time)
            for now: Int64 in [100_000, 105_000] { try log.rollByWallClock(now: now) }
            #expect(log.segmentCount == 1)
            try log.rollByWallClock(now: 105_001)
            #expect(log.segmentCount == count)
        }
    }

    @Test("An idle log empties, and continues at its end offset")
    func idleLog() throws {
        #expect(try retain(log, byAge(5_000), now: 1_000_000) == 10)
        #expect(log.logStartOffset == 10 && log.logEndOffset == 10)
        #expect(try segments(temporary) == [10])
        try log.append(timestamp: 1_000_000)
        try log.flush()
        #expect(try retain(log, byAge(5_000), now: 1_000_000) == 0)
        #expect(try log.isWhole() && log.logStartOffset == 10)
        try directory.closeLog(log)
        let (reopened, report) = try directory.openLog("t-0", config: smallSegments(150))
        #expect(!report.isCorrupt)
        #expect(reopened.logStartOffset == 10 && reopened.logEndOffset == 11)
        #expect(reopened.latestEpoch == 0)
    }

    @Test("The active segment is kept if it has grown since the snapshot")
    func grown() throws {
        var snapshot = log.retentionSnapshot(below: 10)
        let start = try #require(try snapshot.logStartOffset(by: byAge(1), now: 1_000_000))
        #expect(start == 10)
        try log.append(size: 5, timestamp: 1_000_000)
        #expect(try log.revalidateLogStart(start, by: snapshot) == 10)
        try log.append(size: 5, timestamp: 1_000_000)
        #expect(try log.revalidateLogStart(start, by: snapshot) == 10)
        let wide = try directory.openLog("u-0", config: smallSegments(1_000)).0
        try wide.append(timestamp: 1)
        try wide.flush()
        snapshot = wide.retentionSnapshot(below: 1)
        let end = try #require(try snapshot.logStartOffset(by: byAge(1), now: 1_000_000))
        try wide.append(timestamp: 1_000_000)
        #expect(try wide.revalidateLogStart(end, by: snapshot) == 0)
    }

    @Test("At least retention.bytes are kept")
    func size() throws {
        let one = log.byteCount / 10
        #expect(try retain(log, bySize(Int64(one * 3)), now: 0) == 7)
        #expect(log.logStartOffset == 7 && log.byteCount == one * 3)
        #expect(try retain(log, bySize(Int64(one * 2 + 1)), now: 0) == 0)
        #expect(try retain(log, bySize(0), now: 0) == 3)
        #expect(log.logStartOffset == 10)
    }

    @Test("Either the age or the size limit removes segments; without limits, nothing does")
    func both() throws {
        let one = Int64(log.byteCount / 10)
        let policy = RetentionPolicy(maxAge: .milliseconds(5_000), retentionBytes: one * 8)
        #expect(try retain(log, policy, now: 8_500) == 4)
        #expect(try retain(log, RetentionPolicy(maxAge: nil, retentionBytes: nil), now: .max) == 0)
        #expect(RetentionPolicy(maxAge: nil, retentionBytes: nil).removesNothing)
    }

    @Test("What is not committed stays")
    func limit() throws {
        #expect(try retain(log, byAge(1), now: 1_000_000, below: 3) == 3)
        #expect(log.logStartOffset == 3)
        #expect(throws: LogError.self) { try log.prepareLogStartAdvance(11) }
    }

    @Test("After a restart times are read from indexes, and from the log where those are missing")
    func reopened() throws {
        try directory.closeLog(log)
        for name in ["2.index", "3.timeindex"] {
            let path = "t-0/" + String(repeating: "0", count: 19) + name
            #expect(throws: Never.self) { try temporary.remove(path) }
        }
        let log = try directory.openLog("t-0", config: smallSegments(150)).0
        #expect(try retain(log, byAge(5_000), now: 10_500) == 6)
        #expect(log.logStartOffset == 6)
    }

    @Test("Files are renamed first, and the next start removes what a crash leaves")
    func leftovers() throws {
        let ticket = try #require(try log.prepareLogStartAdvance(4))
        try ticket.perform()
        #expect(log.logStartOffset == 0)
        let retired = try #require(log.completeLogStartAdvance(ticket))
        #expect(retired.count == 4 && retired.byteCount > 0)
        #expect(try segments(temporary) == Array(0..<10))
        try retired.rename()
        #expect(try segments(temporary) == Array(4..<10))
        let names = try LocalFileSystem().contents(of: "\(temporary.path)/t-0")
        #expect(names.filter { $0.hasSuffix(".log.deleted") }.count == 4)
        let copy = try temporary.copy()
        let (log, report) = try LogDirectory.open(copy.path).openLog("t-0")
        #expect(log.logStartOffset == 4 && !report.isCorrupt)
        #expect(report.removedFiles.filter { $0.hasSuffix(".deleted") }.count == 4)
        #expect(try segments(copy) == Array(4..<10))
    }

    @Test("A truncation wins over a new start that was decided before it")
    func truncated() throws {
        let ticket = try #require(try log.prepareLogStartAdvance(8))
        try ticket.perform()
        try log.truncate(to: 5)
        for _ in 0..<10 { try log.append(size: 50, epoch: 1) }
        #expect(log.completeLogStartAdvance(ticket) == nil)
        #expect(log.logStartOffset == 0)
        try ticket.perform()
        try log.flush()
        let copy = try temporary.copy()
        let log = try LogDirectory.open(copy.path).openLog("t-0").0
        #expect(log.logStartOffset == 0 && log.logEndOffset == 15)
    }

    @Test("Pending renames do not affect a fully truncated log")
    func fullyTruncated() throws {
        let ticket = try #require(try log.prepareLogStartAdvance(4))
        try ticket.perform()
        let retired = try #require(log.completeLogStartAdvance(ticket))
        try log.truncateFully(andStartAt: 2)
        for _ in 0..<3 { try log.append(size: 50) }
        try retired.rename()
        try retired.remove()
        #expect(try segments(temporary) == [2, 3, 4])
        #expect(try log.isWhole() && log.logStartOffset == 2)
    }
}

@Suite("When a log rolls a segment")
struct RollingTests {
    private let temporary: TemporaryDirectory
    private let directory: LogDirectory

    init() throws {
        temporary = try TemporaryDirectory()
        directory = try LogDirectory.open(temporary.path)
    }

    @Test("When a batch is more than segment.ms newer than the segment's first")
    func age() throws {
        var config = LogConfig()
        config.segmentAge = .seconds(10)
        var log = try directory.openLog("t-0", config: config).0
        for time: Int64 in [1_000, 500, 11_000, 11_001, 2_000] { try log.append(timestamp: time) }
        #expect(try segments(temporary) == [0, 3])
        // Also within one append, and after a restart.
        try directory.closeLog(log)
        log = try directory.openLog("t-0", config: config).0
        try log.append(timestamp: 21_002)
        #expect(try segments(temporary) == [0, 3, 5])
        let follower = try directory.openLog("u-0", config: config).0
        var offset: Offset = 0
        while offset < 6 {
            let batches = try log.read(from: offset, below: 6, maxBytes: 1 << 20)
            offset = try follower.appendAsFollower(batches).upperBound
        }
        let names = try LocalFileSystem().contents(of: "\(temporary.path)/u-0")
        #expect(
            names.filter { $0.hasSuffix(".log") }.compactMap { Int($0.dropLast(4)) } == [0, 3, 5])
    }

    @Test("When an index is full")
    func index() throws {
        var config = smallSegments(1 << 20)
        config.maxIndexBytes = 32
        let log = try directory.openLog("t-0", config: config).0
        for _ in 0..<30 { try log.append(size: 150) }
        #expect(try segments(temporary).count > 2)
        #expect(try log.isWhole())
    }

    @Test("Its settings change while it is open")
    func live() throws {
        let log = try directory.openLog("t-0").0
        for second: Int64 in 1...5 { try log.append(size: 100, timestamp: second * 1_000) }
        #expect(try segments(temporary) == [0])
        log.config.segmentBytes = 200
        for second: Int64 in 6...8 { try log.append(size: 100, timestamp: second * 1_000) }
        #expect(try segments(temporary) == [0, 5, 6, 7])
        log.config.segmentBytes = 1 << 30
        log.config.segmentAge = .milliseconds(1_500)
        for second: Int64 in 9...11 { try log.append(size: 100, timestamp: second * 1_000) }
        #expect(try segments(temporary) == [0, 5, 6, 7, 9])
        try log.roll()
        try log.roll()
        #expect(try segments(temporary) == [0, 5, 6, 7, 9, 11])
    }
}

/// D10: after a power loss at any step of retention, nothing reappears below an effective log start offset, and nothing
/// above it is missing.
@Test(arguments: 0..<10 as Range<UInt64>) func powerMayFailAtEachStepOfRetention(seed: UInt64)
    throws
{
    for calls in 0..<60 {
        let disk = SimulatedDisk(seed: seed &* 1_000 &+ UInt64(calls))
        var directory = try LogDirectory.open("/data", fileSystem: disk)
        var log = try tenSegments(in: directory)
        let checkpoint = try #require(log.checkpoint(highWatermark: 10))
        try directory.checkpoint(["t-0": checkpoint])
        let keptToEnd = seed % 5 == 0
        disk.failPower(after: calls)
        do {
            try retain(log, byAge(5_000), now: keptToEnd ? 100_000 : 8_500)
            #expect(log.logStartOffset == (keptToEnd ? 10 : 4))
        } catch {
            #expect(disk.isDown, "seed \(seed), call \(calls): \(error)")
        }
        let start = log.logStartOffset
        let isOver = !disk.isDown
        disk.restart()
        directory = try LogDirectory.open("/data", fileSystem: disk)
        let report: RecoveryReport
        (log, report) = try directory.openLog("t-0", config: smallSegments(150))
        #expect(!report.isCorrupt, "seed \(seed), call \(calls): \(report)")
        #expect(log.logStartOffset >= start, "seed \(seed), call \(calls)")
        #expect(
            [0, keptToEnd ? 10 : 4].contains(log.logStartOffset), "seed \(seed), call \(calls)")
        #expect(try log.logEndOffset == 10 && log.isWhole(), "seed \(seed), call \(calls)")
        let names = try disk.contents(of: "/data/t-0")
        #expect(!names.contains { $0.hasSuffix(".deleted") }, "seed \(seed), call \(calls)")
        if isOver { break }
    }
}
