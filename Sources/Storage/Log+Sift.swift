package import Essentials
package import NIOCore
package import Records

/// The batches of a log range that may match a filter.
package struct SiftedBatches: Sendable {
    /// Whole batches, in offset order.
    package var batches = ByteBuffer()
    /// The end of the scanned range.
    package var end: Offset
    package var readBytes = 0
    /// The location of the next batch.
    var place: ReadPlace?

    /// Creates an empty result.
    package init(end: Offset) {
        self.end = end
    }
}

/// Filtered reads, for searches that scan far more bytes than they keep.
extension Log {
    /// Scans at most one segment from `offset`, and keeps the batches that may match `filter`.
    ///
    /// The scan always runs on another thread. It advances by at least one batch, and may pass `end` but not
    /// `readable`.
    /// - Parameters:
    ///   - readable: the end of the readable range, at a batch boundary.
    ///   - maxReadBytes: no further read starts after this many bytes.
    ///   - maxKeptBytes: no further read starts once this many bytes are kept.
    package func sift(
        from offset: Offset, below end: Offset, readable: Offset, filter: RecordFilter,
        maxReadBytes: Int, maxKeptBytes: Int
    ) throws(LogError) -> LogRead<SiftedBatches> {
        if refusal == .closed { throw .closed }
        // Retention may have removed records since the search started.
        let offset = max(offset, logStartOffset)
        let readable = min(readable, logEndOffset)
        guard offset < min(end, readable) else { return .found(nil) }
        let index = segmentIndex(for: offset)
        let sift = BatchSift(
            offset: offset, end: end, readable: readable, segmentEnd: endOffset(ofSegment: index),
            logEnd: logEndOffset, epochs: epochs, interval: config.indexIntervalBytes,
            filter: filter, maxReadBytes: maxReadBytes, maxKeptBytes: maxKeptBytes)
        let segment = segments[index]
        if let time = filter.fromTime, let newest = segment.maxTimestamp, newest < time {
            return .found(SiftedBatches(end: sift.segmentEnd))
        }
        let part = segment.part(for: sift, start: sift.knownStart(in: segment, of: self))
        return .needsDisk(
            ColdRead(search: sift, fileSystem: fileSystem, generation: generation, parts: [part]))
    }

    /// Estimates the size of an offset range, assuming equal record sizes within each segment.
    package func approximateBytes(from start: Offset, below end: Offset) -> Int64 {
        var bytes = 0.0
        for (index, segment) in segments.enumerated() {
            let segmentEnd = endOffset(ofSegment: index)
            let count = min(end, segmentEnd) - max(start, segment.baseOffset)
            guard count > 0 else { continue }
            bytes += Double(segment.size) * Double(count) / Double(segmentEnd - segment.baseOffset)
        }
        return Int64(bytes.rounded())
    }

    private func endOffset(ofSegment index: Int) -> Offset {
        index + 1 < segments.count ? segments[index + 1].baseOffset : logEndOffset
    }
}

/// Reads one segment in chunks, keeping only the batches that may match the filter.
private struct BatchSift: LogSearch {
    let offset: Offset
    let end: Offset
    let readable: Offset
    let segmentEnd: Offset
    let logEnd: Offset
    let epochs: EpochCache
    let interval: Int
    let filter: RecordFilter
    let maxReadBytes: Int
    let maxKeptBytes: Int

    /// A chunk of this size is still in the CPU cache when it is verified and searched.
    private static let pieceBytes = 256 << 10
    private static let maxPieceBytes = 4 << 20

    let segmentsAtOnce = 1

    var failure: LogError? { .missingRecords(from: offset, to: segmentEnd) }

    func begin(in log: Log) throws(LogError) -> LogRead<SiftedBatches> {
        try log.sift(
            from: offset, below: end, readable: readable, filter: filter,
            maxReadBytes: maxReadBytes, maxKeptBytes: maxKeptBytes)
    }

    func isWithin(_ log: Log) -> Bool { offset >= log.logStartOffset }

    /// Only this segment is searched: it has a result or is missing records.
    func segmentsEnd(in log: Log, from first: Int) -> Int { first }

    func mayBeIn(_ segment: Segment) -> Bool { true }

    func knownStart(in segment: Segment, of log: Log) -> BatchPlace? {
        search(from: offset, maxBytes: 0).knownStart(in: segment, of: log)
    }

    func note(_ sifted: SiftedBatches, in log: Log) {
        if let place = sifted.place, sifted.end < log.logEndOffset {
            log.readPlaces.note(place, of: sifted.end, generation: log.generation)
        }
    }

    func start(in index: SegmentIndex) -> BatchPlace {
        index.place(for: max(offset, filter.fromTime.map(index.offset(before:)) ?? offset))
    }

    func look(in segment: SegmentReader) throws(LogError) -> SiftedBatches? {
        if let time = filter.fromTime, try segment.maxTimestamp() < time {
            return SiftedBatches(end: segmentEnd)
        }
        var place = try segment.start(of: self)
        var sifted = SiftedBatches(end: offset)
        var pieceBytes = Self.pieceBytes
        repeat {
            let search = search(from: sifted.end, maxBytes: min(pieceBytes, maxReadBytes))
            let piece: ReadBatches?
            do throws(LogError) {
                piece = try search.look(in: segment.starting(at: place))
            } catch {
                // Return the valid batches before it; the next scan starts at this batch and fails.
                if sifted.readBytes > 0 { break }
                throw error
            }
            guard let piece else { return sifted.readBytes > 0 ? sifted : nil }
            guard let next = piece.place else {
                // The next batch is not below `readable`.
                (sifted.end, sifted.place) = (readable, nil)
                break
            }
            let lastBatchBytes = try keep(from: piece.bytes, in: &sifted, of: segment)
            // A batch that spans two chunks is read twice, so a chunk should hold several.
            pieceBytes = min(max(Self.pieceBytes, lastBatchBytes * 4), Self.maxPieceBytes)
            (sifted.end, sifted.place) = (piece.end, next)
            place = BatchPlace(position: next.position, known: .baseOffset(piece.end))
        } while sifted.end < min(end, segmentEnd) && sifted.readBytes < maxReadBytes
            && sifted.batches.readableBytes < maxKeptBytes
        return sifted
    }

    private func search(from offset: Offset, maxBytes: Int) -> BatchSearch {
        BatchSearch(
            offset: offset, end: readable, logEnd: logEnd, epochs: epochs, maxBytes: maxBytes,
            interval: interval, prefetches: false)
    }

    /// Keeps the chunk's matching batches, and returns the size of its last batch.
    private func keep(
        from piece: ByteBuffer, in sifted: inout SiftedBatches, of segment: SegmentReader
    ) throws(LogError) -> Int {
        do throws(RecordError) {
            return try piece.withUnsafeReadableBytes { bytes throws(RecordError) in
                var (start, size) = (0, 0)
                while start < bytes.count {
                    let rest = UnsafeRawBufferPointer(rebasing: bytes[start...])
                    let header = try RecordBatchHeader(parsing: rest)
                    size = header.totalSize
                    let batch = UnsafeRawBufferPointer(rebasing: rest.prefix(size))
                    if header.baseOffset < end, filter.mayMatch(header, batch) {
                        sifted.batches.writeBytes(batch)
                    }
                    start += size
                }
                sifted.readBytes += bytes.count
                return size
            }
        } catch {
            throw .corruptBatch(segment: segment.path, position: 0, error)
        }
    }
}
