package import Essentials
package import NIOCore
package import Records

/// The batches of a part of a log in which a filter may find something.
package struct SiftedBatches: Sendable {
    /// Whole batches, in their order.
    package var batches = ByteBuffer()
    /// Everything below was looked at.
    package var end: Offset
    package var readBytes = 0
    /// Where in the segment the next batch begins.
    var place: ReadPlace?

    /// None, up to `end`.
    package init(end: Offset) {
        self.end = end
    }
}

/// Reading for a search, which looks at far more bytes than it keeps.
extension Log {
    /// Sifts the batches from the one with the record at `offset` on, as far as one segment and the limits go.
    ///
    /// That always needs another thread, also for what is in memory. It gets past one batch at least, and may get past
    /// `end`, though not past `readable`.
    /// - Parameters:
    ///   - readable: the end of what may be read, which lies between two batches.
    ///   - maxReadBytes: no more is begun to be read after so many bytes.
    ///   - maxKeptBytes: the same for what is kept.
    package func sift(
        from offset: Offset, below end: Offset, readable: Offset, filter: RecordFilter,
        maxReadBytes: Int, maxKeptBytes: Int
    ) throws(LogError) -> LogRead<SiftedBatches> {
        if refusal == .closed { throw .closed }
        // Retention may have taken the records away since the search began.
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

    /// About how many bytes these offsets take, as if the records of a segment were all of one size.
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

/// Reads one segment piece by piece as any reader does, and keeps only the batches that the filter may want.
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

    /// A piece of this size is still in the processor's cache when it is checked and searched.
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

    /// There is no other segment to look at: this one has an answer, or lacks records.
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
                // The good batches before are returned; the next sift begins with this one, and fails at its offset.
                if sifted.readBytes > 0 { break }
                throw error
            }
            guard let piece else { return sifted.readBytes > 0 ? sifted : nil }
            guard let next = piece.place else {
                // The next batch is not below what may be read.
                (sifted.end, sifted.place) = (readable, nil)
                break
            }
            let lastBatchBytes = try keep(from: piece.bytes, in: &sifted, of: segment)
            // The batch that the end of a piece cuts is read twice, so a piece has room for several.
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

    /// Returns the size of the last batch of the piece.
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
