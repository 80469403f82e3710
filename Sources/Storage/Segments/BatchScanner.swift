import Essentials
import Glibc
import Records

/// Iterates over the batches of a segment file, with read-ahead.
struct BatchScanner {
    enum Step {
        case batch(RecordBatchHeader, position: Int)
        /// The scanned range ends after the last batch, at `position`.
        case end(position: Int)
        /// The bytes at `position` are not a complete, valid batch.
        case invalid(RecordError, position: Int)
    }

    private let file: any File
    private let end: Int
    /// Whether checksums are verified; otherwise only headers are read.
    private let checksCRC: Bool
    /// Checksums of batches that end below this offset are not verified.
    ///
    /// A batch that ends exactly there is verified, so that a corrupt length is always found below the offset.
    var checksCRCFrom = Offset(0)
    /// Whether to wait for the disk, or to fail with `FileError.wouldBlock`.
    private var mayBlock: Bool
    /// Validates offsets and epochs; `nil` for tools, which read any file.
    private var sequence: BatchSequence?
    private var position: Int
    private var window: [UInt8]
    private var windowStart = 0
    private var windowCount = 0

    init(
        _ file: any File, from location: BatchLocation, to end: Int, epochs: EpochCache? = nil,
        checksCRC: Bool, window: Int, mayBlock: Bool = true
    ) {
        self.init(file, from: location.position, to: end, checksCRC: checksCRC, window: window)
        self.mayBlock = mayBlock
        sequence = BatchSequence(at: location, epochs: epochs)
    }

    /// Accepts every complete batch, regardless of its offsets and epoch.
    init(_ file: any File, from position: Int, to end: Int, checksCRC: Bool, window: Int) {
        mayBlock = true
        self.file = file
        self.position = position
        self.end = end
        self.checksCRC = checksCRC
        let size = max(RecordBatchHeader.size, min(window, end - position))
        self.window = [UInt8](repeating: 0, count: size)
    }

    /// Advances to the next batch.
    ///
    /// - Throws: if the read fails, which does not imply corruption.
    mutating func next() throws(FileError) -> Step {
        guard position < end else { return .end(position: position) }
        try fill(from: position, atLeast: RecordBatchHeader.size)
        let header: RecordBatchHeader
        do throws(RecordError) {
            header = try parseHeader()
        } catch {
            return .invalid(error, position: position)
        }
        guard header.totalSize <= end - position else {
            return .invalid(
                .incomplete(needed: header.totalSize, available: end - position),
                position: position)
        }
        if checksCRC, checksCRCFrom == 0 || header.nextOffset >= checksCRCFrom {
            guard let crc = try checksum(of: header) else {
                return .invalid(
                    .incomplete(needed: header.totalSize, available: 0), position: position)
            }
            guard crc == header.crc else {
                return .invalid(
                    .checksumMismatch(stored: header.crc, computed: crc), position: position)
            }
        }
        do throws(RecordError) {
            try sequence?.accept(header)
        } catch {
            return .invalid(error, position: position)
        }
        defer { position += header.totalSize }
        return .batch(header, position: position)
    }

    /// Like `next`, but retries once after EIO, for callers that take a log out of service on a failed read.
    mutating func nextWithRetry() throws(FileError) -> Step {
        do throws(FileError) {
            return try next()
        } catch {
            guard error.code == EIO else { throw error }
            return try next()
        }
    }

    private func parseHeader() throws(RecordError) -> RecordBatchHeader {
        try window.withUnsafeBytes { bytes -> Result<RecordBatchHeader, RecordError> in
            let from = position - windowStart
            let to = max(from, min(windowCount, from + RecordBatchHeader.size))
            do throws(RecordError) {
                return .success(
                    try RecordBatchHeader(
                        parsing: UnsafeRawBufferPointer(rebasing: bytes[from..<to])))
            } catch {
                return .failure(error)
            }
        }.get()
    }

    /// Returns the checksum of the batch at `position`, or `nil` if the file ends early.
    ///
    /// Reads in chunks, so that a corrupt length costs no memory.
    private mutating func checksum(of header: RecordBatchHeader) throws(FileError) -> UInt32? {
        let checksummedFrom = 21
        var at = position + checksummedFrom
        let to = position + header.totalSize
        var crc: UInt32 = 0
        while at < to {
            try fill(from: at, atLeast: 1)
            let count = min(to - at, windowStart + windowCount - at)
            guard count > 0 else { return nil }
            let from = at - windowStart
            crc = window.withUnsafeBytes {
                CRC32C.checksum(
                    UnsafeRawBufferPointer(rebasing: $0[from..<(from + count)]), continuing: crc)
            }
            at += count
        }
        return crc
    }

    /// Fills the window with `count` bytes from `start`, if the file has them.
    private mutating func fill(from start: Int, atLeast count: Int) throws(FileError) {
        if start >= windowStart, start + count <= windowStart + windowCount { return }
        let wanted = min(window.count, end - start)
        windowStart = start
        windowCount = 0
        windowCount = try window.withUnsafeMutableBytes { bytes -> Result<Int, FileError> in
            do throws(FileError) {
                return .success(
                    try file.read(
                        into: UnsafeMutableRawBufferPointer(rebasing: bytes[..<wanted]),
                        at: start, mayBlock: mayBlock))
            } catch {
                return .failure(error)
            }
        }.get()
    }
}
