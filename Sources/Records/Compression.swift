package import NIOCore

/// A batch's compression codec; the raw values are those of the record format.
package enum Compression: UInt8, Sendable, CaseIterable {
    case none = 0
    case gzip = 1
    case snappy = 2
    case lz4 = 3
    case zstd = 4

    /// The maximum decompressed size of one batch's records.
    ///
    /// Producers, brokers and consumers share this limit, so that every accepted batch can be read.
    package static let maxDecompressedBytes = 64 << 20

    /// The codec's name in configurations.
    package var name: String {
        switch self {
        case .none: "none"
        case .gzip: "gzip"
        case .snappy: "snappy"
        case .lz4: "lz4"
        case .zstd: "zstd"
        }
    }

    package init?(name: some StringProtocol) {
        guard let found = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = found
    }
}

extension Compression {
    /// Appends `bytes`, compressed, to `output`.
    package func compress(_ bytes: UnsafeRawBufferPointer, into output: inout ByteBuffer) {
        switch self {
        case .none: output.writeBytes(bytes)
        case .gzip: GzipCodec.compress(bytes, into: &output)
        case .snappy: SnappyCodec.compress(bytes, into: &output)
        case .lz4: LZ4Codec.compress(bytes, into: &output)
        case .zstd: ZstdCodec.compress(bytes, into: &output)
        }
    }

    /// Decompresses all of `bytes`.
    ///
    /// Memory is allocated for the actual output, at most twice `limit`.
    /// - Throws: `invalidCompression` for a corrupt or incomplete stream, and `decompressedTooLarge` above `limit`.
    package func decompress(
        _ bytes: UnsafeRawBufferPointer, limit: Int = maxDecompressedBytes
    ) throws(RecordError) -> ByteBuffer {
        var output = BoundedOutput(limit: limit, expecting: bytes.count)
        switch self {
        case .none: try output.append(bytes)
        case .gzip: try GzipCodec.decompress(bytes, into: &output)
        case .snappy: try SnappyCodec.decompress(bytes, into: &output)
        case .lz4: try LZ4Codec.decompress(bytes, into: &output)
        case .zstd: try ZstdCodec.decompress(bytes, into: &output)
        }
        return output.buffer
    }
}

/// Collects a decoder's output, up to `limit` bytes.
struct BoundedOutput {
    let limit: Int
    private(set) var buffer: ByteBuffer

    /// - Parameter compressed: the input size, from which the initial capacity is estimated.
    init(limit: Int, expecting compressed: Int) {
        self.limit = max(0, limit)
        let capacity = compressed < self.limit / 4 ? compressed * 4 : self.limit
        buffer = ByteBuffer()
        buffer.reserveCapacity(min(capacity, 1 << 20))
    }

    var count: Int { buffer.readableBytes }
    var remaining: Int { limit - count }

    /// Calls `body` with a non-empty free buffer; `body` returns the number of bytes written.
    ///
    /// One byte beyond the limit is offered, to distinguish a stream that ends at the limit from a longer one.
    mutating func write(
        _ body: (UnsafeMutableRawBufferPointer) throws(RecordError) -> Int
    ) throws(RecordError) {
        let step = min(max(count, buffer.writableBytes, 4096), remaining + 1)
        try write(minimumBytes: step) { bytes throws(RecordError) in
            try body(UnsafeMutableRawBufferPointer(rebasing: bytes[..<min(bytes.count, step)]))
        }
        guard remaining >= 0 else { throw .decompressedTooLarge(limit: limit) }
    }

    /// Calls `body` with at least `minimumBytes` free bytes; `body` returns the number of bytes written.
    mutating func write(
        minimumBytes: Int, _ body: (UnsafeMutableRawBufferPointer) throws(RecordError) -> Int
    ) throws(RecordError) {
        var failure: RecordError?
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: minimumBytes) { bytes in
            do throws(RecordError) {
                return try body(bytes)
            } catch {
                failure = error
                return 0
            }
        }
        if let failure { throw failure }
    }

    mutating func append(_ bytes: UnsafeRawBufferPointer) throws(RecordError) {
        guard bytes.count <= remaining else { throw .decompressedTooLarge(limit: limit) }
        buffer.writeBytes(bytes)
    }
}
