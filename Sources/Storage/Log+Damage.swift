package import Essentials
import Records

/// Logs whose records are found damaged after they were opened.
extension Log {
    /// Takes the log out of use, durably: it takes no records, and is checked from its start when it is
    /// next opened.
    ///
    /// - Parameter offset: all below is good.
    package func markDamaged(at offset: Offset) throws(LogError) {
        try checkMayTruncate()
        let isMarked = refusal != nil
        refusal = .damaged(at: offset)
        // A crash while the marker is written again would leave it empty.
        guard !isMarked else { return }
        try health.watch { () throws(FileError) in
            try DamageMarker(logEndOffset: logEndOffset).write(in: directory, fileSystem)
        }
    }

    /// Takes the log into use again: all of it was looked through, and nothing is wrong.
    package func markSound() throws(LogError) {
        guard case .damaged? = refusal else { return }
        try health.watch { () throws(FileError) in
            try DamageMarker.remove(in: directory, fileSystem)
        }
        refusal = nil
    }

    /// Makes a search for where reading can go on behind the batch with the record at `offset`, which is
    /// damaged; to be performed on any thread.
    ///
    /// Behind a batch that does not even tell where it ends, that is where the next segment starts. The search
    /// returns `nil` if a read fails, which must not make good records count as corrupt (S15).
    package func searchBehind(_ offset: Offset) -> @Sendable () -> Offset? {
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
                return error.isOfLostFile ? end : nil
            }
        }
    }

    /// The leader epoch of the last record below `offset`; `none` if the log has none there.
    package func epoch(before offset: Offset) -> LeaderEpoch {
        offset > logStartOffset ? epochs.epoch(at: offset + -1) : .none
    }

    /// Makes a damaged log one that takes appends, and ends where the damage starts; an empty one if
    /// that is all that can be done.
    package func cutDamage(at offset: Offset) throws(LogError) {
        do throws(LogError) {
            guard offset >= logStartOffset else {
                return try truncateFully(andStartAt: offset)
            }
            try truncate(to: offset)
        } catch {
            switch error {
            case .io(let cause) where cause.isOutOfSpace: throw error
            case .io, .corruptBatch, .missingRecords, .unexpectedFile, .offsetOutOfRange:
                // What lies below can't be read either.
                try truncateFully(andStartAt: logStartOffset)
            default: throw error
            }
        }
    }
}
