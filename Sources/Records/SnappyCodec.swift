import CSnappy
import Essentials
import NIOCore

/// Snappy in the xerial framing that Kafka's clients write; also reads the single raw block that some others write.
///
/// The framing is a 16-byte header, then chunks: a 4-byte big-endian length and a raw block. The header may repeat
/// between chunks, where streams were concatenated.
enum SnappyCodec {
    /// 0x82, "SNAPPY", 0.
    private static let magic: [UInt8] = [0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0]
    private static let headerSize = 16
    /// The uncompressed chunk size, as in Kafka's clients.
    private static let chunkBytes = 32 << 10

    static func compress(_ bytes: UnsafeRawBufferPointer, into output: inout ByteBuffer) {
        output.writeBytes(magic)
        output.writeInteger(Int32(1))  // version
        output.writeInteger(Int32(1))  // the oldest version that can read this
        var start = 0
        while start < bytes.count {
            let chunk = UnsafeRawBufferPointer(
                rebasing: bytes[start..<min(start + chunkBytes, bytes.count)])
            start += chunk.count
            let lengthIndex = output.writerIndex
            output.writeInteger(Int32(0))
            var size = snappy_max_compressed_length(chunk.count)
            var status = SNAPPY_OK
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { free in
                status = snappy_compress(
                    chunk.bindMemory(to: CChar.self).baseAddress, chunk.count,
                    free.bindMemory(to: CChar.self).baseAddress, &size)
                return size
            }
            invariant(status == SNAPPY_OK, "snappy can't compress \(chunk.count) bytes: \(status)")
            output.setInteger(Int32(size), at: lengthIndex)
        }
    }

    static func decompress(
        _ bytes: UnsafeRawBufferPointer, into output: inout BoundedOutput
    ) throws(RecordError) {
        guard isHeader(bytes, at: 0) else { return try decompressBlock(bytes, into: &output) }
        var position = 0
        while position < bytes.count {
            if isHeader(bytes, at: position) {
                guard bytes.count - position >= headerSize else {
                    throw .invalidCompression(.snappy, "its header is truncated")
                }
                let required: Int32 = bytes.integer(at: position + 12)
                guard required == 1 else {
                    throw .invalidCompression(.snappy, "its framing has version \(required)")
                }
                position += headerSize
                continue
            }
            guard bytes.count - position >= 4 else {
                throw .invalidCompression(.snappy, "a chunk's length is truncated")
            }
            let length = Int(bytes.integer(at: position, as: Int32.self))
            position += 4
            guard length > 0, length <= bytes.count - position else {
                throw .invalidCompression(.snappy, "a chunk's length is invalid")
            }
            let block = UnsafeRawBufferPointer(rebasing: bytes[position..<(position + length)])
            try decompressBlock(block, into: &output)
            position += length
        }
    }

    private static func isHeader(_ bytes: UnsafeRawBufferPointer, at position: Int) -> Bool {
        bytes.count - position >= magic.count
            && bytes[position..<(position + magic.count)].elementsEqual(magic)
    }

    private static func decompressBlock(
        _ block: UnsafeRawBufferPointer, into output: inout BoundedOutput
    ) throws(RecordError) {
        let input = block.bindMemory(to: CChar.self).baseAddress
        var size = 0
        guard snappy_uncompressed_length(input, block.count, &size) == SNAPPY_OK else {
            throw .invalidCompression(.snappy, "a block does not start with its size")
        }
        guard size <= output.remaining else { throw .decompressedTooLarge(limit: output.limit) }
        // A three-byte copy element produces at most 64 bytes, so a larger size is impossible.
        guard size <= block.count * 22 else {
            throw .invalidCompression(.snappy, "a block declares an impossible size")
        }
        try output.write(minimumBytes: size) { free throws(RecordError) in
            var written = size
            let status = snappy_uncompress(
                input, block.count, free.bindMemory(to: CChar.self).baseAddress, &written)
            guard status == SNAPPY_OK, written == size else {
                throw .invalidCompression(.snappy, "a block is corrupt")
            }
            return written
        }
    }
}
