package import Essentials
package import NIOCore
package import Records

/// The batches of a log range that may match a filter.
package struct FilteredRead: Sendable {
    /// Whole batches, in offset order.
    package var batches = ByteBuffer()
    /// The end of the scanned range.
    package var end: Offset
    package var readBytes = 0
    /// The location of the next batch.
    var location: ReadLocation?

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
    package func readFiltered(
        from offset: Offset, below end: Offset, readable: Offset, filter: RecordFilter,
        maxReadBytes: Int, maxKeptBytes: Int
    ) throws(LogError) -> LogRead<FilteredRead> {
        if unavailableReason == .closed { throw .closed }
        // Retention may have removed records since the search started.
        let offset = max(offset, logStartOffset)
        let readable = min(readable, logEndOffset)
        guard offset < min(end, readable) else { return .found(nil) }
        let index = segmentIndex(for: offset)
        let search = FilterSearch(
            offset: offset, end: end, readable: readable, segmentEnd: endOffset(ofSegment: index),
            logEnd: logEndOffset, epochs: epochs, indexInterval: config.indexIntervalBytes,
            filter: filter, maxReadBytes: maxReadBytes, maxKeptBytes: maxKeptBytes)
        let segment = segments[index]
        if let time = filter.fromTime, let newest = segment.maxTimestamp, newest < time {
            return .found(FilteredRead(end: search.segmentEnd))
        }
        let part = segment.part(for: search, start: search.cachedStart(in: segment, of: self))
        return .needsDisk(
            ColdRead(search: search, fileSystem: fileSystem, generation: generation, parts: [part]))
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
private struct FilterSearch: LogSearch {
    let offset: Offset
    let end: Offset
    let readable: Offset
    let segmentEnd: Offset
    let logEnd: Offset
    let epochs: EpochCache
    let indexInterval: Int
    let filter: RecordFilter
    let maxReadBytes: Int
    let maxKeptBytes: Int

    /// A chunk of this size is still in the CPU cache when it is verified and searched.
    private static let chunkBytes = 256 << 10
    private static let maxChunkBytes = 4 << 20

    let segmentsPerColdRead = 1

    var failure: LogError? { .missingRecords(from: offset, to: segmentEnd) }

    func restart(in log: Log) throws(LogError) -> LogRead<FilteredRead> {
        try log.readFiltered(
            from: offset, below: end, readable: readable, filter: filter,
            maxReadBytes: maxReadBytes, maxKeptBytes: maxKeptBytes)
    }

    func isInRange(_ log: Log) -> Bool { offset >= log.logStartOffset }

    /// Only this segment is searched: it has a result or is missing records.
    func endSegmentIndex(in log: Log, from first: Int) -> Int { first }

    func mayHaveResult(_ segment: Segment) -> Bool { true }

    func cachedStart(in segment: Segment, of log: Log) -> BatchLocation? {
        search(from: offset, maxBytes: 0).cachedStart(in: segment, of: log)
    }

    func cacheResult(_ filtered: FilteredRead, in log: Log) {
        if let location = filtered.location, filtered.end < log.logEndOffset {
            log.readLocations.record(location, of: filtered.end, generation: log.generation)
        }
    }

    func start(in index: SegmentIndex) -> BatchLocation {
        index.location(for: max(offset, filter.fromTime.map(index.offset(before:)) ?? offset))
    }

    func scan(in segment: SegmentReader) throws(LogError) -> FilteredRead? {
        if let time = filter.fromTime, try segment.maxTimestamp() < time {
            return FilteredRead(end: segmentEnd)
        }
        var location = try segment.start(of: self)
        var filtered = FilteredRead(end: offset)
        var chunkBytes = Self.chunkBytes
        repeat {
            let search = search(from: filtered.end, maxBytes: min(chunkBytes, maxReadBytes))
            let chunk: ReadBatches?
            do throws(LogError) {
                chunk = try search.scan(in: segment.starting(at: location))
            } catch {
                // Return the valid batches before it; the next scan starts at this batch and fails.
                if filtered.readBytes > 0 { break }
                throw error
            }
            guard let chunk else { return filtered.readBytes > 0 ? filtered : nil }
            guard let next = chunk.location else {
                // The next batch is not below `readable`.
                (filtered.end, filtered.location) = (readable, nil)
                break
            }
            let lastBatchBytes = try keep(from: chunk.bytes, in: &filtered, of: segment)
            // A batch that spans two chunks is read twice, so a chunk should hold several.
            chunkBytes = min(max(Self.chunkBytes, lastBatchBytes * 4), Self.maxChunkBytes)
            (filtered.end, filtered.location) = (chunk.end, next)
            location = BatchLocation(position: next.position, expected: .baseOffset(chunk.end))
        } while filtered.end < min(end, segmentEnd) && filtered.readBytes < maxReadBytes
            && filtered.batches.readableBytes < maxKeptBytes
        return filtered
    }

    private func search(from offset: Offset, maxBytes: Int) -> BatchSearch {
        BatchSearch(
            offset: offset, end: readable, logEnd: logEnd, epochs: epochs, maxBytes: maxBytes,
            indexInterval: indexInterval, prefetches: false)
    }

    /// Keeps the chunk's matching batches, and returns the size of its last batch.
    private func keep(
        from chunk: ByteBuffer, in filtered: inout FilteredRead, of segment: SegmentReader
    ) throws(LogError) -> Int {
        do throws(RecordError) {
            return try chunk.withUnsafeReadableBytes { bytes throws(RecordError) in
                var (start, size) = (0, 0)
                while start < bytes.count {
                    let rest = UnsafeRawBufferPointer(rebasing: bytes[start...])
                    let header = try RecordBatchHeader(parsing: rest)
                    size = header.totalSize
                    let batch = UnsafeRawBufferPointer(rebasing: rest.prefix(size))
                    if header.baseOffset < end, filter.mayMatch(header, batch) {
                        filtered.batches.writeBytes(batch)
                    }
                    start += size
                }
                filtered.readBytes += bytes.count
                return size
            }
        } catch {
            throw .corruptBatch(segment: segment.path, position: 0, error)
        }
    }
}
