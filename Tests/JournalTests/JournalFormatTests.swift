import Essentials
import NIOCore
import Testing

@testable import Journal

private let block = JournalHeader.blockBytes

@Suite struct JournalRingTests {
    private var ring = JournalRing(JournalHeader(salt: 7, capacity: 16 * block, start: 0))

    /// Places a frame, and marks it as written and durable.
    private mutating func add(blocks: Int = 1) throws -> JournalFrame {
        let placed = ring.place(length: blocks * block - 1)
        let frame = try #require(placed)
        ring.markWritten(frame)
        ring.markDurable(frame)
        return frame
    }

    /// S21.
    @Test mutating func liveFramesAreNeverOverwritten() throws {
        for index in 0..<16 { #expect(try add().position == index * block) }
        #expect(ring.place(length: 1) == nil)
        ring.advanceStart(to: block)
        #expect(ring.place(length: block + 1) == nil)
        #expect(try add().position == 16 * block)
    }

    @Test mutating func aFrameSkipsTheEndOfTheRingInsteadOfWrapping() throws {
        for _ in 0..<14 { _ = try add() }
        ring.advanceStart(to: 2 * block)
        #expect(ring.place(length: 3 * block) == nil)
        ring.advanceStart(to: 14 * block)
        let frames = [try add(blocks: 3), try add()]
        #expect(frames[0].position == 16 * block && frames[0].previousEnd == 14 * block)
        #expect(ring.header.fileOffset(of: frames[0].position) == JournalHeader.ringOffset)
        #expect(JournalRing.firstCorruption(in: frames, from: 14 * block) == nil)
    }

    /// S20.
    @Test(arguments: 0..<4)
    mutating func aMissingFrameIsCorruptionUnlessItIsTheLast(missing: Int) throws {
        var frames = try (0..<4).map { _ in try add() }
        frames.remove(at: missing)
        let expected = missing == 3 ? nil : missing * block
        #expect(JournalRing.firstCorruption(in: frames, from: 0) == expected)
    }

    @Test mutating func aTornFrameBeforeAnOverlappingOneIsNotCorruption() throws {
        let first = try add()
        let placed = ring.place(length: 100)
        ring.markWritten(try #require(placed))
        #expect(JournalRing.firstCorruption(in: [first, try add()], from: 0) == nil)
    }

    @Test mutating func aFrameThatWasNeverWrittenIsNotCorruption() throws {
        let first = try add()
        _ = ring.place(length: 100)
        #expect(JournalRing.firstCorruption(in: [first, try add(), try add()], from: 0) == nil)
    }
}

@Suite struct JournalFrameTests {
    private let header = JournalHeader(salt: 7, capacity: 16 * block, start: 16 * block)
    private let entries = [
        JournalFrame.Entry(
            folder: "t-0", segment: 5, position: 70, batches: ByteBuffer(string: "some batches")),
        JournalFrame.Entry(
            folder: "other-12", segment: Offset(1 << 40), position: Int(Int32.max) - 4,
            batches: ByteBuffer(string: "more")),
    ]

    private func decode(_ bytes: ByteBuffer, of header: JournalHeader) -> JournalFrame? {
        JournalFrame.decode(bytes, at: JournalHeader.ringOffset + block, of: header)?.frame
    }

    @Test func aFrameIsDecodedAsItWasEncoded() throws {
        let (frame, bytes) = JournalFrame.encode(entries, at: 17 * block, salt: 7)
        #expect(bytes.readableBytes == block)
        let decoded = try #require(
            JournalFrame.decode(bytes, at: header.fileOffset(of: frame.position), of: header))
        #expect(decoded.frame == frame && decoded.entries == entries)
    }

    @Test func everyFlippedBitAndEveryTruncationIsDetected() {
        let (frame, bytes) = JournalFrame.encode(entries, at: 17 * block, salt: 7)
        for index in 0..<frame.length {
            #expect(decode(ByteBuffer(bytes.readableBytesView.prefix(index)), of: header) == nil)
            for bit in 0..<8 {
                var corrupt = bytes
                corrupt.setInteger(bytes.readableBytesView[index] ^ (1 << bit), at: index)
                #expect(decode(corrupt, of: header) == nil)
            }
        }
    }

    /// S20: an earlier lap, a later lap, and a misdirected write.
    @Test(arguments: [1, 33, 18])
    func aFrameIsValidOnlyAtItsPosition(blocks: Int) {
        let bytes = JournalFrame.encode(entries, at: blocks * block, salt: 7).bytes
        #expect(decode(bytes, of: header) == nil)
    }

    @Test func aFrameOfAnotherJournalIsRejected() {
        #expect(
            decode(JournalFrame.encode(entries, at: 17 * block, salt: 8).bytes, of: header) == nil)
    }
}

@Suite struct JournalHeaderTests {
    private let old = JournalHeader(salt: 7, capacity: 16 * block, start: block)
    private let new = JournalHeader(salt: 7, capacity: 16 * block, start: 9 * block)

    @Test func theNewerCopyWins() {
        #expect(JournalHeader.newest(in: old.encoded + new.encoded) == new)
        #expect(JournalHeader.newest(in: new.encoded + old.encoded) == new)
    }

    @Test func aCorruptCopyIsIgnored() {
        for index in 0..<32 {
            var corrupt = new.encoded
            corrupt[index] ^= 0x10
            #expect(JournalHeader.newest(in: corrupt + old.encoded) == old)
            #expect(JournalHeader.newest(in: corrupt + corrupt) == nil)
            #expect(JournalHeader.newest(in: Array(new.encoded.prefix(index))) == nil)
        }
    }

    @Test(arguments: [(0, 0), (-4_096, 0), (100, 0), (1 << 40, 0), (4_096, -1), (4_096, .max)])
    func impossibleValuesAreRejected(capacity: Int, start: Int) {
        let header = JournalHeader(salt: 7, capacity: capacity, start: start)
        #expect(JournalHeader.newest(in: header.encoded) == nil)
    }
}

extension JournalFrame {
    static func encode(
        _ entries: [Entry], at position: Int, salt: UInt64
    ) -> (frame: JournalFrame, bytes: ByteBuffer) {
        var bytes = ByteBuffer()
        begin(in: &bytes)
        var length = headerBytes
        for entry in entries {
            let count = entry.batches.readableBytes
            beginEntry(
                folder: entry.folder, segment: entry.segment,
                range: entry.position..<entry.position + count, in: &bytes)
            bytes.writeImmutableBuffer(entry.batches)
            length += entryBytes(folder: entry.folder, batchBytes: count)
        }
        let frame = JournalFrame(
            position: position, previousEnd: position, durableEnd: 0, length: length)
        frame.finish(in: &bytes, salt: salt)
        return (frame, bytes)
    }
}
