import Essentials
import Records

/// Recovery of leader epochs, which precedes the validation of batches against them.
extension LogRecovery {
    /// Derives the epochs from the epoch file and the headers of the batches that it may not cover.
    ///
    /// - Parameter isClean: whether the file was written after the last batch.
    mutating func recoverEpochs(isClean: Bool) throws(LogError) {
        let bytes = try? fileSystem.readFile("\(directory)/\(EpochCache.fileName)")
        storedEpochs = bytes.flatMap { EpochCache(decoding: $0) }
        var known = storedEpochs
        // A log's own file covers all its records. With another, the first batches would have no epoch.
        if known?.entries.first?.startOffset ?? .max > retainedStartOffset { known = nil }
        if let bytes, let file = known, !CheckpointText.hasChecksum(bytes),
            try !matchesBatches(file)
        {
            known = nil
        }
        if isClean, let known {
            epochs = known
            return
        }
        var scan = EpochScan(known: known ?? EpochCache(), below: checkpoint.recoveryPoint)
        try scanHeaders(segments[(known == nil ? 0 : firstSegmentToCheck)...], in: &scan)
        if scan.isFileFromOtherLog {
            known = nil
            scan = EpochScan()
            try scanHeaders(segments[...], in: &scan)
        }
        epochs = scan.epochs
        unconfirmedLastEpoch = scan.unconfirmedLastEpoch
    }

    /// Trims the epochs to the recovered log.
    mutating func trimEpochs() {
        // Epochs past the end are lost or empty, and no longer have a leader.
        if report.outcome != .trusted { epochs.truncate(to: logEndOffset) }
        epochs.advanceStart(to: logStartOffset)
        lastBatchEpoch = logEndOffset > logStartOffset ? epochs.epoch(at: logEndOffset + -1) : .none
        // The records above the corruption still exist; their truncation rewrites the file.
        guard !report.isCorrupt else { return }
        var stored = storedEpochs
        stored?.advanceStart(to: logStartOffset)
        report.rebuiltEpochs = stored != epochs && (hasEpochFile || !epochs.entries.isEmpty)
    }

    private var retainedStartOffset: Offset {
        max(checkpoint.logStartOffset ?? 0, segments.first?.baseOffset ?? 0)
    }

    private mutating func scanHeaders(
        _ segments: ArraySlice<Segment>, in scan: inout EpochScan
    ) throws(LogError) {
        failedReads = [:]
        for segment in segments {
            var end = 0
            do throws(LogError) {
                var scanner = try segment.scanner(from: segment.start, checksCRC: false)
                // Nothing reads the rest of a segment after corruption.
                while case .batch(let header, let position) = try io({ () throws(FileError) in
                    try scanner.nextWithRetry()
                }) {
                    scan.record(header)
                    end = position + header.totalSize
                }
            } catch {
                // S15: epochs collected around a failed read are incomplete. Only a recovery that checks every segment,
                // and ends the log at this position, may use them.
                guard stopsAtUnreadableBatch, error.isUnreadable else { throw error }
                failedReads[segment.baseOffset] = SegmentWalk.FailedRead(
                    position: end, error: error)
            }
        }
    }

    /// Whether an epoch file without a checksum matches the batches.
    ///
    /// Epochs never fall along a log, so checking the batches on both sides of each boundary suffices.
    private func matchesBatches(_ cache: EpochCache) throws(LogError) -> Bool {
        var before = LeaderEpoch.none
        for entry in cache.entries {
            let start = entry.startOffset
            if start > retainedStartOffset {
                guard let batch = try batch(with: start + -1), batch.nextOffset == start,
                    batch.leaderEpoch == before
                else { return false }
            }
            // The last one may be empty.
            if let batch = try batch(with: start) {
                guard batch.leaderEpoch == entry.epoch else { return false }
            }
            before = entry.epoch
        }
        return true
    }

    /// Returns the header of the batch that contains `offset`.
    private func batch(with offset: Offset) throws(LogError) -> RecordBatchHeader? {
        guard let segment = segments.last(where: { $0.baseOffset <= offset }) else { return nil }
        do throws(LogError) {
            let start = try segment.loadIndex().location(for: offset)
            var scanner = try segment.scanner(from: start, checksCRC: false, window: 4_096)
            while case .batch(let header, _) = try io({ () throws(FileError) in
                try scanner.next()
            }) {
                if header.nextOffset > offset { return header }
            }
            return nil
        } catch {
            guard case .corruptBatch = error else { throw error }
            return nil
        }
    }
}
