/// The nine bytes that precede each frame (RFC 9113, 4.1).
struct FrameHeader: Equatable, Sendable {
    enum Kind {
        static let data: UInt8 = 0x0
        static let headers: UInt8 = 0x1
        static let resetStream: UInt8 = 0x3
        static let goAway: UInt8 = 0x7
        static let continuation: UInt8 = 0x9
    }

    static let size = 9

    var length: Int
    var type: UInt8
    var flags: UInt8
    var streamID: Int32

    var endsStream: Bool { flags & 0x1 != 0 }
}

/// Finds the frame headers in a byte stream, regardless of how it is fragmented.
struct FrameScanner: Sendable {
    /// The bytes to skip before the next header.
    private var bytesToSkip: Int
    private var headerPrefix: UInt64 = 0
    private var headerBytes = 0

    /// - Parameter preface: how many bytes precede the first frame.
    init(preface: Int) {
        bytesToSkip = preface
    }

    /// Returns the next complete header and advances `index` past it, or returns `nil` at the end of `bytes`.
    mutating func next(_ bytes: UnsafeRawBufferPointer, _ index: inout Int) -> FrameHeader? {
        let skipped = min(bytesToSkip, bytes.count - index)
        index += skipped
        bytesToSkip -= skipped
        guard bytesToSkip == 0 else { return nil }
        while index < bytes.count {
            let byte = bytes[index]
            index += 1
            headerBytes += 1
            guard headerBytes == FrameHeader.size else {
                headerPrefix = headerPrefix << 8 | UInt64(byte)
                continue
            }
            // The first eight bytes are length (3), type, flags and three of the stream's id.
            let id = UInt32(truncatingIfNeeded: headerPrefix << 8 | UInt64(byte)) & 0x7fff_ffff
            let header = FrameHeader(
                length: Int(headerPrefix >> 40),
                type: UInt8(truncatingIfNeeded: headerPrefix >> 32),
                flags: UInt8(truncatingIfNeeded: headerPrefix >> 24),
                streamID: Int32(bitPattern: id))
            bytesToSkip = header.length
            headerPrefix = 0
            headerBytes = 0
            return header
        }
        return nil
    }
}
