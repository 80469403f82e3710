package import Essentials
import Records

extension Log {
    /// Durably truncates the log to `offset`, or to the start of the batch that contains it.
    ///
    /// Leader epochs that start at or above the new end are dropped, even if no records are. A corrupt log that is
    /// truncated to the corruption or below accepts appends again. If the log start offset lies within that batch, the
    /// log is left empty at the log start offset.
    package func truncate(to offset: Offset) throws(LogError) {
        try checkMayTruncate()
        guard offset >= logStartOffset else {
            throw .offsetOutOfRange(offset, valid: logStartOffset...logEndOffset)
        }
        let isCorrupt = unavailableReason != nil
        guard offset < logEndOffset || isCorrupt else {
            if epochs.truncate(to: logEndOffset) { try finishTruncation() }
            return
        }
        let number = segmentIndex(for: offset)
        let segment = segments[number]
        let (position, end) = try truncationPoint(of: segment, at: min(offset, logEndOffset))
        guard end >= logStartOffset else { return try truncateFully(andStartAt: logStartOffset) }
        // Resolve a swap first, because it could remove a new segment with a reused name.
        try health.performIO { () throws(FileError) in try files.resolveSwap() }
        // Lower the checkpoints first, or a crash would leave a log shorter than they claim.
        try store?.willTruncate(folder, to: end, generation: generation + 1)
        compactedTo = compactedTo.map { min($0, end) }
        generation += 1
        if pendingLogStart != nil || isCorrupt {
            // The checkpointed log start may be above the new end, and the log may grow past it again.
            try store?.setLogStart(folder, to: logStartOffset)
            pendingLogStart = nil
        }
        tailCache.truncate(to: end)
        // Before the files change: if that fails halfway, `abandon` must not expect the old records.
        logEndOffset = end
        durableOffset = min(durableOffset, end)
        do throws(LogError) {
            try io { () throws(FileError) in try producers.prepareTruncation(to: end) }
            try removeSegments(after: number)
            try segment.truncate(to: position)
        } catch {
            throw goOffline(error)
        }
        // S11: the epoch cache matches the log after every truncation.
        epochs.truncate(to: end)
        lastBatchEpoch = end > logStartOffset ? epochs.epoch(at: end + -1) : .none
        do throws(LogError) {
            try rebuildProducers()
        } catch {
            throw goOffline(error)
        }
        try finishTruncation()
    }

    /// Durably empties the log and its epochs, and restarts it at `offset`.
    ///
    /// A crash leaves either the old log or the new one. A failure leaves the old log, or takes it offline.
    package func truncateFully(andStartAt offset: Offset) throws(LogError) {
        try checkMayTruncate()
        // Finish pending removals first: a retired segment may have the new segment's name.
        try health.performIO { () throws(FileError) in
            _ = try files.renameRetired()
            try files.resolveSwap()
        }
        try store?.willTruncate(folder, to: 0, generation: generation + 1)
        compactedTo = nil
        generation += 1
        let new = SegmentName(offset)
        let prepared = "\(directory)/\(new.log)\(LogRecovery.fullTruncationSuffix)"
        do throws(LogError) {
            // The old log's producer state does not apply to the new one.
            try io { () throws(FileError) in try producers.prepareTruncation(to: -1) }
            // Checkpointing the log start offset is the commit point: from then on the new segment is the whole log.
            try health.performIO { () throws(FileError) in
                _ = try fileSystem.open(prepared, .create)
                try files.sync()
            }
            try store?.setLogStart(folder, to: offset)
        } catch {
            guard health.failure == nil else { throw error }
            do throws(FileError) {
                try fileSystem.remove(prepared)
                // The file must not reappear when the log later does start at this offset.
                try fileSystem.syncDirectory(directory)
            } catch let failure {
                throw goOffline(.offline("\(error); then \(failure)"))
            }
            throw error
        }
        pendingLogStart = nil
        tailCache.removeAll()
        do throws(FileError) {
            // List the folder, to include leftovers of an earlier failed removal.
            let names = try fileSystem.contents(of: directory).filter { $0.hasSuffix(".log") }
            for name in names.reversed().compactMap({ SegmentName($0) }) {
                for file in [name.offsetIndex, name.timeIndex, name.log] {
                    try fileSystem.remove("\(directory)/\(file)")
                }
            }
            // S3: truncated data never comes back. Sync first, or recovery could take restored old segments for the
            // log.
            try fileSystem.syncDirectory(directory)
            try fileSystem.rename(prepared, to: "\(directory)/\(new.log)")
            try fileSystem.syncDirectory(directory)
        } catch {
            throw goOffline(.io(error))
        }
        let indexInterval = config.indexIntervalBytes
        segments = [
            Segment(
                baseOffset: offset, directory: directory, size: 0, durableSize: 0,
                index: SegmentIndex(baseOffset: offset, indexInterval: indexInterval),
                fileSystem: fileSystem, indexInterval: indexInterval)
        ]
        quarantinedSegments = []
        clearProducerState()
        directoryChanges.durable = directoryChanges.made
        logStartOffset = offset
        logEndOffset = offset
        durableOffset = offset
        epochs.removeAll()
        lastBatchEpoch = .none
        try finishTruncation()
    }

