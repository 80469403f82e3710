import Essentials

/// Where a log ends that is being recovered, and what that means for what lies behind.
///
/// Records are only cut off if nobody can rely on them: a crash leaves half a write behind what was durable. Any
/// other damage is reported, and all files stay as they are until the log's owner has asked another replica.
struct RecoveredEnd: Equatable {
    enum Cause: Equatable {
        /// The files end there.
        case endOfFiles
        /// The bytes that follow are no whole, valid batch.
        case badBatch
        /// A segment that should follow is missing, though a later one is there.
        case gap
        /// The disk does not give back the bytes that follow.
        case unreadable
    }

    /// Where the last good batch ends.
    var offset: Offset
    var cause: Cause

    enum Verdict: Equatable {
        /// The log ends there, and nothing follows.
        case whole
        /// What follows is cut off: a crash left it, and nobody was ever told that it is there.
        case cut
        /// Records may be missing that somebody relies on. Nothing is removed, and the log takes no records.
        case damaged
    }

    /// - Parameters:
    ///   - floor: every record below was durable or committed, as was noted beside the log.
    ///   - wasFoundDamaged: whether a process that ran found damage in the log. No crash explains that, wherever
    ///     it is.
    ///   - logStart: the checkpointed log start offset. Everything below it was durable, even if `floor` is stale,
    ///     so a bad batch there is no torn write, and the live records follow it.
    func verdict(floor: Offset, wasFoundDamaged: Bool, logStart: Offset = 0) -> Verdict {
        switch cause {
        case .endOfFiles: offset >= floor ? .whole : .damaged
        case .badBatch, .gap: offset >= max(floor, logStart) && !wasFoundDamaged ? .cut : .damaged
        // Others may have relied on these records, and the disk may give them back another time.
        case .unreadable: .damaged
        }
    }
}

/// Where a log starts that is being recovered.
struct RecoveredStart: Equatable {
    var offset: Offset
    /// What was noted is not true, and must not be found when the log has grown that far.
    var isNoteUntrue = false
    /// Records are missing from the noted start up to the first segment.
    var isDamaged = false

    /// - Parameters:
    ///   - first: where the first segment starts.
    ///   - noted: the log start that was noted beside the log; `nil` if it is that of the first segment.
    ///   - end: where the log ends.
    ///   - isEndDamaged: whether records are missing from there on.
    init(first: Offset, noted: Offset?, end: Offset, isEndDamaged: Bool) {
        guard let noted else {
            offset = first
            return
        }
        // The start is never moved past what is durable.
        guard noted <= end else {
            // Either the records up to the start were there and are lost, so that none below may be read; or the
            // note is wrong.
            offset = isEndDamaged ? end : first
            isNoteUntrue = !isEndDamaged
            return
        }
        offset = max(noted, first)
        // The start is noted before segments are removed, so that no segment above it can be the first.
        isDamaged = noted < first && !isEndDamaged
    }
}
