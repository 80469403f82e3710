package import Essentials
import Glibc
import NIOCore
import Records

/// A search in a log's segments, independent of the thread and the way in which they are read.
protocol LogSearch<Output>: Sendable {
    associatedtype Output: Sendable

    /// The number of segments that one `ColdRead` covers.
    var segmentsPerColdRead: Int { get }
    /// The error if no segment has a result; `nil` if that is allowed.
    var failure: LogError? { get }

    /// Restarts the search on the log's current state.
    func restart(in log: Log) throws(LogError) -> LogRead<Output>
    /// Whether the log still has the searched offsets.
    func isInRange(_ log: Log) -> Bool
    /// Returns the index after the last segment to search, when starting at `first`.
    func endSegmentIndex(in log: Log, from first: Int) -> Int
    /// Returns false if in-memory state rules the segment out.
    func mayHaveResult(_ segment: Segment) -> Bool
    /// Returns the start location if it is known without the index.
    func cachedStart(in segment: Segment, of log: Log) -> BatchLocation?
    /// Returns the start location according to the index.
    func start(in index: SegmentIndex) -> BatchLocation
    /// Searches one segment; returns `nil` to continue with the next.
    func scan(in segment: SegmentReader) throws(LogError) -> Output?
    /// Lets the search cache its result in the log.
    func cacheResult(_ output: Output, in log: Log)
}

extension LogSearch {
    func cachedStart(in segment: Segment, of log: Log) -> BatchLocation? { nil }
    func cacheResult(_ output: Output, in log: Log) {}
}

/// A search's view of one segment: the original on the log's thread, a copy on any other.
struct SegmentReader {
    private let segment: Segment
    /// Whether reads may block; otherwise uncached data fails with `FileError.wouldBlock`.
    let mayBlock: Bool
    private let cachedStart: BatchLocation?

    /// A larger copy would block the log's thread for too long.
    private static let maxNonBlockingBytes = 4 << 20

    init(_ segment: Segment, mayBlock: Bool, start: BatchLocation? = nil) {
        self.segment = segment
        self.mayBlock = mayBlock
        cachedStart = start
    }

    /// Returns a reader of the same segment that starts at `location`.
    func starting(at location: BatchLocation) -> SegmentReader {
        SegmentReader(segment, mayBlock: mayBlock, start: location)
    }

    var identity: Segment.Identity { segment.identity }
    var path: String { segment.path }
    var size: Int { segment.size }

    func start(of search: some LogSearch) throws(LogError) -> BatchLocation {
        if let cachedStart { return cachedStart }
        return search.start(in: try index())
    }

    func index() throws(LogError) -> SegmentIndex {
        guard mayBlock || segment.hasIndex else { throw .io(.wouldBlock) }
        return try segment.loadIndex()
    }

    func prepareAppend() throws(LogError) {
        _ = try index()
        _ = try file()
        guard mayBlock || segment.isAppendable else { throw .io(.wouldBlock) }
        guard size == 0 || segment.firstTimestamp != nil else {
            throw .corruptBatch(
                segment: path, position: 0,
                .incomplete(needed: RecordBatchHeader.size, available: 0))
        }
    }

    func maxTimestamp() throws(LogError) -> Int64 {
        if let known = segment.maxTimestamp { return known }
        return try index().maxTimestamp
    }

    func file() throws(LogError) -> any File {
        guard mayBlock || segment.hasFile else { throw .io(.wouldBlock) }
        return try io { () throws(FileError) in try segment.open() }
    }

    /// Returns a scanner from `location` that checks only headers.
    func scanner(from location: BatchLocation, epochs: EpochCache) throws(LogError) -> BatchScanner
    {
        BatchScanner(
            try file(), from: location, to: size, epochs: epochs, checksCRC: false, window: 1 << 16,
            mayBlock: mayBlock)
    }

