import Essentials
import Records

/// Where the log's leader epochs begin, which is found out before any batch is judged by it.
extension LogRecovery {
    /// Goes by the epoch file, and by the headers of the batches that it may not know yet.
    ///
    /// - Parameter isClean: the file was written after the last batch was.
    mutating func findEpochs(isClean: Bool) throws(LogError) {
        let bytes = try? fileSystem.readFile("\(directory)/\(EpochCache.fileName)")
        storedEpochs = bytes.flatMap { EpochCache(decoding: $0) }
        var known = storedEpochs
        // A log's own file covers all its records. With another, the first batches would have no epoch.
        if known?.entries.first?.startOffset ?? .max > knownStart { known = nil }
        if let bytes, let file = known, !CheckpointText.hasChecksum(bytes), try !fits(file) {
            known = nil
        }
        if isClean, let known {
            epochs = known
            return
        }
        var survey = EpochSurvey(known: known ?? EpochCache(), below: checkpoint.recoveryPoint)
        try note(segments[(known == nil ? 0 : firstToCheck)...], in: &survey)
        if survey.isFileForeign {
            known = nil
            survey = EpochSurvey()
            try note(segments[...], in: &survey)
        }
        epochs = survey.epochs
        loneLastEpoch = survey.loneLastEpoch
    }

    /// Leaves what is true of the log as it was found.
    mutating func finishEpochs() {
        // Their records are lost, or they had none: nobody leads in them any more.
        if report.outcome != .trusted { epochs.truncate(to: logEndOffset) }
        epochs.advanceStart(to: logStartOffset)
        lastBatchEpoch = logEndOffset > logStartOffset ? epochs.epoch(at: logEndOffset + -1) : .none
        // Those above damage are still there; once it is cut off, the file is written anew.
        guard !report.isDamaged else { return }
        var stored = storedEpochs
        stored?.advanceStart(to: logStartOffset)
        report.rebuiltEpochs = stored != epochs && (hasEpochFile || !epochs.entries.isEmpty)
    }

    private var knownStart: Offset {
        max(checkpoint.logStartOffset ?? 0, segments.first?.baseOffset ?? 0)
    }

    private mutating func note(
        _ segments: ArraySlice<Segment>, in survey: inout EpochSurvey
    ) throws(LogError) {
        failedReads = [:]
        for segment in segments {
            var end = 0
            do throws(LogError) {
                var scanner = try segment.scanner(from: segment.start, checksCRC: false)
                // What follows damage in the segment is not read by anybody.
                while case .batch(let header, let position) = try io({ () throws(FileError) in
                    try scanner.nextTryingTwice()
                }) {
                    survey.note(header)
                    end = position + header.totalSize
                }
            } catch {
                // S15: epochs that were collected around a failed read are incomplete. Only a recovery that
                // checks every segment, and ends the log at this place, may go on with them.
                guard locatesUnreadable, error.isUnreadable else { throw error }
                failedReads[segment.baseOffset] = SegmentWalk.FailedRead(
                    position: end, error: error)
            }
        }
    }

    /// Whether each epoch starts where `cache`, which has no checksum, says.
    ///
    /// Since epochs never fall along a log, the batches on both sides of each start tell.
    private func fits(_ cache: EpochCache) throws(LogError) -> Bool {
        var before = LeaderEpoch.none
        for entry in cache.entries {
            let start = entry.startOffset
            if start > knownStart {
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

    /// The batch with the record at `offset`.
    private func batch(with offset: Offset) throws(LogError) -> RecordBatchHeader? {
        guard let segment = segments.last(where: { $0.baseOffset <= offset }) else { return nil }
        do throws(LogError) {
            let start = try segment.loadIndex().place(for: offset)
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
