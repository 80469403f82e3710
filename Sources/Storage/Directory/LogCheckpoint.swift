package import Essentials

/// The checkpointed state of one log.
package struct LogCheckpoint: Sendable, Hashable {
    /// Everything below was on stable storage; recovery checks what is above.
    package var recoveryPoint: Offset
    /// Never above the recovery point.
    package var highWatermark: Offset
    /// `nil` if the log starts at its first segment's base offset.
    package var logStartOffset: Offset?
    /// The end of the last compaction; `nil` if there was none or it is unknown.
    package var compactedTo: Offset?
    /// The log's generation; a checkpoint from before a truncation is ignored.
    package var generation: UInt64
    /// Whether the log may have had producer state when it was closed cleanly.
    package var hasProducers = true

    package init(
        recoveryPoint: Offset = 0, highWatermark: Offset = 0, logStartOffset: Offset? = nil,
        compactedTo: Offset? = nil, generation: UInt64 = 0
    ) {
        self.recoveryPoint = recoveryPoint
        self.highWatermark = highWatermark
        self.logStartOffset = logStartOffset
        self.compactedTo = compactedTo
        self.generation = generation
    }

    /// The offset that recovery must reach, or report corruption.
    var minLogEndOffset: Offset { max(recoveryPoint, highWatermark) }
}

/// Durably checkpoints the offsets of logs.
package protocol LogCheckpointStore: AnyObject, Sendable {
    /// Lowers the log's checkpoints to `end` before a truncation.
    func willTruncate(_ folder: String, to end: Offset, generation: UInt64) throws(LogError)
    /// Sets the log start offset; `nil` means the first segment's base offset.
    func setLogStart(_ folder: String, to offset: Offset?) throws(LogError)
    /// Raises the log start offset to `offset`; returns false if the log was truncated since `generation`.
    func raiseLogStart(
        _ folder: String, to offset: Offset, generation: UInt64
    ) throws(LogError) -> Bool
    /// Sets the end of compaction; returns false if the log was truncated since `generation`.
    func setCompacted(
        _ folder: String, to offset: Offset?, generation: UInt64
    ) throws(LogError) -> Bool
    /// Must precede any change to the log's segments below `end` other than an append; see `LogJournal.release`.
    func releaseJournal(_ folder: String, below end: Offset) throws(LogError)
}
