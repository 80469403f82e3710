package import Essentials
package import NIOCore
package import Records

extension Log {
    /// Appends a client's batches, assigning offsets and the leader epoch, and returns their offsets.
    ///
    /// `batches` must have passed `RecordBatches.validateForAppend`, which returns `headers`.
    @discardableResult
    package func appendAsLeader(
        _ batches: ByteBuffer, headers: [RecordBatchHeader], leaderEpoch: LeaderEpoch
    ) throws(LogError) -> Range<Offset> {
        try checkWritable()
        guard leaderEpoch >= epochs.latest else {
            throw .epochDecreased(from: epochs.latest, to: leaderEpoch)
        }
        var batches = batches
        var headers = headers
        // P14: offsets are assigned from the log end, so a later append follows every acknowledged one.
        var next = logEndOffset
        var index = batches.readerIndex
        for number in headers.indices {
            RecordBatchHeader.stamp(
                &batches, at: index, baseOffset: next, leaderEpoch: leaderEpoch)
            headers[number].baseOffset = next
            headers[number].leaderEpoch = leaderEpoch
            next = headers[number].nextOffset
            index += headers[number].totalSize
        }
        invariant(
            index == batches.writerIndex,
            "headers of \(index - batches.readerIndex) bytes for \(batches.readableBytes)")
        let range = try append(batches, headers)
        tailCache.append(batches, offsets: range, config: config)
        return range
    }

    /// Shrinks the cache of recent batches to this log's share, which falls as more logs are opened.
    package func trimTailCache() { tailCache.trim(to: config) }

    /// Validates and appends batches fetched from the leader, and returns their offsets.
    ///
    /// P10: CRC, length and continuity are checked, epochs never fall, and no batch may be newer than `limit`, the
    /// epoch that the replica follows.
    @discardableResult
    package func appendAsFollower(
        _ batches: ByteBuffer, leaderEpoch limit: LeaderEpoch? = nil
    ) throws(LogError) -> Range<Offset> {
        try checkWritable()
        let headers: [RecordBatchHeader]
        do throws(RecordError) {
            headers = try RecordBatches.headers(of: batches)
        } catch {
            throw .refused(error)
        }
        guard let first = headers.first else { throw .refused(.noBatches) }
        // A log restarted at its leader's log start offset may start within a batch.
        let startsWithin =
            logStartOffset == logEndOffset && first.baseOffset < logEndOffset
            && first.nextOffset > logEndOffset
        var next = startsWithin ? first.baseOffset : logEndOffset
        // Ignore a local empty epoch, from a leadership without appends.
        var epoch = lastBatchEpoch
        for header in headers {
            guard header.baseOffset == next else {
                throw .notContiguous(expected: next, found: header.baseOffset)
            }
            guard header.leaderEpoch >= epoch else {
                throw .epochDecreased(from: epoch, to: header.leaderEpoch)
            }
            if let limit, header.leaderEpoch > limit {
                throw .epochTooNew(header.leaderEpoch, limit: limit)
            }
            epoch = header.leaderEpoch
            next = header.nextOffset
        }
        let range =
            startsWithin
            ? try appendStraddlingLogStart(batches, headers, from: first.baseOffset)
            : try appendAtLogEnd(batches, headers, firstEpoch: first.leaderEpoch)
        // Caching these bytes would retain the whole fetch response, with other partitions' batches.
        tailCache.removeAll()
        return range
    }

    /// Appends at the log end, dropping a newer empty epoch if there is one.
    private func appendAtLogEnd(
        _ batches: ByteBuffer, _ headers: [RecordBatchHeader], firstEpoch: LeaderEpoch
    ) throws(LogError) -> Range<Offset> {
        let known = epochs
        let dropsEmptyEpoch = firstEpoch < epochs.latest && epochs.truncate(to: logEndOffset)
        do throws(LogError) {
            let range = try append(batches, headers)
            if dropsEmptyEpoch { epochsChanged(from: range.lowerBound) }
            return range
        } catch {
            epochs = known
            throw error
        }
    }

