package import NIOCore

private let maxVarintBytes = 10

/// Reads protobuf fields one after another without copying their bytes.
///
/// Source: protobuf's encoding guide. Groups count as malformed.
package struct ProtobufReader {
    package enum Value {
        case varint(UInt64)
        case fixed(UInt64)
        case bytes(ByteBuffer)
    }

    private var buffer: ByteBuffer
    package private(set) var isMalformed = false

    package init(_ buffer: ByteBuffer) {
        self.buffer = buffer
    }

    /// Returns the next field; `nil` at the end, or on malformed input (see `isMalformed`).
    package mutating func nextField() -> (number: Int, value: Value)? {
        guard buffer.readableBytes > 0, !isMalformed else { return nil }
        guard let tag = readVarint(), let value = readValue(wireType: tag & 7) else {
            isMalformed = true
            return nil
        }
        return (Int(truncatingIfNeeded: tag >> 3), value)
    }

    private mutating func readValue(wireType: UInt64) -> Value? {
        switch wireType {
        case 0:
            return readVarint().map { .varint($0) }
        case 1:
            return buffer.readInteger(endianness: .little, as: UInt64.self).map { .fixed($0) }
        case 2:
            guard let length = readVarint(), length <= UInt64(buffer.readableBytes) else {
                return nil
            }
            return buffer.readSlice(length: Int(length)).map { .bytes($0) }
        case 5:
            return buffer.readInteger(endianness: .little, as: UInt32.self)
                .map { .fixed(UInt64($0)) }
        default:
            return nil
        }
    }

    private mutating func readVarint() -> UInt64? {
        var value: UInt64 = 0
        let length = buffer.readWithUnsafeReadableBytes { bytes in
            for index in 0..<min(bytes.count, maxVarintBytes) {
                value |= UInt64(bytes[index] & 0x7f) << (7 * index)
                if bytes[index] < 0x80 { return index + 1 }
            }
            return 0
        }
        return length > 0 ? value : nil
    }
}

extension ByteBuffer {
    /// Appends a protobuf field of a varint type; negative values take ten bytes, as `int64` does.
    package mutating func writeProtobufField(_ number: Int, varint value: Int64) {
        writeProtobufVarint(UInt64(number) << 3)
        writeProtobufVarint(UInt64(bitPattern: value))
    }

    /// Appends the head of a protobuf `bytes` field, whose `length` bytes the caller sends next.
    package mutating func writeProtobufHead(_ number: Int, length: Int) {
        writeProtobufVarint(UInt64(number) << 3 | 2)
        writeProtobufVarint(UInt64(length))
    }

    /// Appends a protobuf varint of one to ten bytes.
    private mutating func writeProtobufVarint(_ value: UInt64) {
        // Seven bits per byte. Asking for more than that could make a buffer of the exact size grow.
        let length = (UInt64.bitWidth - (value | 1).leadingZeroBitCount + 6) / 7
        writeWithUnsafeMutableBytes(minimumWritableBytes: length) { bytes in
            for index in 0..<length {
                bytes[index] = UInt8(truncatingIfNeeded: value >> (7 * index)) | 0x80
            }
            bytes[length - 1] &= 0x7f
            return length
        }
    }
}
