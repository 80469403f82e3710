import NIOCore
import Records
import Storage

/// Reads the record batches of a file sequentially, one in memory at a time, and verifies their checksums.
struct BatchFile: Sendable {
    /// Far above any batch that is written, so a larger length means corruption.
    static let maxBatchBytes = 64 << 20
    private static let readAheadBytes = 256 << 10

    private let file: any File
    let size: Int
    /// Where the next batch starts.
    private(set) var position = 0
    /// The read-ahead buffer, starting at `position`.
    private var buffer = ByteBuffer()

    init(path: String, fileSystem: any FileSystem) throws(FileError) {
        file = try fileSystem.open(path, .readOnly)
        size = try file.size()
    }

    enum Failure: Error {
        case file(FileError)
        case corrupt(RecordError, position: Int)
    }

    /// Returns the next batch; `nil` at the end of the file.
    mutating func next() throws(Failure) -> (header: RecordBatchHeader, bytes: ByteBuffer)? {
        guard position < size else { return nil }
        try fill(RecordBatchHeader.size)
        let header: RecordBatchHeader
        do throws(RecordError) {
            header = try Self.header(of: buffer)
            guard header.totalSize <= Self.maxBatchBytes else {
                throw .tooLarge(bytes: header.totalSize, limit: Self.maxBatchBytes)
            }
            guard header.totalSize <= size - position else {
                throw .incomplete(needed: header.totalSize, available: size - position)
            }
        } catch {
            throw .corrupt(error, position: position)
        }
        try fill(header.totalSize)
        guard let bytes = buffer.readSlice(length: header.totalSize) else {
            throw .corrupt(
                .incomplete(needed: header.totalSize, available: buffer.readableBytes),
                position: position)
        }
        do throws(RecordError) {
            _ = try RecordBatches.headers(of: bytes)
        } catch {
            throw .corrupt(error, position: position)
        }
        position += header.totalSize
        return (header, bytes)
    }

    /// Parses only the header; the rest of the batch may not be in memory yet.
    private static func header(of buffer: ByteBuffer) throws(RecordError) -> RecordBatchHeader {
        try buffer.withUnsafeReadableBytes { bytes throws(RecordError) in
            try RecordBatchHeader(parsing: bytes)
        }
    }

    /// Reads ahead until `count` bytes are in `buffer`, if the file has them.
    private mutating func fill(_ count: Int) throws(Failure) {
        guard buffer.readableBytes < count else { return }
        let known = buffer.readableBytes
        let wanted = min(max(count, Self.readAheadBytes), size - position)
        var bytes = ByteBufferAllocator().buffer(capacity: wanted)
        bytes.writeBuffer(&buffer)
        do throws(FileError) {
            try file.read(into: &bytes, count: wanted - known, at: position + known)
        } catch {
            throw .file(error)
        }
        buffer = bytes
    }
}

extension File {
    /// Appends up to `count` bytes to `buffer`; fewer at the end of the file.
    func read(
        into buffer: inout ByteBuffer, count: Int, at position: Int
    ) throws(FileError) {
        guard count > 0 else { return }
        var failure: FileError?
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { bytes in
            do throws(FileError) {
                return try read(
                    into: UnsafeMutableRawBufferPointer(rebasing: bytes[..<count]), at: position)
            } catch {
                failure = error
                return 0
            }
        }
        if let failure { throw failure }
    }

    func write(_ buffer: ByteBuffer, at position: Int) throws(FileError) {
        var failure: FileError?
        buffer.withUnsafeReadableBytes { bytes in
            do throws(FileError) {
                try write(bytes, at: position)
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
    }
}