    /// Returns a copy of the bytes at `position`, which must all lie below `size`.
    ///
    /// With a copy, no truncation changes bytes being sent (S14) and no event loop blocks on the disk while sending.
    /// `sendfile` would halve the sender's work but add more to the receiver's; see the `serve` benchmark.
    func bytes(at position: Int, count: Int) throws(LogError) -> ByteBuffer {
        let file = try file()
        guard mayBlock || count <= Self.maxNonBlockingBytes else { throw .io(.wouldBlock) }
        var buffer = ByteBufferAllocator().buffer(capacity: count)
        var failure: FileError?
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { bytes in
            do throws(FileError) {
                return try file.read(
                    into: UnsafeMutableRawBufferPointer(rebasing: bytes[..<count]), at: position,
                    mayBlock: mayBlock)
            } catch {
                failure = error
                return 0
            }
        }
        if let failure { throw .io(failure) }
        guard buffer.readableBytes == count else {
            throw .corruptBatch(
                segment: path, position: position,
                .incomplete(needed: count, available: buffer.readableBytes))
        }
        return buffer
    }
}

extension FileError {
    /// The data is not cached and the read may not block.
    static let wouldBlock = FileError("read without blocking", "", code: EAGAIN)
}

extension File {
    /// Reads until `buffer` is full or the file ends; only from the page cache unless `mayBlock`.
    func read(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int, mayBlock: Bool
    ) throws(FileError) -> Int {
        if mayBlock { return try read(into: buffer, at: position) }
        guard let count = try readCached(into: buffer, at: position) else { throw .wouldBlock }
        return count
    }
}

/// Finds the first record with a timestamp of at least `timestamp`.
struct TimeSearch: LogSearch {
    let timestamp: Int64
    /// The range to search.
    let offsets: Range<Offset>
    let epochs: EpochCache

    /// Most segments are ruled out by their index alone.
    let segmentsPerColdRead = 16

    var failure: LogError? { nil }

    func restart(in log: Log) throws(LogError) -> LogRead<TimedOffset> {
        try log.findCached(
            timestamp: timestamp, from: offsets.lowerBound, below: offsets.upperBound)
    }

    func isInRange(_ log: Log) -> Bool { offsets.lowerBound >= log.logStartOffset }

    func endSegmentIndex(in log: Log, from first: Int) -> Int {
        log.segments.partitioningIndex { $0.baseOffset >= offsets.upperBound }
    }

    func mayHaveResult(_ segment: Segment) -> Bool {
        segment.maxTimestamp.map { $0 >= timestamp } ?? true
    }

    func start(in index: SegmentIndex) -> BatchLocation {
        index.location(for: max(index.offset(before: timestamp), offsets.lowerBound))
    }

    func scan(in segment: SegmentReader) throws(LogError) -> TimedOffset? {
        guard try segment.maxTimestamp() >= timestamp else { return nil }
        var scanner = try segment.scanner(from: try segment.start(of: self), epochs: epochs)
        while true {
            switch try io({ () throws(FileError) in try scanner.next() }) {
            case .end: return nil
            case .invalid(let error, let position):
                throw .corruptBatch(segment: segment.path, position: position, error)
            case .batch(let header, let position):
                // No later segment has any below the end either.
                guard header.baseOffset < offsets.upperBound else { return nil }
                guard header.maxTimestamp >= timestamp, header.nextOffset > offsets.lowerBound
                else { continue }
                let batch = try segment.bytes(at: position, count: header.totalSize)
                do throws(RecordError) {
                    try header.checkCRC(of: batch)
                } catch {
                    throw .corruptBatch(segment: segment.path, position: position, error)
                }
                let found = try firstRecord(in: batch, of: segment, position)
                guard let found else { continue }
                guard found.offset < offsets.upperBound else { return nil }
                return TimedOffset(offset: found.offset, timestamp: found.timestamp)
            }
        }
    }

    private func firstRecord(
        in batch: ByteBuffer, of segment: SegmentReader, _ position: Int
    ) throws(LogError) -> Record? {
        do throws(RecordError) {
            var reader = RecordReader(batch)
            while let record = try reader.next() {
                if record.timestamp >= timestamp, record.offset >= offsets.lowerBound {
                    return record
                }
            }
            return nil
        } catch {
            throw .corruptBatch(segment: segment.path, position: position, error)
        }
    }
}

/// A record's offset and its timestamp, in milliseconds since 1970.
package struct TimedOffset: Sendable, Hashable {
    package let offset: Offset
    package let timestamp: Int64
}
