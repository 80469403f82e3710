package import Essentials
package import NIOCore
import Records

/// Reads whole batches, starting with the one that contains `offset`.
struct BatchSearch: LogSearch {
    let offset: Offset
    /// Batches that end above this offset are excluded.
    let end: Offset
    /// The log end offset when the search started.
    let logEnd: Offset
    let epochs: EpochCache
    let maxBytes: Int
    /// The index interval in bytes.
    let indexInterval: Int
    /// Whether to prefetch the following bytes; a caller that continues at once leaves that to the kernel.
    var prefetches = true

    /// How much is prefetched after a read, since most readers are sequential.
    private static let prefetchedBytes = 4 << 20

    let segmentsPerColdRead = 1

    var failure: LogError? { .missingRecords(from: offset, to: end) }

    func restart(in log: Log) throws(LogError) -> LogRead<ReadBatches> {
        try log.readCached(from: offset, below: end, maxBytes: maxBytes)
    }

    func isInRange(_ log: Log) -> Bool { offset >= log.logStartOffset }

    func endSegmentIndex(in log: Log, from first: Int) -> Int { min(log.segments.count, first + 1) }

    func mayHaveResult(_ segment: Segment) -> Bool { true }

    func cachedStart(in segment: Segment, of log: Log) -> BatchLocation? {
        log.readLocations.position(of: offset, in: segment, generation: log.generation).map {
            BatchLocation(position: $0, expected: .baseOffset(offset))
        }
    }

    func cacheResult(_ batches: ReadBatches, in log: Log) {
        if let location = batches.location, batches.end < log.logEndOffset {
            log.readLocations.record(location, of: batches.end, generation: log.generation)
        }
    }

    func start(in index: SegmentIndex) -> BatchLocation { index.location(for: offset) }

    func scan(in segment: SegmentReader) throws(LogError) -> ReadBatches? {
        let start = try segment.start(of: self)
        var position = start.position
        var sequence = BatchSequence(at: start, epochs: epochs)
        var wanted = max(0, min(maxBytes, 1 << 30))
        // Include the bytes between the index entry and the batch.
        if start.expected != .baseOffset(offset) { wanted += indexInterval }
        while position < segment.size {
            let count = min(wanted, segment.size - position)
            let chunk = try segment.bytes(at: position, count: count)
            let walk = ChunkScan(self, chunk, at: position, segmentSize: segment.size)
            let outcome: ChunkScan.Outcome
            do throws(ChunkScan.InvalidBatch) {
                outcome = try walk.run(&sequence)
            } catch {
                throw .corruptBatch(
                    segment: segment.path, position: error.position, error.reason)
            }
            switch outcome {
            case .batches(let batches, let end, let next):
                // The reader is likely to request the following bytes next.
                if prefetches, segment.mayBlock, next < segment.size {
                    let ahead = position + count
                    let until = min(segment.size, ahead + Self.prefetchedBytes)
                    if ahead < until { try segment.file().prefetch(ahead..<until) }
                }
                return ReadBatches(
                    bytes: batches, end: end,
                    location: ReadLocation(segment: segment.identity, position: next))
            case .placeholder(let header):
                let (batch, _) = RecordBatches.placeholder(
                    offset..<end, epoch: header.leaderEpoch, isPurged: header.isPurged)
                return ReadBatches(bytes: batch, end: end)
            case .none:
                return ReadBatches(end: offset)
            case .needs(let next, let bytes):
                // The batch is larger than the chunk, or the chunk held only batches below `offset`.
                position = next
                wanted = max(bytes, wanted)
            }
        }
        return nil
    }
}

/// The batches returned by a read, and the location of the next batch.
package struct ReadBatches: Sendable {
    package var bytes = ByteBuffer()
    /// The offset after the last batch, or the requested offset if there is none.
    package var end: Offset
    /// `nil` if they came from memory.
    var location: ReadLocation?

    /// Creates an empty result.
    package init(end: Offset) {
        self.end = end
    }

    init(bytes: ByteBuffer, end: Offset, location: ReadLocation? = nil) {
        self.bytes = bytes
        self.end = end
        self.location = location
    }
}

/// The location of a batch in a log's files.
struct ReadLocation: Sendable {
    let segment: Segment.Identity
    let position: Int
}

/// The locations at which recent readers will continue, which saves them the index lookup and the scan after it.
struct ReadLocationCache {
    private struct Entry {
        var offset: Offset
        var location: ReadLocation
    }

    private var entries: [Entry] = []
    /// The entry to be replaced next.
    private var oldest = 0
    /// The log's generation when the entries were added; a truncation invalidates them.
    private var generation: UInt64 = 0

    private static let limit = 16

