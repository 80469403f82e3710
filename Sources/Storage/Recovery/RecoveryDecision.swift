import Essentials

/// The end of a recovered log, and the decision about what follows it.
///
/// S4: corruption below the recovery point or a known high watermark is never truncated silently. Only a torn write
/// above both is. Otherwise all files are kept until the log's owner has consulted another replica.
struct RecoveredEnd: Equatable {
    enum Cause: Equatable {
        /// The files end there.
        case endOfFiles
        /// The following bytes are not a complete, valid batch.
        case badBatch
        /// The next segment is missing, though a later one exists.
        case gap
        /// The following bytes cannot be read.
        case unreadable
    }

    /// The offset after the last valid batch.
    var offset: Offset
    var cause: Cause

    enum Decision: Equatable {
        /// Nothing follows.
        case intact
        /// What follows is a torn write that was never acknowledged.
        case truncate
        /// Acknowledged records may be missing; nothing is removed, and the log rejects appends.
        case corrupt
    }

    /// - Parameters:
    ///   - minLogEndOffset: the checkpointed offset below which every record was durable or committed.
    ///   - wasFoundCorrupt: whether a running process found corruption, which no crash explains at any offset.
    ///   - logStart: the checkpointed log start offset. Everything below it was durable, even if `minLogEndOffset` is
    ///     stale, so a bad batch there is not a torn write, and the live records follow it.
    func decision(minLogEndOffset: Offset, wasFoundCorrupt: Bool, logStart: Offset = 0) -> Decision
    {
        switch cause {
        case .endOfFiles: offset >= minLogEndOffset ? .intact : .corrupt
        case .badBatch, .gap:
            offset >= max(minLogEndOffset, logStart) && !wasFoundCorrupt ? .truncate : .corrupt
        // S15: these records may have been acknowledged, and a later read may succeed.
        case .unreadable: .corrupt
        }
    }
}

/// The start of a recovered log.
struct RecoveredStart: Equatable {
    var offset: Offset
    /// Whether the checkpointed start is wrong, and must be cleared before the log grows that far.
    var isCheckpointInvalid = false
    /// Whether records are missing between the checkpointed start and the first segment.
    var isCorrupt = false

    /// - Parameters:
    ///   - first: the first segment's base offset.
    ///   - checkpointed: the checkpointed log start offset, if any.
    ///   - isEndCorrupt: whether records are missing from `end` on.
    init(first: Offset, checkpointed: Offset?, end: Offset, isEndCorrupt: Bool) {
        guard let checkpointed else {
            offset = first
            return
        }
        // The log start offset never passes the durable offset.
        guard checkpointed <= end else {
            // Either the records up to the start were lost, so that none below may be read, or the checkpoint is wrong.
            offset = isEndCorrupt ? end : first
            isCheckpointInvalid = !isEndCorrupt
            return
        }
        offset = max(checkpointed, first)
        // The start is checkpointed before segments are removed, so the first segment cannot start above it.
        isCorrupt = checkpointed < first && !isEndCorrupt
    }
}
