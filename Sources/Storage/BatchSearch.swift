package import Essentials
package import NIOCore
import Records

/// Looks for whole batches, from the one with the record at `offset` on.
struct BatchSearch: LogSearch {
    let offset: Offset
    /// Batches that end above are left out.
    let end: Offset
    /// Where the log ends, or ended when this began.
    let logEnd: Offset
    let epochs: EpochCache
    let maxBytes: Int
    /// The bytes between two entries of the index.
    let interval: Int
    /// Whether the disk is asked for what follows; whoever reads on at once leaves that to the system.
    var prefetches = true

    /// So many bytes behind what was read are fetched from the disk ahead of time, since most readers go on
    /// there.
    private static let prefetchedBytes = 4 << 20

    let segmentsAtOnce = 1

    var failure: LogError? { .missingRecords(from: offset, to: end) }

    func begin(in log: Log) throws(LogError) -> LogRead<ReadBatches> {
        try log.readCached(from: offset, below: end, maxBytes: maxBytes)
    }

    func isWithin(_ log: Log) -> Bool { offset >= log.logStartOffset }

    func segmentsEnd(in log: Log, from first: Int) -> Int { min(log.segments.count, first + 1) }

    func mayBeIn(_ segment: Segment) -> Bool { true }

    func knownStart(in segment: Segment, of log: Log) -> BatchPlace? {
        log.readPlaces.position(of: offset, in: segment, generation: log.generation).map {
            BatchPlace(position: $0, known: .baseOffset(offset))
        }
    }

    func note(_ batches: ReadBatches, in log: Log) {
        if let place = batches.place, batches.end < log.logEndOffset {
            log.readPlaces.note(place, of: batches.end, generation: log.generation)
        }
    }

    func start(in index: SegmentIndex) -> BatchPlace { index.place(for: offset) }

    func look(in segment: SegmentReader) throws(LogError) -> ReadBatches? {
        let start = try segment.start(of: self)
        var position = start.position
        var sequence = BatchSequence(at: start, epochs: epochs)
        var wanted = max(0, min(maxBytes, 1 << 30))
        // What lies between the index entry and the batch comes on top.
        if start.known != .baseOffset(offset) { wanted += interval }
        while position < segment.size {
            let count = min(wanted, segment.size - position)
            let chunk = try segment.bytes(at: position, count: count)
            let walk = ChunkWalk(self, chunk, at: position, segmentSize: segment.size)
            let outcome: ChunkWalk.Outcome
            do throws(ChunkWalk.Flaw) {
                outcome = try walk.run(&sequence)
            } catch {
                throw .corruptBatch(
                    segment: segment.path, position: error.position, error.reason)
            }
            switch outcome {
            case .batches(let batches, let end, let next):
                // A reader at the end of the chunk is likely to come back for what follows.
                if prefetches, segment.waits, next < segment.size {
                    let ahead = position + count
                    let until = min(segment.size, ahead + Self.prefetchedBytes)
                    if ahead < until { try segment.file().prefetch(ahead..<until) }
                }
                return ReadBatches(
                    bytes: batches, end: end,
                    place: ReadPlace(segment: segment.identity, position: next))
            case .placeholder(let header):
                let (batch, _) = RecordBatches.placeholder(
                    offset..<end, epoch: header.leaderEpoch, isPurged: header.isPurged)
                return ReadBatches(bytes: batch, end: end)
            case .none:
                return ReadBatches(end: offset)
            case .needs(let next, let bytes):
                // A batch too large for the chunk, or the chunk held only batches below `offset`.
                position = next
                wanted = max(bytes, wanted)
            }
        }
        return nil
    }
}

/// Batches that were read, and where what follows them is.
package struct ReadBatches: Sendable {
    package var bytes = ByteBuffer()
    /// The offset after the last of them, or the one that was asked for if there is none.
    package var end: Offset
    /// `nil` if they came from memory.
    var place: ReadPlace?

    /// None, at `end`.
    package init(end: Offset) {
        self.end = end
    }

    init(bytes: ByteBuffer, end: Offset, place: ReadPlace? = nil) {
        self.bytes = bytes
        self.end = end
        self.place = place
    }
}

/// Where in a log's files a batch begins.
struct ReadPlace: Sendable {
    let segment: Segment.Identity
    let position: Int
}

/// Where the readers of a log that came last will go on, so that they need neither the index nor what
/// lies between its entry and the batch.
struct ReadPlaces {
    private struct Entry {
        var offset: Offset
        var place: ReadPlace
    }

