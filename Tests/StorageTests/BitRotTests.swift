import Essentials
import NIOCore
import Records
import TestSupport
import Testing

@testable import Storage

/// When a bit flips.
enum BitFlipTime: CaseIterable {
    /// While the log is in use.
    case running
    case afterCleanStop
    case afterCrash
}

/// D6, S4: after any bit flip, readers see only what was written, the corruption is reported accurately, and a repair
/// restores the log.
///
/// Covers every byte without a checksum, and some of every other field.
@Test(arguments: 0..<8, BitFlipTime.allCases) func anyBitFlipIsDetected(
    bit: Int, moment: BitFlipTime
) throws {
    var log = try CorruptibleLog()
    for batch in log.batches.indices {
        let size = log.batches[batch].header.totalSize
        let others = stride(from: 21 + (batch + bit) % 9, to: size, by: 9)
        for byte in Array(0..<21) + Array(others) {
            try log.check(batch, byte: byte, bit: bit, moment)
        }
    }
}

private struct CorruptibleLog {
    struct Batch {
        var header: RecordBatchHeader
        var bytes: ByteBuffer
        var path: String
        /// In its file.
        var position: Int
    }

    private let disk = SimulatedDisk(seed: 1)
    private var directory: LogDirectory
    private var log: Log
    /// The log as it was written, in the order of offsets.
    private(set) var batches: [Batch] = []

    /// A log of several segments and epochs, fully durable and checkpointed.
    init() throws {
        directory = try LogDirectory.open("/data", fileSystem: disk)
        (log, _) = try directory.openLog("t-0", config: Self.config)
        for number in 0..<10 {
            try log.append(
                1 + number % 3, size: 20 + 9 * (number % 4),
                epoch: LeaderEpoch(Int32(2 + number / 4 * 3)))
        }
        try log.flush()
        try checkpoint()
        var offset = log.logStartOffset
        for segment in log.segments {
            var position = 0
            while position < segment.size {
                let bytes = try log.read(from: offset, below: .max, maxBytes: 1)
                let header = try RecordBatchHeader(bytes, at: bytes.readerIndex)
                batches.append(
                    Batch(header: header, bytes: bytes, path: segment.path, position: position))
                position += header.totalSize
                offset = header.nextOffset
            }
        }
        try #require(log.segments.count > 2 && batches.count == 10)
    }

    private static var config: LogConfig {
        var config = smallSegments(400)
        config.indexIntervalBytes = 100
        return config
    }

    private func checkpoint() throws {
        let checkpoint = try #require(log.checkpoint(highWatermark: log.logEndOffset))
        try directory.checkpoint(["t-0": checkpoint])
    }

    private mutating func restart() throws -> RecoveryReport {
        let report: RecoveryReport
        directory = try LogDirectory.open("/data", fileSystem: disk)
        (log, report) = try directory.openLog("t-0", config: Self.config)
        return report
    }

    /// Flips a bit of `batch`, expects the corruption to be found, and repairs the log from an intact copy.
    mutating func check(_ batch: Int, byte: Int, bit: Int, _ moment: BitFlipTime) throws {
        let what: Comment = "bit \(bit) of byte \(byte) of batch \(batch), \(moment)"
        let corrupted = batches[batch]
        if moment == .afterCleanStop {
            try directory.closeLog(log)
            try directory.close(clean: true)
        }
        if moment == .afterCrash { disk.restart() }
        disk.flip(bit, at: corrupted.position + byte, of: corrupted.path)
        let report = moment == .running ? nil : try restart()

        var corruptOffset: Offset?
        if case .corrupt(let offset, _)? = report?.outcome { corruptOffset = offset }
        try readAll(until: corruptOffset, corrupted.header, what)
        if corruptOffset == nil { corruptOffset = try log.verify()?.at }
        let offset = try #require(corruptOffset, what)
        #expect(offset <= corrupted.header.baseOffset, what)

        if report?.isCorrupt != true { try log.markCorrupt(at: offset) }
        try log.truncateCorruption(at: offset)
        #expect(log.logEndOffset == offset, what)
        for batch in batches where batch.header.baseOffset >= offset {
            try log.appendAsFollower(batch.bytes)
        }
        try log.flush()
        try checkpoint()
        try checkWhole(what)
        disk.restart()
        let second = try restart()
        #expect(!second.isCorrupt, what)
        try checkWhole(what)
    }

