import Essentials
import NIOCore
import Records
import Storage
import Synchronization
import TestSupport
import Testing

/// A log of 20 batches of 3 records in several segments, of which nothing is in memory.
private func coldLog(
    in directory: TemporaryDirectory, _ fileSystem: FaultyDisk = FaultyDisk { _ in false }
) throws -> Log {
    let (log, _) = try Log.open(
        at: directory.path, config: smallSegments(), fileSystem: fileSystem,
        afterCleanShutdown: false)
    for _ in 0..<20 { try log.append(3, epoch: 1) }
    try log.flush()
    return log
}

private struct NotCold: Error {}

extension LogRead {
    fileprivate func cold() throws -> ColdRead<Output> {
        guard case .needsDisk(let read) = self else { throw NotCold() }
        return read
    }
}

extension Log {
    /// Performs reads until one has a result, calling `between` before each.
    fileprivate func settled<Answer>(
        _ read: LogRead<Answer>, between: () throws -> Void = {}
    ) throws -> Answer? {
        var read = read
        while true {
            switch read {
            case .found(let response): return response
            case .needsDisk(let cold):
                try between()
                read = try resume(cold.perform())
            }
        }
    }

    fileprivate func settledRead(
        from offset: Offset, below end: Offset = .max, maxBytes: Int = 300
    ) throws -> ByteBuffer {
        try settled(readCached(from: offset, below: end, maxBytes: maxBytes))?.bytes ?? ByteBuffer()
    }
}

@Test(arguments: [1, 2, 3, 4, 5] as [UInt64])
func coldAndCachedReadsReturnTheSameRecords(seed: UInt64) throws {
    let directory = try TemporaryDirectory()
    var generator = SeededGenerator(seed: seed)
    let evictions = Mutex(SeededGenerator(seed: seed &+ 100))
    let mixed = FaultyDisk { _ in
        evictions.withLock { Bool.random(using: &$0) }
    }
    var config = smallSegments(Int.random(in: 300...4_000, using: &generator))
    config.indexIntervalBytes = Int.random(in: 1...700, using: &generator)
    let (writer, _) = try Log.open(
        at: directory.path, config: config, afterCleanShutdown: false)
    for _ in 0..<60 {
        try writer.append(
            Int.random(in: 1...5, using: &generator),
            size: Int.random(in: 20...400, using: &generator),
            timestamp: Int64.random(in: 0...500, using: &generator))
    }
    try writer.flush()
    try writer.close(clean: true)
    func open(_ fileSystem: any FileSystem) throws -> Log {
        try Log.open(
            at: directory.path, config: config, fileSystem: fileSystem, afterCleanShutdown: true
        ).0
    }
    let logs = [try open(.local), try open(FaultyDisk { _ in false }), try open(mixed)]
    let end = logs[0].logEndOffset.rawValue
    for round in 0..<300 {
        let offset = Offset(Int64.random(in: 0...end, using: &generator))
        let below = Offset(Int64.random(in: 0...(end + 1), using: &generator))
        let maxBytes = Int.random(in: 0...3_000, using: &generator)
        let expected = try logs[0].read(from: offset, below: below, maxBytes: maxBytes)
        for log in logs {
            let found = try log.settledRead(from: offset, below: below, maxBytes: maxBytes)
            #expect(found == expected, "seed \(seed), round \(round), \(offset)..<\(below)")
        }
        let time = Int64.random(in: -1...510, using: &generator)
        let times = try logs.map { try $0.settled($0.findCached(timestamp: time, below: below)) }
        #expect(times.allSatisfy { $0 == times[0] }, "seed \(seed), round \(round), time \(time)")
    }
}