    private var entries: [Entry] = []
    /// The entry to be replaced next.
    private var oldest = 0
    /// The log's when the entries were made; they are of no use after a truncation.
    private var generation: UInt64 = 0

    private static let limit = 16

    /// A reader that got everything below `offset` goes on at `place`.
    mutating func note(_ place: ReadPlace, of offset: Offset, generation: UInt64) {
        if generation != self.generation {
            self.generation = generation
            entries = []
            oldest = 0
        }
        let entry = Entry(offset: offset, place: place)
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
        let found = entries.first { $0.offset == offset && $0.place.segment === segment.identity }
        return found?.place.position
    }
}

/// Finds the batches to return in a piece of a segment, and checks them.
private struct ChunkWalk {
    enum Outcome {
        /// The last of them ends at `end`, and `position` in the segment.
        case batches(ByteBuffer, end: Offset, position: Int)
        /// All offsets that are looked for are within this placeholder, which extends past them.
        case placeholder(RecordBatchHeader)
        /// There is none to return.
        case none
        /// Nothing yet: `bytes` are needed from `position` on.
        case needs(position: Int, bytes: Int)
    }

    /// What is wrong with the batch at `position` of the segment.
    struct Flaw: Error {
        var position: Int
        var reason: RecordError
    }

    private enum Step {
        /// Below what is looked for.
        case passed(RecordBatchHeader)
        case found(RecordBatchHeader)
        /// The batch is not to be returned.
        case ended(RecordBatchHeader)
        /// The chunk ends within the batch.
        case cut(bytes: Int)
    }

    private let search: BatchSearch
    private let chunk: ByteBuffer
    /// Where in the segment the chunk begins.
    private let start: Int
    private let segmentSize: Int

    init(_ search: BatchSearch, _ chunk: ByteBuffer, at start: Int, segmentSize: Int) {
        self.search = search
        self.chunk = chunk
        self.start = start
        self.segmentSize = segmentSize
    }

    /// - Parameter sequence: what the chunk's first batch has to be; then what the next chunk's has.
    func run(_ sequence: inout BatchSequence) throws(Flaw) -> Outcome {
        var found: (start: Int, end: Offset)?
        var index = 0
        walk: while index < chunk.readableBytes {
            let before = sequence
            let step: Step
            do throws(RecordError) {
                step = try self.step(at: index, found?.start, &sequence)
            } catch {
                // The good batches before it are returned; the next read begins with this one, and fails.
                if found != nil { break }
                throw Flaw(position: start + index, reason: error)
            }
            switch step {
            case .passed(let header):
                index += header.totalSize
            case .found(let header):
                found = (found?.start ?? index, header.nextOffset)
                index += header.totalSize
            case .ended(let header):
                if found == nil { return header.isPlaceholder ? .placeholder(header) : .none }
                break walk
            case .cut(let bytes):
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

    /// Looks at the batch at `index`.
    ///
    /// - Parameter first: where the first batch that is returned begins.
    private func step(
        at index: Int, _ first: Int?, _ sequence: inout BatchSequence
    ) throws(RecordError) -> Step {
        try chunk.withUnsafeReadableBytes { bytes throws(RecordError) in
            let rest = UnsafeRawBufferPointer(rebasing: bytes[index...])
            guard rest.count >= RecordBatchHeader.size || start + bytes.count == segmentSize else {
                return .cut(bytes: RecordBatchHeader.size)
            }
            let header = try RecordBatchHeader(parsing: rest)
            let left = segmentSize - start - index
            guard header.totalSize <= left else {
                throw .incomplete(needed: header.totalSize, available: left)
            }
            try sequence.take(header)
            // Otherwise a reader would wait for ever for offsets that only this batch claims to have.
            guard header.nextOffset <= search.logEnd else {
                throw .invalidHeader("it ends above the log")
            }
            guard header.nextOffset > search.offset else {
                return .passed(header)
            }
            // A batch across the end is not below it. But compaction merges batches, so an old end such as a
            // checkpointed high watermark can lie within a placeholder, and the reader has to get there.
            let isAcrossEnd = header.nextOffset > search.end
            if isAcrossEnd, first != nil || !header.isPlaceholder { return .ended(header) }
            if let first, index + header.totalSize - first > search.maxBytes {
                return .ended(header)
            }
            guard header.totalSize <= rest.count else { return .cut(bytes: header.totalSize) }
            try header.checkCRC(rest)
            return isAcrossEnd ? .ended(header) : .found(header)
        }
    }
}