    /// Reads from every batch, expecting the written data or an error at or below the corrupt batch.
    private func readAll(
        until end: Offset?, _ corrupted: RecordBatchHeader, _ what: Comment
    ) throws {
        for (number, first) in batches.enumerated()
        where first.header.baseOffset < end ?? log.logEndOffset {
            let bytes: ByteBuffer
            do {
                bytes = try log.read(from: first.header.baseOffset, below: .max, maxBytes: 250)
            } catch {
                #expect(error.isCorruption, what)
                // A read may have to scan earlier batches.
                #expect(first.path == log.path(of: corrupted.baseOffset), what)
                continue
            }
            var expected = ByteBuffer()
            for batch in batches[number...] where expected.readableBytes < bytes.readableBytes {
                expected.writeImmutableBuffer(batch.bytes)
            }
            #expect(bytes == expected && bytes.readableBytes > 0, what)
        }
    }

    private func checkWhole(_ what: Comment) throws {
        #expect(try log.verify() == nil, what)
        for batch in batches {
            let bytes = try log.read(from: batch.header.baseOffset, below: .max, maxBytes: 1)
            #expect(bytes == batch.bytes, what)
        }
        #expect(log.latestEpoch == batches[batches.count - 1].header.leaderEpoch, what)
    }
}

extension Log {
    fileprivate func path(of offset: Offset) -> String { segments[segmentIndex(for: offset)].path }
}

struct EpochScanTests {
    /// Batches of two records each, of these epochs.
    private func headers(_ epochs: [Int32]) -> [RecordBatchHeader] {
        epochs.enumerated().map { index, epoch in
            let offset = Offset(Int64(index) * 2)
            return RecordBatches.placeholder(offset..<(offset + 2), epoch: LeaderEpoch(epoch)).1
        }
    }

    private func scan(
        _ epochs: [Int32], known: [(Int32, Int64)] = [], below end: Offset = 0
    ) -> EpochScan {
        let entries = known.map {
            EpochCache.Entry(epoch: LeaderEpoch($0.0), startOffset: Offset($0.1))
        }
        var scan = EpochScan(known: EpochCache(entries), below: end)
        for header in headers(epochs) { scan.record(header) }
        return scan
    }

    private func starts(_ scan: EpochScan) -> [[Int64]] {
        scan.epochs.entries.map { [Int64($0.epoch.rawValue), $0.startOffset.rawValue] }
    }

    @Test func epochsAreDerivedFromBatches() {
        #expect(starts(scan([1, 1, 4, 5, 5])) == [[1, 0], [4, 4], [5, 6]])
    }

    @Test func aSingleOutlierEpochIsCorrupt() {
        #expect(starts(scan([1, 1, 9, 1, 4])) == [[1, 0], [4, 8]])
        #expect(starts(scan([1, 4, 4, 0, 4, 5])) == [[1, 0], [4, 2], [5, 10]])
        // The first, so that it can't pass for one of the others.
        #expect(starts(scan([9, 1, 1])) == [[1, 0]])
    }

    @Test func aBatchWithoutAnEpochDoesNotInvalidateEarlierOnes() {
        #expect(starts(scan([5, -1, 5, 5])) == [[5, 0]])
    }

    @Test func epochsOfValidBatchesNeverDecrease() {
        // Every sequence of five batches with epochs from -1 to 2.
        for row in 0..<1_024 {
            let epochs = (0..<5).map { Int32(row >> ($0 * 2) & 3) - 1 }
            var sequence = BatchSequence(
                at: BatchLocation(position: 0, expected: .baseOffset(0)),
                epochs: scan(epochs).epochs
            )
            let passed = headers(epochs).prefix { (try? sequence.accept($0)) != nil }
                .map(\.leaderEpoch)
            #expect(passed == passed.sorted(), "\(epochs)")
        }
    }

    @Test func theEpochFileOverridesASingleBatch() {
        let known: [(Int32, Int64)] = [(1, 0), (4, 4)]
        #expect(starts(scan([1, 1, 4, 7], known: known, below: 8)) == [[1, 0], [4, 4]])
        #expect(starts(scan([1, 2, 4, 4], known: known, below: 8)) == [[1, 0], [4, 4]])
    }

    @Test func epochsAfterTheFileComeFromBatches() {
        let known: [(Int32, Int64)] = [(1, 0), (4, 4), (6, 8)]
        #expect(
            starts(scan([1, 1, 4, 4, 5, 7], known: known, below: 8))
                == [[1, 0], [4, 4], [5, 8], [7, 10]])
    }

    @Test func anEpochFileThatSeveralBatchesContradictIsForeign() {
        let foreign = scan([1, 1, 4, 4], known: [(1, 0), (3, 2)], below: 8)
        #expect(foreign.isFileFromOtherLog)
        #expect(starts(foreign) == [[1, 0], [4, 4]])
    }
}
