import NIOCore
import Records

/// The state that a journal keeps at the start of its file, twice, so that one copy survives a torn write.
///
/// The rest of the file is a ring of frames. A *position* counts bytes since the file was created, and never repeats.
struct JournalHeader: Equatable {
    /// The unit of all writes: a torn write must not damage an earlier one.
    static let blockBytes = 4_096
    /// The file offsets of the two copies.
    static let slots = [0, blockBytes]
    static let ringOffset = 2 * blockBytes
    private static let magic: UInt32 = 0x4d4c_4a48  // MLJH

    /// A random number in every frame, so that a record's value cannot pass for a frame.
    var salt: UInt64
    /// The size of the ring, in whole blocks.
    var capacity: Int
    /// Frames before this position are obsolete.
    var start: Int

    func fileOffset(of position: Int) -> Int { Self.ringOffset + position % capacity }

    /// One block.
    var encoded: [UInt8] {
        var buffer = ByteBuffer()
        buffer.writeMultipleIntegers(Self.magic, salt, Int64(capacity), Int64(start))
        buffer.writeInteger(buffer.withUnsafeReadableBytes { CRC32C.checksum($0) })
        buffer.writeRepeatingByte(0, count: Self.blockBytes - buffer.readableBytes)
        return Array(buffer.readableBytesView)
    }
}

extension JournalHeader {
    /// Returns the newer valid copy in the first bytes of a file, or `nil` if both are corrupt.
    static func newest(in bytes: [UInt8]) -> JournalHeader? {
        slots.compactMap { JournalHeader(decoding: bytes.dropFirst($0).prefix(32)) }
            .max { $0.start < $1.start }
    }

    private init?(decoding bytes: ArraySlice<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard
            let (magic, salt, capacity, start, checksum) = buffer.readMultipleIntegers(
                as: (UInt32, UInt64, Int64, Int64, UInt32).self),
            magic == Self.magic,
            checksum == bytes.dropLast(4).withUnsafeBytes({ CRC32C.checksum($0) }),
            (1...1 << 30).contains(capacity), capacity.isMultiple(of: Int64(Self.blockBytes)),
            (0..<1 << 62).contains(start)
        else { return nil }
        self.init(salt: salt, capacity: Int(capacity), start: Int(start))
    }
}
