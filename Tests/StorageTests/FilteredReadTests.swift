import Essentials
import NIOCore
import Records
import Storage
import Testing

@Suite struct FilteredReadTests {
    /// 40 batches of 3 records in several segments; the timestamps of a batch begin at ten times its number.
    private func makeLog(in directory: TemporaryDirectory) throws -> Log {
        let (log, _) = try Log.open(
            at: directory.path, config: smallSegments(), afterCleanShutdown: false)
        for number in 0..<40 { try log.append(3, epoch: 1, timestamp: Int64(number * 10)) }
        return log
    }

    private func settle(_ read: LogRead<FilteredRead>, in log: Log) throws -> FilteredRead? {
        switch read {
        case .found(let filtered): filtered
        case .needsDisk(let cold): try settle(try log.resume(cold.perform()), in: log)
        }
    }

    /// Scans step by step, and returns the base offsets of the kept batches and the bytes read.
    private func scan(
        _ log: Log, _ filter: RecordFilter, from start: Offset = 0, readable: Offset = 120,
        maxReadBytes: Int = 1 << 20
    ) throws -> (kept: [Offset], readBytes: Int) {
        var (kept, readBytes, offset) = ([Offset](), 0, start)
        while let filtered = try settle(
            try log.readFiltered(
                from: offset, below: readable, readable: readable, filter: filter,
                maxReadBytes: maxReadBytes, maxKeptBytes: 1 << 20), in: log)
        {
            try #require(filtered.end > offset)
            kept += try RecordBatches.headers(of: filtered.batches).map(\.baseOffset)
            (readBytes, offset) = (readBytes + filtered.readBytes, filtered.end)
        }
        return (kept, readBytes)
    }

    @Test(arguments: [1, 300, 1 << 20])
    func onlyBatchesWithTheTextAreKept(maxReadBytes: Int) throws {
        let directory = try TemporaryDirectory()
        let log = try makeLog(in: directory)
        var filter = RecordFilter()
        filter.text = Array("record 11".utf8)
        let (kept, readBytes) = try scan(log, filter, maxReadBytes: maxReadBytes)
        #expect(kept == [9, 108, 111, 114, 117])
        #expect(Int64(readBytes) == log.approximateBytes(from: 0, below: 120))
        #expect(try scan(log, filter, from: 11, readable: 111).kept == [9, 108])
    }

    @Test func theTimeIndexSkipsOlderRecords() throws {
        let directory = try TemporaryDirectory()
        let log = try makeLog(in: directory)
        var filter = RecordFilter()
        filter.fromTime = 382
        let (kept, readBytes) = try scan(log, filter)
        #expect(kept == [114, 117])
        #expect(readBytes < 700)
    }

    @Test func aCorruptBatchIsAnErrorAndNotAMiss() throws {
        let directory = try TemporaryDirectory()
        let log = try makeLog(in: directory)
        let name = "00000000000000000000.log"
        let file = try LocalFileSystem().open("\(directory.path)/\(name)", .readWrite)
        try [UInt8(0)].withUnsafeBytes { try file.write($0, at: 80) }
        var filter = RecordFilter()
        filter.text = Array("absent".utf8)
        #expect(throws: LogError.self) { try scan(log, filter) }
    }
}
