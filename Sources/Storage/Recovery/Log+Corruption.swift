package import Essentials
import Records

/// Handling of corruption found after a log was opened.
extension Log {
    /// Durably marks the log as corrupt from `offset` on (S4).
    ///
    /// The log then rejects appends, and is checked from its start when it is next opened.
    package func markCorrupt(at offset: Offset) throws(LogError) {
        try checkMayTruncate()
        let isMarked = unavailableReason != nil
        unavailableReason = .corrupt(at: offset)
        // A crash while the marker is rewritten would leave it empty.
        guard !isMarked else { return }
        try health.performIO { () throws(FileError) in
            try CorruptionMarker(logEndOffset: logEndOffset).write(in: directory, fileSystem)
        }
    }

    /// Returns the log to service after a full check has found no corruption.
    package func markHealthy() throws(LogError) {
        guard case .corrupt? = unavailableReason else { return }
        try health.performIO { () throws(FileError) in
            try CorruptionMarker.remove(in: directory, fileSystem)
        }
        unavailableReason = nil
    }

    /// Returns a search, for any thread, for the offset after the corrupt batch that contains `offset`.
    ///
    /// If the batch's header is unusable, that is the start of the next segment. The search returns `nil` if a read
    /// fails, which must not make valid records count as corrupt (S15).
    package func searchPastCorruption(_ offset: Offset) -> @Sendable () -> Offset? {
        let index = segmentIndex(for: offset)
        let (path, size) = (segments[index].path, segments[index].size)
        let end = index + 1 < segments.count ? segments[index + 1].baseOffset : logEndOffset
        return { [fileSystem] in
            do throws(FileError) {
                let file = try fileSystem.open(path, .readOnly)
                var scanner = BatchScanner(
                    file, from: 0, to: size, checksCRC: false, window: 1 << 16)
                while case .batch(let header, _) = try scanner.next() {
                    if header.baseOffset > offset { return min(header.baseOffset, end) }
                    if header.nextOffset > offset { return min(header.nextOffset, end) }
                }
                return end
            } catch {
                return error.isFileGone ? end : nil
            }
        }
    }

    /// The leader epoch of the last record below `offset`; `none` if the log has none there.
    package func epoch(before offset: Offset) -> LeaderEpoch {
        offset > logStartOffset ? epochs.epoch(at: offset + -1) : .none
    }

    /// Truncates a corrupt log at `offset`, or entirely if that fails, so that it accepts appends again.
    package func truncateCorruption(at offset: Offset) throws(LogError) {
        do throws(LogError) {
            guard offset >= logStartOffset else {
                return try truncateFully(andStartAt: offset)
            }
            try truncate(to: offset)
        } catch {
            switch error {
            case .io(let cause) where cause.isOutOfSpace: throw error
            case .io, .corruptBatch, .missingRecords, .unexpectedFile, .offsetOutOfRange:
                // The records below are unreadable too.
                try truncateFully(andStartAt: logStartOffset)
            default: throw error
            }
        }
    }
}
