package import Essentials
import Synchronization

/// Checkpoints for the next start.
extension LogDirectory: LogCheckpointStore {
    /// Returns the checkpoint of the log in `folder`.
    package func checkpoint(of folder: String) -> LogCheckpoint {
        state.withLock { $0.logs[folder].checkpointed.checkpoint }
    }

    /// Durably checkpoints recovery points and high watermarks, given `Log.checkpoint` results by folder.
    ///
    /// A checkpoint taken before a truncation of its log is ignored.
    package func checkpoint(_ logs: [String: LogCheckpoint]) throws(LogError) {
        try update { table in
            for (folder, checkpoint) in logs
            where table[folder].phase.generation == checkpoint.generation {
                table.set(.recoveryPoint, of: folder, to: checkpoint.recoveryPoint)
                table.set(.highWatermark, of: folder, to: checkpoint.highWatermark)
            }
        }
        // Piggyback on the periodic checkpoint.
        try writeMetadataCheckpoint()
    }

    package func releaseJournal(_ folder: String, below end: Offset = .max) throws(LogError) {
        if BrokenRule.journalNeverReleased.isBroken { return }
        try state.withLock { $0.journal }?.release(folder, below: end)
    }

    package func willTruncate(
        _ folder: String, to end: Offset, generation: UInt64
    ) throws(LogError) {
        if !BrokenRule.truncateWithoutRelease.isBroken { try releaseJournal(folder) }
        let before = state.withLock { $0.logs[folder].phase }
        do throws(LogError) {
            try update { logs in
                logs.setPhase(.open(generation: generation), of: folder)
                // Records that replace compacted ones are dirty.
                for file in [CheckpointFile.recoveryPoint, .highWatermark, .compacted] {
                    logs.lower(file, of: folder, to: end)
                }
            }
        } catch {
            // The log is not truncated, so its checkpoints remain valid.
            state.withLock { $0.logs.setPhase(before, of: folder) }
            throw error
        }
    }

    package func setLogStart(_ folder: String, to offset: Offset?) throws(LogError) {
        try updateStart(of: folder) { $0.set(.logStart, of: folder, to: offset) }
    }

    /// Like `update`, but reverts the log start offset on failure, so that a later write does not persist it.
    private func updateStart(
        of folder: String, _ change: (inout LogTable) -> Void
    ) throws(LogError) {
        var before: Offset?
        try update { logs in
            before = logs[folder].checkpointed.logStart
            change(&logs)
        } undo: { logs in
            logs.set(.logStart, of: folder, to: before)
        }
    }

    package func raiseLogStart(
        _ folder: String, to offset: Offset, generation: UInt64
    ) throws(LogError) -> Bool {
        var isCurrent = false
        try updateStart(of: folder) { logs in
            // A truncation has checkpointed its own log start offset, which may be lower.
            isCurrent = logs[folder].phase.generation == generation
            guard isCurrent, offset > logs[folder].checkpointed.logStart ?? -1 else { return }
            logs.set(.logStart, of: folder, to: offset)
        }
        return isCurrent
    }

    package func setCompacted(
        _ folder: String, to offset: Offset?, generation: UInt64
    ) throws(LogError) -> Bool {
        var isCurrent = false
        try update { logs in
            isCurrent = logs[folder].phase.generation == generation
            if isCurrent { logs.set(.compacted, of: folder, to: offset) }
        }
        return isCurrent
    }
}
