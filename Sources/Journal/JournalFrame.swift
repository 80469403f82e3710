import Essentials
import NIOCore
import Records

/// One write to the journal: the appends of any number of logs, padded to whole blocks.
///
/// `Sources/Storage/README.md` gives the layout.
struct JournalFrame: Equatable {
    /// A copy of bytes in a segment.
    struct Entry: Equatable {
        var folder: String
        /// The segment's base offset.
        var segment: Offset
        /// Where the batches are in the segment.
        var position: Int
        var batches: ByteBuffer
    }

    static let headerBytes = 40
    /// The largest frame, which bounds the memory for writing and replaying.
    static let maxBytes = 2 << 20

    var position: Int
    /// The end of the previous frame, which is before `position` if the ring has wrapped or a write has failed.
    var previousEnd: Int
    /// All frames before this position were durable when this one was written.
    var durableEnd: Int
    /// The size with the header, and without the padding.
    var length: Int

    /// The position after the padding.
    var end: Int { position + Self.padded(length) }

    static func padded(_ length: Int) -> Int {
        let block = JournalHeader.blockBytes
        return (length + block - 1) / block * block
    }

    // MARK: Encoding

    static func entryBytes(folder: String, batchBytes: Int) -> Int {
        18 + folder.utf8.count + batchBytes
    }

    /// Empties `buffer`, and leaves room for the header.
    static func begin(in buffer: inout ByteBuffer) {
        buffer.clear()
        buffer.writeRepeatingByte(0, count: headerBytes)
    }

    /// Writes the start of an entry; the bytes in `range` of the segment must follow.
    static func beginEntry(
        folder: String, segment: Offset, range: Range<Int>, in buffer: inout ByteBuffer
    ) {
        buffer.writeMultipleIntegers(
            segment.rawValue, UInt32(range.lowerBound), UInt32(range.count),
            UInt16(folder.utf8.count))
        buffer.writeString(folder)
    }

    /// Fills in the header before the entries in `buffer`, and pads it.
    func finish(in buffer: inout ByteBuffer, salt: UInt64) {
        buffer.setInteger(salt, at: 4)
        buffer.setInteger(Int64(position), at: 12)
        buffer.setInteger(Int64(previousEnd), at: 20)
        buffer.setInteger(Int64(durableEnd), at: 28)
        buffer.setInteger(UInt32(length), at: 36)
        buffer.setInteger(Self.checksum(of: buffer), at: 0)
        buffer.writeRepeatingByte(0, count: Self.padded(length) - length)
    }

    private static func checksum(of frame: ByteBuffer) -> UInt32 {
        frame.withUnsafeReadableBytes {
            CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[4...]))
        }
    }
}

// MARK: Decoding

extension JournalFrame {
    /// Decodes the frame at the start of `bytes`, which were read at `fileOffset`.
    ///
    /// - Returns: `nil` unless it is complete, valid and not obsolete.
    static func decode(
        _ bytes: ByteBuffer, at fileOffset: Int, of journal: JournalHeader
    ) -> (frame: JournalFrame, entries: [Entry])? {
        var header = bytes
        guard
            let (stored, salt, position, previousEnd, durableEnd, length) =
                header.readMultipleIntegers(as: (UInt32, UInt64, Int64, Int64, Int64, UInt32).self),
            salt == journal.salt,
            // S20: a recycled block holds an older frame with a valid checksum.
            (journal.start..<journal.start + journal.capacity).contains(Int(position))
                || BrokenRule.replayObsoleteFrames.isBroken,
            journal.fileOffset(of: Int(position)) == fileOffset,
            (headerBytes...maxBytes).contains(Int(length)),
            var body = bytes.getSlice(at: bytes.readerIndex, length: Int(length)),
            stored == checksum(of: body)
        else { return nil }
        body.moveReaderIndex(forwardBy: headerBytes)
        var entries: [Entry] = []
        while body.readableBytes > 0 {
            guard
                let (segment, start, count, nameBytes) = body.readMultipleIntegers(
                    as: (Int64, UInt32, UInt32, UInt16).self),
                let folder = body.readString(length: Int(nameBytes)),
                let batches = body.readSlice(length: Int(count))
            else { return nil }
            entries.append(
                Entry(
                    folder: folder, segment: Offset(segment), position: Int(start), batches: batches
                ))
        }
        let frame = JournalFrame(
            position: Int(position), previousEnd: Int(previousEnd), durableEnd: Int(durableEnd),
            length: Int(length))
        return (frame, entries)
    }
}