@Test func theTimestampAtAnOffsetIsFound() throws {
    let directory = try TemporaryDirectory()
    let (log, _) = try Log.open(
        at: directory.path, config: smallSegments(), afterCleanShutdown: false)
    // Without a timestamp (-1), and with decreasing timestamps.
    let times: [Int64] = (0..<60).map { $0 % 7 == 0 ? -1 : 1_000 - $0 }
    for time in times { try log.append(1, timestamp: time) }
    try log.flush()
    try log.advanceLogStart(to: 10)
    for offset in 0..<60 {
        let found = try log.settled(
            log.findCached(timestamp: .min, from: Offset(Int64(offset)), below: 50))
        let expected = max(offset, 10)
        #expect(found?.offset == (expected < 50 ? Offset(Int64(expected)) : nil))
        #expect(found?.timestamp == (expected < 50 ? times[expected] : nil))
    }
}

@Test func aSequentialReaderGetsEachRecordOnce() throws {
    let directory = try TemporaryDirectory()
    let log = try coldLog(in: directory)
    for maxBytes in [1, 200, 500, 5_000] {
        var offset = log.logStartOffset
        while offset < log.logEndOffset {
            let read = try log.settled(
                log.readCached(from: offset, below: .max, maxBytes: maxBytes))
            let batches = try #require(read)
            let headers = try RecordBatches.headers(of: batches.bytes)
            #expect(headers.first?.baseOffset == offset)
            #expect(headers.last?.nextOffset == batches.end)
            offset = batches.end
        }
        #expect(offset == 60)
    }
}

@Test func cachedRecordsAreReadWithoutBlocking() throws {
    let directory = try TemporaryDirectory()
    let warm = FaultyDisk()
    let log = try coldLog(in: directory, warm)
    // Older segments' files and indexes are loaded once, on another thread.
    _ = try log.settledRead(from: 30)
    let waits = warm.diskReadCount
    let read = try log.readCached(from: 30, below: .max, maxBytes: 300)
    #expect(throws: NotCold.self) { try read.cold() }
    #expect(warm.diskReadCount == waits)
}

@Test func aColdReadRestartsAfterATruncation() throws {
    for truncatesFirst in [true, false] {
        let directory = try TemporaryDirectory()
        let log = try coldLog(in: directory)
        for offset: Offset in [30, 38, 0] {
            let cold = try log.readCached(from: offset, below: 60, maxBytes: 5_000).cold()
            func truncate() throws {
                try log.truncate(to: 36)
                // Other records at the same offsets, but at other positions.
                while log.logEndOffset < 60 { try log.append(2, size: 33, epoch: 2) }
            }
            if truncatesFirst { try truncate() }
            let outcome = cold.perform()
            if !truncatesFirst { try truncate() }
            let read = try log.settled(try log.resume(outcome))
            #expect(try read?.bytes == log.read(from: offset, below: 60, maxBytes: 5_000))
        }
        #expect(try log.isWhole())
    }
}

@Test func aColdReadBeyondTheNewEndIsRejected() throws {
    let directory = try TemporaryDirectory()
    let log = try coldLog(in: directory)
    let outcome = try log.readCached(from: 45, below: 60, maxBytes: 100).cold().perform()
    try log.truncate(to: 30)
    #expect(throws: LogError.offsetOutOfRange(45, valid: 0...30)) { try log.resume(outcome) }
    let other = try log.readCached(from: 12, below: 60, maxBytes: 100).cold()
    try log.truncateFully(andStartAt: 100)
    #expect(throws: LogError.offsetOutOfRange(12, valid: 100...100)) {
        try log.resume(other.perform())
    }
}

@Test func aColdReadOfARemovedSegmentIsRejected() throws {
    let directory = try TemporaryDirectory()
    let log = try coldLog(in: directory)
    let early = try log.readCached(from: 3, below: .max, maxBytes: 100).cold()
    let performed = try log.readCached(from: 4, below: .max, maxBytes: 100).cold().perform()
    let kept = try log.readCached(from: 57, below: .max, maxBytes: 100).cold()
    let byTime = try log.findCached(timestamp: 0, below: .max).cold()
    try log.advanceLogStart(to: 55)
    #expect(throws: LogError.offsetOutOfRange(3, valid: 55...60)) {
        try log.resume(early.perform())
    }
    #expect(throws: LogError.offsetOutOfRange(4, valid: 55...60)) { try log.resume(performed) }
    let batches = try log.settled(try log.resume(kept.perform()))
    #expect(batches?.end == 60)
    #expect(try log.settled(try log.resume(byTime.perform()))?.offset == 55)
}