    /// Appends to an empty log a batch that starts at `base`, below the log start offset.
    ///
    /// A segment starts at its first batch, so this needs a new one. The empty segment is kept until the batches are
    /// written, so that a failure leaves the log unchanged and recovery finds one of the two.
    private func appendStraddlingLogStart(
        _ batches: ByteBuffer, _ headers: [RecordBatchHeader], from base: Offset
    ) throws(LogError) -> Range<Offset> {
        let start = logStartOffset
        if segments.count > 1 || active.baseOffset != start || active.size > 0 {
            // Remove what is left of the records below the log start.
            try truncateFully(andStartAt: start)
        }
        // Finish pending removals first: a retired segment may have the new segment's name.
        try health.performIO { () throws(FileError) in
            _ = try files.renameRetired()
            try files.resolveSwap()
        }
        // As for a truncation, because the new records are below the checkpointed recovery point.
        try store?.setLogStart(folder, to: start)
        try store?.willTruncate(folder, to: 0, generation: generation + 1)
        compactedTo = nil
        generation += 1
        let empty = active
        let known = epochs
        let segment = try io { () throws(FileError) in
            try Segment.create(
                baseOffset: base, directory: directory, fileSystem: fileSystem,
                indexInterval: config.indexIntervalBytes)
        }
        segments = [segment]
        epochs.removeAll()
        do throws(LogError) {
            let range = try append(batches, headers)
            // Recovery takes a bad batch below the log start for corruption, so this one must not be torn.
            try health.performIO { () throws(FileError) in try segment.open().sync() }
            try io { () throws(FileError) in try empty.remove() }
            directoryChanges.made += 1
            epochsChanged(from: -1)
            durableOffset = min(durableOffset, base)
            return range
        } catch {
            guard logEndOffset == start, unavailableReason == nil else { throw goOffline(error) }
            do throws(FileError) {
                try segment.remove()
            } catch let failure {
                throw goOffline(.offline("\(error); then \(failure)"))
            }
            segments = [empty]
            epochs = known
            throw error
        }
    }

    private func append(
        _ batches: ByteBuffer, _ headers: [RecordBatchHeader]
    ) throws(LogError) -> Range<Offset> {
        guard let first = headers.first, let last = headers.last else {
            return logEndOffset..<logEndOffset
        }
        let segmentCount = segments.count
        let started = active
        let mark = try started.mark()
        do throws(LogError) {
            var start = 0
            var position = batches.readerIndex
            while start < headers.count {
                // At least one batch, and as many more as fit in the segment.
                try rollIfFull(for: headers[start])
                var end = start
                var bytes = 0
                repeat {
                    bytes += headers[end].totalSize
                    end += 1
                } while end < headers.count
                    && fits(headers[end], after: bytes, first: headers[start])
                try write(batches, position..<(position + bytes), headers[start..<end])
                position += bytes
                start = end
            }
        } catch {
            if segments.count == segmentCount, started.size == mark.size {
                if case .offline = error { throw goOffline(error) }
                throw error
            }
            try undoAppend(error, segmentCount: segmentCount, started, mark)
            throw error
        }
        let range = first.baseOffset..<last.nextOffset
        logEndOffset = range.upperBound
        lastBatchEpoch = last.leaderEpoch
        for header in headers where header.leaderEpoch > epochs.latest {
            assignEpoch(header.leaderEpoch, startOffset: header.baseOffset)
        }
        updateProducers(batches, headers, firstNew: segmentCount)
        return range
    }

    private func write(
        _ batches: ByteBuffer, _ range: Range<Int>, _ headers: ArraySlice<RecordBatchHeader>
    ) throws(LogError) {
        let from = range.lowerBound - batches.readerIndex
        let segment = active
        try batches.withUnsafeReadableBytes { bytes throws(LogError) in
            try segment.append(
                UnsafeRawBufferPointer(rebasing: bytes[from..<(from + range.count)]),
                headers: headers)
        }
    }

    /// Rolls back a partly written append (S8: appends fail whole).
    private func undoAppend(
        _ failure: LogError, segmentCount: Int, _ started: Segment,
        _ mark: (size: Int, index: SegmentIndex.Mark)
    ) throws(LogError) {
        do throws(FileError) {
            while segments.count > segmentCount {
                try active.remove()
                segments.removeLast()
            }
            try started.undo(to: mark)
        } catch {
            throw goOffline(.offline("\(failure); then \(error)"))
        }
        if case .offline = failure { throw goOffline(failure) }
    }
}