    /// Records that the batch with base offset `offset` is at `location`.
    mutating func record(_ location: ReadLocation, of offset: Offset, generation: UInt64) {
        if generation != self.generation {
            self.generation = generation
            entries = []
            oldest = 0
        }
        let entry = Entry(offset: offset, location: location)
        if let index = entries.firstIndex(where: { $0.offset == offset }) {
            entries[index] = entry
        } else if entries.count < Self.limit {
            entries.append(entry)
        } else {
            entries[oldest] = entry
            oldest = (oldest + 1) % Self.limit
        }
    }

    func position(of offset: Offset, in segment: Segment, generation: UInt64) -> Int? {
        guard generation == self.generation else { return nil }
        let found = entries.first {
            $0.offset == offset && $0.location.segment === segment.identity
        }
        return found?.location.position
    }
}

/// Selects and validates the batches to return from one chunk of a segment.
private struct ChunkScan {
    enum Outcome {
        /// The last batch ends at offset `end`, and at byte `position` of the segment.
        case batches(ByteBuffer, end: Offset, position: Int)
        /// All requested offsets are within this placeholder, which extends past them.
        case placeholder(RecordBatchHeader)
        case none
        /// No result yet: `bytes` must be read from `position`.
        case needs(position: Int, bytes: Int)
    }

    /// An invalid batch at `position` of the segment.
    struct InvalidBatch: Error {
        var position: Int
        var reason: RecordError
    }

    private enum Step {
        /// The batch is below the requested offset.
        case skipped(RecordBatchHeader)
        case found(RecordBatchHeader)
        /// The batch is beyond the offset or size limit.
        case ended(RecordBatchHeader)
        /// The chunk ends within the batch.
        case incomplete(bytes: Int)
    }

    private let search: BatchSearch
    private let chunk: ByteBuffer
    /// The chunk's position in the segment.
    private let start: Int
    private let segmentSize: Int

    init(_ search: BatchSearch, _ chunk: ByteBuffer, at start: Int, segmentSize: Int) {
        self.search = search
        self.chunk = chunk
        self.start = start
        self.segmentSize = segmentSize
    }

    /// - Parameter sequence: expects this chunk's first batch on entry, and the next chunk's on return.
    func run(_ sequence: inout BatchSequence) throws(InvalidBatch) -> Outcome {
        var found: (start: Int, end: Offset)?
        var index = 0
        walk: while index < chunk.readableBytes {
            let before = sequence
            let step: Step
            do throws(RecordError) {
                step = try self.step(at: index, found?.start, &sequence)
            } catch {
                // Return the valid batches before it; the next read starts at this batch and fails.
                if found != nil { break }
                throw InvalidBatch(position: start + index, reason: error)
            }
            switch step {
            case .skipped(let header):
                index += header.totalSize
            case .found(let header):
                found = (found?.start ?? index, header.nextOffset)
                index += header.totalSize
            case .ended(let header):
                if found == nil { return header.isPlaceholder ? .placeholder(header) : .none }
                break walk
            case .incomplete(let bytes):
                sequence = before
                if found == nil { return .needs(position: start + index, bytes: bytes) }
                break walk
            }
        }
        guard let found else {
            return .needs(position: start + index, bytes: RecordBatchHeader.size)
        }
        let batches = chunk.getSlice(at: found.start, length: index - found.start) ?? chunk
        return .batches(batches, end: found.end, position: start + index)
    }

    /// Classifies the batch at `index`.
    ///
    /// - Parameter first: the position of the first batch to be returned.
    private func step(
        at index: Int, _ first: Int?, _ sequence: inout BatchSequence
    ) throws(RecordError) -> Step {
        try chunk.withUnsafeReadableBytes { bytes throws(RecordError) in
            let rest = UnsafeRawBufferPointer(rebasing: bytes[index...])
            guard rest.count >= RecordBatchHeader.size || start + bytes.count == segmentSize else {
                return .incomplete(bytes: RecordBatchHeader.size)
            }
            let header = try RecordBatchHeader(parsing: rest)
            let left = segmentSize - start - index
            guard header.totalSize <= left else {
                throw .incomplete(needed: header.totalSize, available: left)
            }
            try sequence.accept(header)
            // Otherwise a reader would wait forever for offsets that only this batch claims.
            guard header.nextOffset <= search.logEnd else {
                throw .invalidHeader("it ends above the log end offset")
            }
            guard header.nextOffset > search.offset else {
                return .skipped(header)
            }
            // S17: a reader advances to any end. A batch that spans the end is excluded, but compaction merges batches,
            // so an old end such as a checkpointed high watermark can lie within a placeholder.
            let isAcrossEnd = header.nextOffset > search.end
            if isAcrossEnd, first != nil || !header.isPlaceholder { return .ended(header) }
            if let first, index + header.totalSize - first > search.maxBytes {
                return .ended(header)
            }
            guard header.totalSize <= rest.count else {
                return .incomplete(bytes: header.totalSize)
            }
            // S2: no batch is returned before its CRC is checked.
            try header.checkCRC(rest)
            return isAcrossEnd ? .ended(header) : .found(header)
        }
    }
}
