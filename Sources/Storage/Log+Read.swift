package import Essentials
package import NIOCore

/// Reads.
///
/// `read` and `offset(forTimestamp:below:)` block on the disk. `readCached` and `findCached` return a result from
/// memory, or a `ColdRead` to be performed on another thread and passed to `resume`.
extension Log {
    /// Reads whole batches, starting with the one that contains `offset`.
    ///
    /// Returns at least one batch, even if it is larger than `maxBytes`, unless there is none below `end`. The result
    /// may stop before either bound, and stops before a corrupt batch. A placeholder that extends past `end` is
    /// shortened.
    /// - Throws: `LogError.offsetOutOfRange` outside log start offset ... log end offset; `corruptBatch` or
    ///   `missingRecords` if the batch with `offset`, or one before it, is corrupt.
    package func read(
        from offset: Offset, below end: Offset, maxBytes: Int
    ) throws(LogError) -> ByteBuffer {
        let read = try readCached(from: offset, below: end, maxBytes: maxBytes)
        return try wait(for: read)?.bytes ?? ByteBuffer()
    }

    /// Reads like `read`, but only from memory; finds `nil` if there is no batch below `end`.
    package func readCached(
        from offset: Offset, below end: Offset, maxBytes: Int
    ) throws(LogError) -> LogRead<ReadBatches> {
        if unavailableReason == .closed { throw .closed }
        guard offset >= logStartOffset, offset <= logEndOffset else {
            throw .offsetOutOfRange(offset, valid: logStartOffset...logEndOffset)
        }
        let end = min(end, logEndOffset)
        guard offset < end else { return .found(nil) }
        if let batches = tailCache.read(from: offset, below: end, maxBytes: maxBytes) {
            return .found(batches)
        }
        let search = BatchSearch(
            offset: offset, end: end, logEnd: logEndOffset, epochs: epochs, maxBytes: maxBytes,
            indexInterval: config.indexIntervalBytes)
        return try runSearch(for: search, from: segmentIndex(for: offset))
    }

    /// Returns the offset and timestamp of the first record below `end` with a timestamp of at least `timestamp`.
    package func offset(
        forTimestamp timestamp: Int64, below end: Offset
    ) throws(LogError) -> (Offset, Int64)? {
        let read = try findCached(timestamp: timestamp, below: end)
        return try wait(for: read).map { ($0.offset, $0.timestamp) }
    }

    /// Searches like `offset(forTimestamp:below:)`, but only in memory and from `start` on.
    package func findCached(
        timestamp: Int64, from start: Offset = 0, below end: Offset
    ) throws(LogError) -> LogRead<TimedOffset> {
        if unavailableReason == .closed { throw .closed }
        let start = max(start, logStartOffset)
        let end = min(end, logEndOffset)
        guard start < end else { return .found(nil) }
        let search = TimeSearch(timestamp: timestamp, offsets: start..<end, epochs: epochs)
        return try runSearch(for: search, from: segmentIndex(for: start))
    }

    /// Resumes a search with the outcome of its `ColdRead`.
    ///
    /// S14: a reader never sees a splice of truncated and new data. The search restarts if the log was truncated, or a
    /// segment was removed or replaced, during the read.
    package func resume<Output>(
        _ outcome: ColdRead<Output>.Outcome
    ) throws(LogError) -> LogRead<Output> {
        if unavailableReason == .closed { throw .closed }
        let search = outcome.read.search
        guard let next = adopt(outcome.read), search.isInRange(self) else {
            return try search.restart(in: self)
        }
        if let output = try outcome.result.get() {
            search.cacheResult(output, in: self)
            return .found(output)
        }
        return try runSearch(for: search, from: next)
    }

    /// Performs any disk reads on the calling thread.
    private func wait<Output>(for read: LogRead<Output>) throws(LogError) -> Output? {
        var read = read
        while true {
            switch read {
            case .found(let output): return output
            case .needsDisk(let cold): read = try resume(cold.perform())
            }
        }
    }

    /// Runs a search over the segments from index `first` on, without blocking.
    func runSearch<Output>(
        for search: some LogSearch<Output>, from first: Int
    ) throws(LogError) -> LogRead<Output> {
        let end = search.endSegmentIndex(in: self, from: first)
        for index in first..<max(first, end) {
            let segment = segments[index]
            guard search.mayHaveResult(segment) else { continue }
            let start = search.cachedStart(in: segment, of: self)
            let reader = SegmentReader(segment, mayBlock: false, start: start)
            do throws(LogError) {
                let output = try search.scan(in: reader)
                markRecentlyRead(segment)
                if let output {
                    search.cacheResult(output, in: self)
                    return .found(output)
                }
            } catch {
                // The index may be wrong rather than the batches, and rebuilding it needs the disk.
                guard error == .io(.wouldBlock) || error.isCorruption else { throw error }
                let parts = segments[index..<min(end, index + search.segmentsPerColdRead)]
                return .needsDisk(
                    ColdRead(
                        search: search, fileSystem: fileSystem, generation: generation,
                        parts: parts.map { part in
                            part.part(for: search, start: part === segment ? start : nil)
                        }))
            }
        }
        if let error = search.failure { throw error }
        return .found(nil)
    }

    /// Adopts the files and indexes that a `ColdRead` loaded, and returns the next segment's index or `nil` if stale.
    private func adopt<Output>(_ read: ColdRead<Output>) -> Int? {
        guard read.generation == generation else { return nil }
        var next: Int?
        for part in read.parts {
            let index = segmentIndex(for: part.baseOffset)
            guard segments[index].identity === part.identity else { return nil }
            segments[index].adopt(part)
            markRecentlyRead(segments[index])
            next = index + 1
        }
        return next
    }

    /// Verifies every batch, and returns the first corruption or failed read with the end of the last valid batch.
    ///
    /// - Throws: if the check fails for a reason other than this disk.
    package func verify() throws(LogError) -> (at: Offset, LogError)? {
        var expected: Offset?
        for segment in segments {
            if let expected, segment.baseOffset != expected {
                return (expected, .missingRecords(from: expected, to: segment.baseOffset))
            }
            var walk = SegmentWalk(segment, epochs: epochs, checksCRC: true)
            walk.logStart = logStartOffset
            do throws(LogError) {
                try walk.run()
            } catch {
                guard case .io(let cause) = error, cause.isDiskFault else { throw error }
                return (walk.nextOffset, error)
            }
            if let corruption = walk.corruption { return (walk.nextOffset, corruption) }
            expected = walk.nextOffset
        }
        if let expected, expected < logEndOffset {
            return (expected, .missingRecords(from: expected, to: logEndOffset))
        }
        return nil
    }
}
