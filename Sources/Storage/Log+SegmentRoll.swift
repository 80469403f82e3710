import Essentials
import Records

extension Log {
    /// Rolls a new segment, unless the active one is empty.
    package func roll() throws(LogError) {
        try checkWritable()
        guard active.size > 0 else { return }
        try startSegment(at: logEndOffset)
        writeProducerSnapshot(at: logEndOffset)
    }

    func rollIfFull(for header: RecordBatchHeader) throws(LogError) {
        guard active.size > 0, !fits(header, after: 0, first: nil) else { return }
        try startSegment(at: header.baseOffset)
    }

    private func startSegment(at base: Offset) throws(LogError) {
        let full = active
        if full.hasUnsyncedRollback {
            // Once a later segment exists, recovery may not check for rolled-back bytes that a power loss restores
            // here.
            try health.performIO { () throws(FileError) in try full.syncRollback() }
        }
        let next = try io { () throws(FileError) in
            // Trim first: a sealed segment holds only batches. The next flush makes that durable.
            try full.seal()
            return try Segment.create(
                baseOffset: base, directory: directory, fileSystem: fileSystem,
                indexInterval: config.indexIntervalBytes)
        }
        full.writeIndex()
        segments.append(next)
        markRecentlyRead(full)
        // S7: a new segment counts only once its directory entry is durable, which the next flush ensures.
        directoryChanges.made += 1
    }

    /// Whether a batch fits in the active segment after `bytes` more have been added.
    ///
    /// - Parameter first: the segment's first batch, if the segment is still empty.
    func fits(
        _ header: RecordBatchHeader, after bytes: Int, first: RecordBatchHeader?
    ) -> Bool {
        let size = active.size + bytes + header.totalSize
        return size <= min(config.segmentBytes, Int(Int32.max))
            && header.lastOffset - active.baseOffset <= Int64(Int32.max)
            && active.indexBytes < config.maxIndexBytes
            && !exceedsSegmentAge(header, for: active.firstTimestamp ?? first?.maxTimestamp)
    }

    /// Whether a batch is more than `segment.ms` newer than the segment's first.
    ///
    /// Uses batch timestamps and no clock, so that all replicas roll at the same batches.
    private func exceedsSegmentAge(_ header: RecordBatchHeader, for first: Int64?) -> Bool {
        guard let age = config.segmentAge, let first, first >= 0, header.maxTimestamp > first else {
            return false
        }
        return .milliseconds(header.maxTimestamp - first) > age
    }
}
