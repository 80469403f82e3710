package import Essentials
import Records

extension Log {
    /// Cuts the log so that it ends at `offset`, or at the start of the batch that `offset` is in.
    ///
    /// The cut is durable when this returns. Leader epochs that would start at the new end or above
    /// are forgotten, also when nothing else is cut off. A damaged log that is truncated to where the
    /// damage starts, or below, takes appends again. If the log start lies within that batch, the log is
    /// left empty, to go on at the log start.
    package func truncate(to offset: Offset) throws(LogError) {
        try checkMayTruncate()
        guard offset >= logStartOffset else {
            throw .offsetOutOfRange(offset, valid: logStartOffset...logEndOffset)
        }
        let isDamaged = refusal != nil
        guard offset < logEndOffset || isDamaged else {
            if epochs.truncate(to: logEndOffset) { try finishCut() }
            return
        }
        let number = segmentIndex(for: offset)
        let segment = segments[number]
        let (position, end) = try cut(of: segment, at: min(offset, logEndOffset))
        guard end >= logStartOffset else { return try truncateFully(andStartAt: logStartOffset) }
        // Before a segment can get a name that a swap is to remove.
        try health.watch { () throws(FileError) in try files.resolveSwap() }
        // First, or a crash would leave a log shorter than what is said to be known of it.
        try store?.willTruncate(folder, to: end, generation: generation + 1)
        compactedTo = compactedTo.map { min($0, end) }
        generation += 1
        if startBeingNoted != nil || isDamaged {
            // What is noted may lie above the new end, and the log may grow past it again.
            try store?.setLogStart(folder, to: logStartOffset)
            startBeingNoted = nil
        }
        recent.truncate(to: end)
        // Before the files change: if that fails halfway, `abandon` must not expect the old records.
        logEndOffset = end
        durableOffset = min(durableOffset, end)
        do throws(LogError) {
            try io { () throws(FileError) in try producers.prepareCut(to: end) }
            try removeSegments(after: number)
            try segment.truncate(to: position)
        } catch {
            throw goOffline(error)
        }
        epochs.truncate(to: end)
        lastBatchEpoch = end > logStartOffset ? epochs.epoch(at: end + -1) : .none
        do throws(LogError) {
            try rebuildProducers()
        } catch {
            throw goOffline(error)
        }
        try finishCut()
    }

    /// Empties the log; it goes on at `offset`, which becomes its start.
    ///
    /// The old records are gone durably when this returns, and no epoch is known any more. A crash leaves
    /// the old log, with its old start, or the new one; a failure leaves the old one, or ends it.
    package func truncateFully(andStartAt offset: Offset) throws(LogError) {
        try checkMayTruncate()
        // First: a segment that is still to be removed may have the new one's name, which would be removed
        // with it.
        try health.watch { () throws(FileError) in
            _ = try files.renameRetired()
            try files.resolveSwap()
        }
        try store?.willTruncate(folder, to: 0, generation: generation + 1)
        compactedTo = nil
        generation += 1
        let new = SegmentName(offset)
        let prepared = "\(directory)/\(new.log)\(LogRecovery.anewSuffix)"
        do throws(LogError) {
            // The producers of the old log mean nothing for the new one.
            try io { () throws(FileError) in try producers.prepareCut(to: -1) }
            // The new segment does not count until the log start is noted; from then on it is the whole
            // log.
            try health.watch { () throws(FileError) in
                _ = try fileSystem.open(prepared, .create)
                try files.sync()
            }
            try store?.setLogStart(folder, to: offset)
        } catch {
            guard health.failure == nil else { throw error }
            do throws(FileError) {
                try fileSystem.remove(prepared)
                // It must not come back when the log really starts there.
                try fileSystem.syncDirectory(directory)
            } catch let failure {
                throw goOffline(.offline("\(error); then \(failure)"))
            }
            throw error
        }
        startBeingNoted = nil
        recent.removeAll()
        do throws(FileError) {
            // Whatever there is, also what an earlier removal that failed has left.
            let names = try fileSystem.contents(of: directory).filter { $0.hasSuffix(".log") }
            for name in names.reversed().compactMap({ SegmentName($0) }) {
                for file in [name.offsetIndex, name.timeIndex, name.log] {
                    try fileSystem.remove("\(directory)/\(file)")
                }
            }
            // First: old segments that a crash brings back would be taken for the log, and not the new one.
            try fileSystem.syncDirectory(directory)
            try fileSystem.rename(prepared, to: "\(directory)/\(new.log)")
            try fileSystem.syncDirectory(directory)
        } catch {
            throw goOffline(.io(error))
        }
        let interval = config.indexIntervalBytes
        segments = [
            Segment(
                baseOffset: offset, directory: directory, size: 0, durableSize: 0,
                index: SegmentIndex(baseOffset: offset, interval: interval),
                fileSystem: fileSystem, interval: interval)
        ]
        setAside = []
        forgetProducers()
        directoryChanges.durable = directoryChanges.made
        logStartOffset = offset
        logEndOffset = offset
        durableOffset = offset
        epochs.removeAll()
        lastBatchEpoch = .none
        try finishCut()
    }