    func checkMayTruncate() throws(LogError) {
        try health.check()
        guard let unavailableReason else { return }
        // Truncation is how a corrupt log is repaired.
        guard case .corrupt = unavailableReason else { throw unavailableReason }
    }

    /// Returns the last batch boundary in `segment` at or below `offset`.
    private func truncationPoint(
        of segment: Segment, at offset: Offset
    ) throws(LogError) -> (position: Int, end: Offset) {
        guard offset > segment.baseOffset else { return (0, offset) }
        if unavailableReason == nil, let index = try? segment.loadIndex(),
            let found = try? truncationPoint(
                of: segment, at: offset, from: index.location(for: offset))
        {
            return found
        }
        // The index may be wrong, or corruption above `offset` may prevent rebuilding it.
        return try truncationPoint(of: segment, at: offset, from: segment.start)
    }

    /// Reads only below `offset`, because corruption above is truncated anyway.
    private func truncationPoint(
        of segment: Segment, at offset: Offset, from start: BatchLocation
    ) throws(LogError) -> (position: Int, end: Offset) {
        var scanner = try segment.scanner(from: start, epochs: epochs, checksCRC: false)
        while true {
            switch try io({ () throws(FileError) in try scanner.next() }) {
            case .batch(let header, let position):
                if header.nextOffset > offset { return (position, header.baseOffset) }
                if header.nextOffset == offset { return (position + header.totalSize, offset) }
            case .end:
                throw .missingRecords(from: segment.baseOffset, to: offset)
            case .invalid(let error, let position):
                throw .corruptBatch(segment: segment.path, position: position, error)
            }
        }
    }

    /// Durably removes the segments after index `number`, and the quarantined ones.
    private func removeSegments(after number: Int) throws(LogError) {
        guard segments.count > number + 1 || !quarantinedSegments.isEmpty else { return }
        try io { () throws(FileError) in
            // Newest first, so that a crash leaves no gap.
            for name in quarantinedSegments.reversed() {
                for file in [name.offsetIndex, name.timeIndex, name.log] {
                    try fileSystem.remove("\(directory)/\(file)")
                }
            }
            quarantinedSegments = []
            while segments.count > number + 1 {
                try active.remove()
                segments.removeLast()
            }
            try fileSystem.syncDirectory(directory)
        }
    }

    /// Completes a truncation; a failure takes the log offline, because it cannot be rolled back.
    private func finishTruncation() throws(LogError) {
        epochsChanged(from: -1)
        do throws(FileError) {
            // Write at once, or the old epochs would be applied to the records appended next.
            try files.writeEpochs(epochs.encoded, version: epochsVersion)
            guard unavailableReason != nil else { return }
            try CorruptionMarker.remove(in: directory, fileSystem)
        } catch {
            throw goOffline(.io(error))
        }
        unavailableReason = nil
    }
}
