package import Essentials
import Synchronization

/// Opening, creating and closing logs.
extension LogDirectory {
    /// Opens the log in `folder`, creating it if needed; different logs may be opened concurrently.
    package func openLog(
        _ folder: String, config: LogConfig = LogConfig(),
        options: RecoveryOptions = RecoveryOptions()
    ) throws(LogError) -> (Log, RecoveryReport) {
        try openLog(folder, config: config, isNew: false, options: options)
    }

    private func openLog(
        _ folder: String, config: LogConfig, isNew: Bool,
        options: RecoveryOptions = RecoveryOptions()
    ) throws(LogError) -> (Log, RecoveryReport) {
        // Recovery may truncate what an earlier opening has appended.
        try releaseJournal(folder)
        let (checkpoint, trust) = state.withLock { state in
            let entry = state.logs[folder]
            var checkpoint = entry.checkpointed.checkpoint
            // A unique generation keeps out checkpoints of an earlier log in the same folder.
            checkpoint.generation = logOpenCount.add(1, ordering: .relaxed).newValue << 32
            checkpoint.hasProducers = entry.hasProducers
            state.logs.setPhase(.open(generation: checkpoint.generation), of: folder)
            return (checkpoint, entry.phase.trust)
        }
        do throws(LogError) {
            return try Log.open(
                at: "\(path)/\(folder)", config: config, fileSystem: fileSystem,
                afterCleanShutdown: trust.isClean, isNew: isNew,
                isSynced: trust.isUntouched && isSynced(folder), closed: trust.closed,
                checkpoint: checkpoint, store: self, health: health, options: options)
        } catch {
            // The log will not be closed cleanly, so the next opening must recover it.
            state.withLock { $0.logs.setPhase(.unchecked, of: folder) }
            throw error
        }
    }

    /// Creates and opens a new log.
    ///
    /// Does not sync: a power loss before the first flush may lose the log, but nothing in it was acknowledged.
    ///
    /// - Parameter brokerEpoch: the current broker epoch; see `LogIdentity.order`.
    package func createLog(
        _ folder: PartitionFolder, topicID: TopicID, brokerEpoch: BrokerEpoch = .none,
        config: LogConfig = LogConfig()
    ) throws(LogError) -> Log {
        let directory = "\(path)/\(folder.name)"
        let metadata = PartitionMetadata(topicID: topicID, brokerEpoch: brokerEpoch)
        try checkNotMetadataLog(folder.name)
        let isNew = try health.performIO { () throws(FileError) in
            let isNew = try fileSystem.makeDirectory(directory)
            state.withLock { state in
                // If the next steps fail, the folder's contents are unknown.
                state.logs.setPhase(.unchecked, of: folder.name)
                state.logs.setHasProducers(false, of: folder.name)
                state.logs.setMetadata(metadata, of: folder.name)
            }
            let file = try fileSystem.open(
                "\(directory)/\(PartitionMetadata.fileName)", .create)
            try file.write(array: metadata.encoded, at: 0)
            return isNew
        }
        // Existing checkpoints under this name belong to an earlier log.
        try update { $0.removeOffsets(of: folder.name) }
        return try openLog(folder.name, config: config, isNew: isNew).0
    }

    /// Creates and opens a replacement for a lost log, marked corrupt from its start.
    ///
    /// Unlike a new log, it is never taken for one that had no records, even after a restart.
    package func createMissingLog(
        _ folder: PartitionFolder, topicID: TopicID, brokerEpoch: BrokerEpoch = .none,
        config: LogConfig = LogConfig()
    ) throws(LogError) -> (Log, RecoveryReport) {
        let directory = "\(path)/\(folder.name)"
        let metadata = PartitionMetadata(topicID: topicID, brokerEpoch: brokerEpoch)
        try checkNotMetadataLog(folder.name)
        try update { logs in
            logs.setMetadata(metadata, of: folder.name)
            // The log had at least one record.
            let known = logs[folder.name].checkpointed.checkpoint
            guard known.minLogEndOffset == 0 else { return }
            logs.set(.highWatermark, of: folder.name, to: (known.logStartOffset ?? 0) + 1)
        }
        try health.performIO { () throws(FileError) in
            try fileSystem.makeDirectories(directory)
            try fileSystem.replaceFile(
                PartitionMetadata.fileName, in: directory, with: metadata.encoded)
        }
        return try openLog(folder.name, config: config, isNew: false)
    }

    func checkNotMetadataLog(_ folder: String) throws(LogError) {
        guard folder == Self.metadataFolder else { return }
        throw .unexpectedFile(
            "\(path)/\(folder)", reason: "that folder is reserved for the metadata log")
    }

    /// Flushes and closes a log cleanly, so that the next start can skip its recovery.
    package func closeLog(_ log: Log) throws(LogError) {
        // Already closed, and possibly not cleanly.
        if case .closed? = log.unavailableReason { return }
        let isCorrupt = log.unavailableReason != nil
        try log.close(clean: true)
        let known = state.withLock { $0.logs[log.folder].metadata }
        // Without a summary the next start reads the folder.
        let closed: ClosedLog? =
            if isCorrupt {
                nil
            } else if log.isUnwritten, let known {
                ClosedLog(unwritten: known)
            } else {
                try? ClosedLog(log)
            }
        state.withLock { state in
            // The log may have been deleted or closed already.
            guard case .open(let generation) = state.logs[log.folder].phase else { return }
            // No marker records that recovery stopped at a failed read.
            let isUnchecked = isCorrupt && log.wasOpenedUnreadable
            state.logs.setPhase(
                isUnchecked ? .unchecked : .closed(generation: generation, closed), of: log.folder)
            state.logs.setHasProducers(log.hasProducers, of: log.folder)
        }
    }
}

/// Counts log openings across all directories, so that generations are unique in the process.
private let logOpenCount = Atomic<UInt64>(0)