    func checkMayTruncate() throws(LogError) {
        try health.check()
        guard let refusal else { return }
        // Damage is what truncation is the way out of.
        guard case .damaged = refusal else { throw refusal }
    }

    /// Where `segment` has to be cut so that the log ends at `offset` or in front of its batch.
    private func cut(
        of segment: Segment, at offset: Offset
    ) throws(LogError) -> (position: Int, end: Offset) {
        guard offset > segment.baseOffset else { return (0, offset) }
        if refusal == nil, let index = try? segment.loadIndex(),
            let found = try? cut(of: segment, at: offset, from: index.place(for: offset))
        {
            return found
        }
        // The index may be wrong, or can't be made for what lies above.
        return try cut(of: segment, at: offset, from: segment.start)
    }

    /// Looks only at what lies below `offset`: what is wrong further on goes with the cut.
    private func cut(
        of segment: Segment, at offset: Offset, from start: BatchPlace
    ) throws(LogError) -> (position: Int, end: Offset) {
        var scanner = try segment.scanner(from: start, epochs: epochs, checksCRC: false)
        while true {
            switch try io({ () throws(FileError) in try scanner.next() }) {
            case .batch(let header, let position):
                if header.nextOffset > offset { return (position, header.baseOffset) }
                if header.nextOffset == offset { return (position + header.totalSize, offset) }
            case .end:
                throw .missingRecords(from: segment.baseOffset, to: offset)
            case .flaw(let error, let position):
                throw .corruptBatch(segment: segment.path, position: position, error)
            }
        }
    }

    /// Removes the segments that follow segment `number`, and those set aside, durably.
    private func removeSegments(after number: Int) throws(LogError) {
        guard segments.count > number + 1 || !setAside.isEmpty else { return }
        try io { () throws(FileError) in
            // The newest first: a crash in between leaves no gap.
            for name in setAside.reversed() {
                for file in [name.offsetIndex, name.timeIndex, name.log] {
                    try fileSystem.remove("\(directory)/\(file)")
                }
            }
            setAside = []
            while segments.count > number + 1 {
                try active.remove()
                segments.removeLast()
            }
            try fileSystem.syncDirectory(directory)
        }
    }

    /// Ends a cut, which can't be taken back any more: if this fails the log goes offline, so that nobody
    /// takes it for what it was.
    private func finishCut() throws(LogError) {
        epochsChanged(from: -1)
        do throws(FileError) {
            // At once: what the file says of the old records would be believed of those that come next.
            try files.writeEpochs(epochs.encoded, version: epochsVersion)
            guard refusal != nil else { return }
            try DamageMarker.remove(in: directory, fileSystem)
        } catch {
            throw goOffline(.io(error))
        }
        refusal = nil
    }
}
