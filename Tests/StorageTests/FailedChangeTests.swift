import Essentials
import Glibc
import NIOCore
import Records
import Storage
import TestSupport
import Testing

/// D8, S8: on a full disk a change fails atomically, and succeeds once there is space.
@Test(arguments: ["write", "create", "note"])
func anAppendThatStartsWithinABatchFailsAtomically(what: String) throws {
    let directory = try TemporaryDirectory()
    let disk = FaultyDisk()
    let logs = try LogDirectory.open(directory.path, fileSystem: disk)
    let batch = try batchesOfALeader()
    let (follower, _) = try logs.openLog("t-0", config: smallSegments())
    try follower.truncateFully(andStartAt: 13)
    follower.assignEpoch(3, startOffset: 13)
    try follower.flush()
    try logs.checkpoint(["t-0": try #require(follower.checkpoint(highWatermark: 13))])
    let names = try LocalFileSystem().contents(of: "\(directory.path)/t-0")
    disk.fail { call in
        switch what {
        case "write": call.operation == "write" && call.path.hasSuffix(".log") ? ENOSPC : nil
        case "create": call.operation == "create" && call.path.hasSuffix(".log") ? ENOSPC : nil
        default: call.operation == "create" && call.path.hasSuffix(".tmp") ? ENOSPC : nil
        }
    }
    for _ in 0..<2 {
        #expect(throws: LogError.self) { try follower.appendAsFollower(batch, leaderEpoch: 4) }
        #expect(follower.logStartOffset == 13)
        #expect(follower.logEndOffset == 13)
        #expect(follower.latestEpoch == 3)
        #expect(try LocalFileSystem().contents(of: "\(directory.path)/t-0") == names)
        #expect(logs.health.failure == nil)
    }
    disk.fail(nil)
    // There is space again, and any checkpoint taken in between does not matter.
    try logs.checkpoint(["t-0": try #require(follower.checkpoint(highWatermark: 13))])
    try follower.appendAsFollower(batch, leaderEpoch: 4)
    #expect(follower.logStartOffset == 13)
    #expect(follower.logEndOffset == 15)
    #expect(try follower.isWhole())
    try follower.flush()
    try logs.checkpoint(["t-0": try #require(follower.checkpoint(highWatermark: 15))])
    try logs.close(clean: false)
    let again = try LogDirectory.open(directory.path)
    let (log, report) = try again.openLog("t-0", config: smallSegments())
    #expect(!report.isCorrupt)
    #expect(log.logStartOffset == 13)
    #expect(log.logEndOffset == 15)
    #expect(try log.isWhole())
}

/// D2, S3: whatever a power failure keeps of unsynced writes, the log is a valid prefix.
@Test(arguments: 0..<60 as Range<UInt64>)
func anAppendThatStartsWithinABatchIsAtomicUnderPowerLoss(seed: UInt64) throws {
    let disk = SimulatedDisk(seed: seed)
    let logs = try LogDirectory.open("/data", fileSystem: disk)
    let batch = try batchesOfALeader()
    let (follower, _) = try logs.openLog("t-0", config: smallSegments())
    try follower.truncateFully(andStartAt: 13)
    try follower.flush()
    try logs.checkpoint(["t-0": try #require(follower.checkpoint(highWatermark: 13))])
    disk.failPower(after: Int(seed % 30))
    var isDurable = false
    do {
        try follower.appendAsFollower(batch)
        // A checkpoint before the flush must not exceed what is durable.
        try logs.checkpoint(["t-0": try #require(follower.checkpoint(highWatermark: 13))])
        try follower.flush()
        isDurable = true
        try logs.checkpoint(["t-0": try #require(follower.checkpoint(highWatermark: 15))])
    } catch is LogError {
        #expect(disk.isDown)
    }
    disk.failPower(after: 0)
    disk.restart()
    let again = try LogDirectory.open("/data", fileSystem: disk)
    let (log, report) = try again.openLog("t-0", config: smallSegments())
    #expect(!report.isCorrupt, "\(report.outcome)")
    if log.logEndOffset == 15 {
        #expect(log.logStartOffset == 13)
        #expect(try log.isWhole())
    } else {
        #expect(!isDurable)
        #expect(log.logStartOffset == log.logEndOffset)
    }
    // The log accepts appends from there.
    try log.truncateFully(andStartAt: 13)
    try log.appendAsFollower(batch)
    #expect(try log.isWhole())
}

/// P18: the log start never falls, and never passes what is committed.
@Test func aLogStartWithinABatchAdvancesOnlyOnceDurable() throws {
    let directory = try TemporaryDirectory()
    let (follower, _) = try Log.open(at: directory.path, afterCleanShutdown: false)
    try follower.truncateFully(andStartAt: 13)
    try follower.appendAsFollower(try batchesOfALeader())
    let error = LogError.offsetOutOfRange(14, valid: 13...13)
    #expect(throws: error) { try follower.prepareLogStartAdvance(14) }
    #expect(throws: error) { try follower.advanceLogStart(to: 14) }
    try follower.flush()
    try follower.advanceLogStart(to: 14)
    #expect(follower.logStartOffset == 14)
}

/// One batch of the records 12 to 14, as a leader has it.
private func batchesOfALeader() throws -> ByteBuffer {
    let directory = try TemporaryDirectory()
    let (leader, _) = try Log.open(at: directory.path, afterCleanShutdown: false)
    for _ in 0..<5 { try leader.append(3, epoch: 4) }
    return try leader.read(from: 13, below: .max, maxBytes: 1 << 20)
}

/// S8: a full disk fails changes as a whole.
@Test func truncationSucceedsWithoutSpaceForTheEpochFile() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultyDisk()
    let (log, _) = try Log.open(
        at: directory.path, fileSystem: disk, afterCleanShutdown: false)
    for epoch: LeaderEpoch in [1, 2, 3] { try log.append(2, epoch: epoch) }
    try log.flush()
    disk.fail { call in
        call.operation == "create" && call.path.contains("leader-epoch") ? ENOSPC : nil
    }
    try log.truncate(to: 4)
    #expect(log.logEndOffset == 4)
    #expect(log.latestEpoch == 2)
    try log.truncateFully(andStartAt: 20)
    #expect(log.logEndOffset == 20)
    #expect(log.latestEpoch == .none)
    try log.append(2, epoch: 4)
    disk.fail(nil)
    // The next flush does it.
    try log.flush()
    let text = String(decoding: try directory.bytes("leader-epoch-checkpoint"), as: UTF8.self)
    #expect(text.hasPrefix("0\n1\n4 20\ncrc32c "))
}

/// S6: a failed sync is final.
@Test(arguments: ["truncate", "truncate fully"])
func anyOtherEpochFileErrorDuringTruncationFailsTheLog(what: String) throws {
    let directory = try TemporaryDirectory()
    let disk = FaultyDisk()
    let (log, _) = try Log.open(
        at: directory.path, fileSystem: disk, afterCleanShutdown: false)
    for epoch: LeaderEpoch in [1, 2, 3] { try log.append(2, epoch: epoch) }
    try log.flush()
    disk.fail { call in
        call.operation == "create" && call.path.contains("leader-epoch") ? EIO : nil
    }
    let error = try #require(throws: LogError.self) {
        if what == "truncate" {
            try log.truncate(to: 4)
        } else {
            try log.truncateFully(andStartAt: 9)
        }
    }
    guard case .offline = error else {
        Issue.record("\(error)")
        return
    }
    disk.fail(nil)
    #expect(throws: error) { try log.append() }
}

/// S3, S8: nothing of an append that hit a full disk reappears in a since rolled segment.
@Test(arguments: 0..<40 as Range<UInt64>)
func aFailedAppendLeavesNoBytesAfterTheDurableRecords(seed: UInt64) throws {
    let disk = SimulatedDisk(seed: seed)
    let logs = try LogDirectory.open("/data", fileSystem: disk)
    let (log, _) = try logs.openLog("t-0", config: smallSegments())
    try log.append(2, epoch: 1)
    try log.flush()
    var fault = DiskFault.full(after: 0)
    fault.appliesTo = { operation, _ in operation == "write" }
    disk.fail(fault)
    #expect(throws: LogError.self) { try log.append(3, epoch: 1) }
    disk.fail(nil)
    try log.roll()
    try log.append(1, epoch: 1)
    try log.flush()
    try logs.checkpoint(["t-0": try #require(log.checkpoint(highWatermark: 3))])
    disk.restart()
    let (again, report) = try LogDirectory.open("/data", fileSystem: disk).openLog("t-0")
    #expect(!report.isCorrupt, "seed \(seed)")
    #expect(again.logEndOffset == 3, "seed \(seed)")
    #expect(try again.verify() == nil, "seed \(seed)")
}

/// S8, D4: an index written for an append that hit a full disk is rolled back with it.
@Test func theIndexOfAFailedAppendIsNotReused() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultyDisk()
    var config = smallSegments(1_000)
    config.indexIntervalBytes = 100
    func open(isClean: Bool) throws -> Log {
        try Log.open(
            at: directory.path, config: config, fileSystem: disk, afterCleanShutdown: isClean
        ).0
    }
    let log = try open(isClean: false)
    func append(_ sizes: [Int]) throws {
        var batches = ByteBuffer()
        for (index, size) in sizes.enumerated() {
            batches.writeImmutableBuffer(
                makeBatch(size: size, from: Int(log.logEndOffset.rawValue) + index))
        }
        let headers = try RecordBatches.validateForAppend(batches, maxBatchBytes: 1 << 20)
        try log.appendAsLeader(batches, headers: headers, leaderEpoch: 1)
    }
    try append([100])
    disk.fail { call in
        let isNext =
            call.path.hasSuffix(".log") && !call.path.hasSuffix("/00000000000000000000.log")
        return call.operation == "write" && isNext ? ENOSPC : nil
    }
    // The third does not fit in the first segment, and the second segment does not fit on the disk.
    #expect(throws: LogError.self) { try append([100, 300, 500]) }
    disk.fail(nil)
    // These appends have as many bytes as the failed one, but other batches.
    try append([300, 100, 500])
    try log.close(clean: true)
    #expect(try open(isClean: true).isWhole(maxBytes: 1))
}

/// D6: truncation removes corruption above its offset; corruption below is reported, and nothing is truncated.
@Test func truncationRequiresValidBatchesBelowItsOffset() throws {
    for (corrupted, isTruncated) in [(16, true), (12, true), (11, false), (3, false)] {
        let disk = SimulatedDisk(seed: 1)
        let logs = try LogDirectory.open("/data", fileSystem: disk)
        var config = smallSegments(100_000)
        // Everything below the truncation offset is scanned.
        config.indexIntervalBytes = 1 << 20
        let (log, _) = try logs.openLog("t-0", config: config)
        var position = 0
        for offset in 0..<20 {
            if offset < corrupted { position += makeBatch(from: offset).readableBytes }
            try log.append(epoch: 1)
        }
        try log.flush()
        // The magic byte.
        disk.flip(4, at: position + 16, of: "/data/t-0/00000000000000000000.log")
        if isTruncated {
            try log.truncate(to: 12)
            #expect(log.logEndOffset == 12)
            #expect(try log.isWhole())
        } else {
            let error = #expect(throws: LogError.self) { try log.truncate(to: 12) }
            #expect(error?.isCorruption == true)
            #expect(log.logEndOffset == 20)
            #expect(logs.health.failure == nil)
        }
    }
}
