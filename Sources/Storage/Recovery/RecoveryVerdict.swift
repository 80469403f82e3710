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

    enum Verdict: Equatable {
        /// Nothing follows.
        case whole
        /// What follows is a torn write that was never acknowledged.
        case cut
        /// Acknowledged records may be missing; nothing is removed, and the log rejects appends.
        case damaged
    }

    /// - Parameters:
    ///   - floor: the checkpointed offset below which every record was durable or committed.
    ///   - wasFoundCorrupt: whether a running process found corruption, which no crash explains at any offset.
    ///   - logStart: the checkpointed log start offset. Everything below it was durable, even if `floor` is stale, so a
    ///     bad batch there is no torn write, and the live records follow it.
    func verdict(floor: Offset, wasFoundDamaged: Bool, logStart: Offset = 0) -> Verdict {
        switch cause {
        case .endOfFiles: offset >= floor ? .whole : .damaged
        case .badBatch, .gap: offset >= max(floor, logStart) && !wasFoundDamaged ? .cut : .damaged
        // S15: these records may have been acknowledged, and a later read may succeed.
        case .unreadable: .damaged
        }
    }
}

/// The start of a recovered log.
struct RecoveredStart: Equatable {
    var offset: Offset
    /// Whether the checkpointed start is wrong, and must be cleared before the log grows that far.
    var isNoteUntrue = false
    /// Whether records are missing between the checkpointed start and the first segment.
    var isDamaged = false

    /// - Parameters:
    ///   - first: the first segment's base offset.
    ///   - checkpointed: the checkpointed log start offset, if any.
    ///   - isEndCorrupt: whether records are missing from `end` on.
    init(first: Offset, noted: Offset?, end: Offset, isEndDamaged: Bool) {
        guard let noted else {
            offset = first
            return
        }
        // The log start offset never passes the durable offset.
        guard noted <= end else {
            // Either the records up to the start were lost, so that none below may be read, or the checkpoint is wrong.
            offset = isEndDamaged ? end : first
            isNoteUntrue = !isEndDamaged
            return
        }
        offset = max(noted, first)
        // The start is checkpointed before segments are removed, so the first segment cannot start above it.
        isDamaged = noted < first && !isEndDamaged
    }
}