@Test func aColdReadEndsWithItsLog() throws {
    let directory = try TemporaryDirectory()
    let log = try coldLog(in: directory)
    let read = try log.readCached(from: 0, below: .max, maxBytes: 100).cold()
    let byTime = try log.findCached(timestamp: 0, below: .max).cold()
    try log.close(clean: true)
    #expect(throws: LogError.closed) { try log.resume(read.perform()) }
    #expect(throws: LogError.closed) { try log.resume(byTime.perform()) }
}

@Test func concurrentAppendsDoNotAffectAColdRead() throws {
    let directory = try TemporaryDirectory()
    let log = try coldLog(in: directory)
    let read = try log.readCached(from: 57, below: .max, maxBytes: 5_000).cold()
    for _ in 0..<20 { try log.append(3, epoch: 1) }
    let batches = try log.settled(try log.resume(read.perform()))
    #expect(batches?.end == 60)
    #expect(try log.isWhole())
}

@Test func anIndexRebuiltByAColdReadIsKept() throws {
    let directory = try TemporaryDirectory()
    var log = try coldLog(in: directory)
    try log.close(clean: true)
    let name = "00000000000000000000.index"
    let index = try directory.bytes(name)
    try directory.remove(name)
    (log, _) = try Log.open(
        at: directory.path, config: smallSegments(), fileSystem: FaultyDisk { _ in false },
        afterCleanShutdown: true)
    _ = try log.settledRead(from: 6)
    #expect(try directory.bytes(name) == index)
}

@Test func aFileReportsWhetherAReadWouldBlock() throws {
    let directory = try TemporaryDirectory()
    let path = "\(directory.path)/file"
    let file = try LocalFileSystem().open(path, .create)
    let bytes = (0..<100_000).map { UInt8(truncatingIfNeeded: $0 &* 7) }
    try bytes.withUnsafeBytes { try file.write($0, at: 0) }
    try file.sync()
    var read = [UInt8](repeating: 0, count: 60_000)
    for isDropped in [false, true] {
        if isDropped { file.dropCache() }
        let count = try read.withUnsafeMutableBytes { try file.readCached(into: $0, at: 50_000) }
        // The kernel decides whether the bytes are cached; they must be correct either way.
        if let count {
            #expect(count == 50_000)
            #expect(read[..<count].elementsEqual(bytes[50_000...]))
        }
    }
    let past = try read.withUnsafeMutableBytes { try file.readCached(into: $0, at: 100_000) }
    #expect(past == 0 || past == nil)
}

/// After a start only the size of the active segment is known.
@Test func aPreparedAppendAfterStartupDoesNotBlockOnTheDisk() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultyDisk { _ in false }
    var logs = try LogDirectory.open(directory.path, fileSystem: disk)
    for isClean in [true, false] {
        let log = try logs.openLog("t-0", config: smallSegments(100_000)).0
        for _ in 0..<9 { try log.append(3) }
        if isClean {
            try logs.closeLog(log)
            try logs.close(clean: true)
        } else {
            try log.flush()
            try logs.close(clean: false)
        }
        logs = try LogDirectory.open(directory.path, fileSystem: disk)
        let again = try logs.openLog("t-0", config: smallSegments(100_000)).0
        if isClean { #expect(!again.isAppendable) }
        #expect(try again.settled(again.prepareAppend()) == true)
        #expect(again.isAppendable)
        let waits = disk.diskReadCount
        try again.append(3)
        #expect(disk.diskReadCount == waits)
        #expect(try again.isWhole())
        try again.close(clean: false)
        try logs.close(clean: false)
        logs = try LogDirectory.open(directory.path, fileSystem: disk)
    }
}
