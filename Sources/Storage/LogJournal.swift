package import Essentials

/// A write-ahead journal that makes appends to the logs of one directory durable before their segments are.
package protocol LogJournal: AnyObject, Sendable {
    /// Blocks until a replay can no longer write to the segments of `folder` that start below `end`.
    ///
    /// S19: those segments are then durable by themselves, and may be truncated, replaced or renamed. Flushes that
    /// were prepared before this call must have been submitted.
    func release(_ folder: String, below end: Offset) throws(LogError)
}

extension FlushTicket {
    /// Bytes at the end of a log's active segment.
    package struct Append: Sendable {
        package let folder: String
        /// The segment's base offset.
        package let segment: Offset
        package let file: any File
        /// Complete batches; the segment's earlier bytes are durable.
        package let range: Range<Int>
    }

    /// The appended bytes, if a durable copy of them satisfies this ticket; `nil` if anything else must be synced.
    package var append: Append? {
        guard work.count == 1, let only = work.first, !only.isTrimmed, !hasUnsyncedRollback,
            directoryChanges == nil, epochs == nil, failure == nil
        else { return nil }
        return Append(
            folder: folder.name, segment: only.segment, file: only.file, range: only.range)
    }
}
