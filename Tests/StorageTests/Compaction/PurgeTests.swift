import Essentials
import NIOCore
import Records
import Storage
import TestSupport
import Testing

/// P24: a log says where compaction has purged tombstones and markers.
@Suite struct PurgeTests {
    private var policy: CompactionPolicy {
        var policy = CompactionPolicy()
        policy.deleteRetention = .seconds(1)
        return policy
    }

    private let temporary: TemporaryDirectory
    private let directory: LogDirectory
    private let log: Log

    init() throws {
        temporary = try TemporaryDirectory()
        directory = try LogDirectory.open(temporary.path)
        log = try directory.openLog("t-0", config: LogConfig()).0
    }

    /// Appends one record, so that there is something to compact, and compacts.
    private func compact(now: Int64, purgeLimit: Offset = .max) throws {
        try log.put(Keyed(key: "filler", value: "\(now)"))
        try log.roll()
        try log.flush()
        try log.compact(policy, now: now, purgeLimit: purgeLimit)
    }

    private func purged() throws -> [Range<Offset>] {
        try log.batches().map(\.header).filter(\.isPurged).map { $0.baseOffset..<$0.nextOffset }
    }

    @Test func theMarkEndsWithTheLastPurgedBatchAndStays() throws {
        try log.put(Keyed(key: "a", value: "1"))
        try log.put(Keyed(key: "a", value: nil))
        try log.put(Keyed(key: "b", value: "1"))
        try log.put(Keyed(key: "b", value: nil))
        try compact(now: 10_000)
        #expect(try purged() == [])
        for now in stride(from: Int64(20_000), through: 40_000, by: 10_000) {
            try compact(now: now)
            #expect(try purged() == [0..<4])
            // The marked placeholder, one for the superseded fillers, and the last filler.
            #expect(try log.batches().count == 3)
        }
    }

    @Test(arguments: [Compression.none, .zstd])
    func aBatchThatKeepsOtherRecordsIsMarked(codec: Compression) throws {
        let kept = Keyed(key: "b", value: "1", timestamp: 1_234)
        try log.put(Keyed(key: "a", value: nil), kept, codec: codec)
        try compact(now: 10_000)
        try compact(now: 20_000)
        #expect(try purged() == [0..<2])
        #expect(try log.keyed()[0] == nil && log.keyed()[1] == kept)
        try log.put(Keyed(key: "b", value: "2"))
        try compact(now: 30_000)
        #expect(try purged() == [0..<2])
    }

    @Test func theLastBatchOfAProducerIsMarked() throws {
        try log.append(batch: keyedBatch([Keyed(key: "a", value: nil)], producer: (7, 0)))
        try compact(now: 10_000)
        try compact(now: 20_000)
        #expect(try purged() == [0..<1])
        #expect(try log.batches().first?.header.producerID == 7)
    }

    @Test func nothingIsPurgedAboveTheLimit() throws {
        try log.put(Keyed(key: "a", value: nil))
        try log.put(Keyed(key: "b", value: nil))
        try log.append(batch: markerBatch(7, commits: false))
        try compact(now: 10_000)
        try log.append(batch: markerBatch(7, commits: true))
        try compact(now: 20_000, purgeLimit: 1)
        #expect(try purged() == [0..<1])
        #expect(try log.keyed()[1] == Keyed(key: "b", value: nil))
        try log.append(batch: markerBatch(7, commits: true))
        try compact(now: 30_000, purgeLimit: 3)
        #expect(try purged() == [0..<3])
    }

    /// S17.
    @Test func aReadAdvancesToAnEndWithinAPlaceholder() throws {
        for number in 0..<10 { try log.put(Keyed(key: "a", value: "\(number)")) }
        try compact(now: 10_000)
        for start in 0..<Int64(9) {
            for end in (start + 1)...9 {
                let bytes = try log.read(from: Offset(start), below: Offset(end), maxBytes: 1)
                #expect(try RecordBatches.headers(of: bytes).map(\.nextOffset) == [Offset(end)])
            }
        }
    }

    @Test func aFollowerThatEndsWithinAMarkedPlaceholderKeepsTheMark() throws {
        let (batch, _) = RecordBatches.placeholder(0..<9, epoch: 0, isPurged: true)
        let header = try RecordBatchHeader(RecordBatches.trimmingPlaceholder(batch, to: 4), at: 0)
        #expect(header.baseOffset == 4 && header.isPurged)
    }
}
