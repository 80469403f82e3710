package import Essentials
import Synchronization

/// Opening, making and closing logs.
extension LogDirectory {
    /// Opens the log in a folder of this directory, making it if it isn't there.
    ///
    /// Several logs may be opened at a time, on different threads.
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
        let (checkpoint, trust) = state.withLock { state in
            let entry = state.logs[folder]
            var checkpoint = entry.noted.checkpoint
            // So that a checkpoint of another log, once in the same folder, isn't taken for this one's.
            checkpoint.generation = openings.add(1, ordering: .relaxed).newValue << 32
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
            // Nobody will close the log: whoever opens it next has to check it.
            state.withLock { $0.logs.setPhase(.unchecked, of: folder) }
            throw error
        }
    }

    /// Makes the folder of a new log, with the id of the topic it belongs to, and opens it.
    ///
    /// Waits for no disk: after a power failure the log may be missing, in part or as a whole, until its
    /// first flush is done. Nobody can have relied on anything in it before.
    ///
    /// - Parameter brokerEpoch: the registration under which it is made; see `LogIdentity.order`.
    package func createLog(
        _ folder: PartitionFolder, topicID: TopicID, brokerEpoch: BrokerEpoch = .none,
        config: LogConfig = LogConfig()
    ) throws(LogError) -> Log {
        let directory = "\(path)/\(folder.name)"
        let metadata = PartitionMetadata(topicID: topicID, brokerEpoch: brokerEpoch)
        try checkIsPartition(folder.name)
        let isNew = try health.watch { () throws(FileError) in
            let isNew = try fileSystem.makeDirectory(directory)
            state.withLock { state in
                // If what follows fails, nobody knows what is in the folder.
                state.logs.setPhase(.unchecked, of: folder.name)
                state.logs.setHasProducers(false, of: folder.name)
                state.logs.setMetadata(metadata, of: folder.name)
            }
            let file = try fileSystem.open(
                "\(directory)/\(PartitionMetadata.fileName)", .create)
            try file.write(array: metadata.encoded, at: 0)
            return isNew
        }
        // What is noted under this name is of an earlier log.
        try update { $0.removeOffsets(of: folder.name) }
        return try openLog(folder.name, config: config, isNew: isNew).0
    }

    /// Makes a log in place of one whose records are lost here, and opens it: damaged, from its start.
    ///
    /// Unlike a new one it is not taken for one that never had records, also not by a later start.
    package func createMissingLog(
        _ folder: PartitionFolder, topicID: TopicID, brokerEpoch: BrokerEpoch = .none,
        config: LogConfig = LogConfig()
    ) throws(LogError) -> (Log, RecoveryReport) {
        let directory = "\(path)/\(folder.name)"
        let metadata = PartitionMetadata(topicID: topicID, brokerEpoch: brokerEpoch)
        try checkIsPartition(folder.name)
        try update { logs in
            logs.setMetadata(metadata, of: folder.name)
            // At least one record was there, if no more is known.
            let known = logs[folder.name].noted.checkpoint
            guard known.floor == 0 else { return }
            logs.set(.highWatermark, of: folder.name, to: (known.logStartOffset ?? 0) + 1)
        }
        try health.watch { () throws(FileError) in
            try fileSystem.makeDirectories(directory)
            try fileSystem.replaceFile(
                PartitionMetadata.fileName, in: directory, with: metadata.encoded)
        }
        return try openLog(folder.name, config: config, isNew: false)
    }

    func checkIsPartition(_ folder: String) throws(LogError) {
        guard folder == Self.metadataFolder else { return }
        throw .unexpectedFile(
            "\(path)/\(folder)", reason: "that folder is the metadata log's, not a partition's")
    }

    /// Closes a log in order: all of it is durable afterwards, and the next start can trust it.
    package func closeLog(_ log: Log) throws(LogError) {
        // Closed before: if that failed, not all of it is known to be durable.
        if case .closed? = log.refusal { return }
        let isDamaged = log.refusal != nil
        try log.close(clean: true)
        let known = state.withLock { $0.logs[log.folder].metadata }
        // Without it the next start looks into the folder.
        let closed: ClosedLog? =
            if isDamaged {
                nil
            } else if log.isUnwritten, let known {
                ClosedLog(unwritten: known)
            } else {
                try? ClosedLog(log)
            }
        state.withLock { state in
            // Nothing is to be noted of a log that was deleted, or closed before.
            guard case .open(let generation) = state.logs[log.folder].phase else { return }
            // No marker says that recovery has stopped at a failed read.
            let isUnchecked = isDamaged && log.wasOpenedUnreadable
            state.logs.setPhase(
                isUnchecked ? .unchecked : .closed(generation: generation, closed), of: log.folder)
            state.logs.setHasProducers(log.hasProducers, of: log.folder)
        }
    }
}

/// Counts the logs that this process has opened, in whichever directory: what was under way in one of
/// them is recognised in every other.
private let openings = Atomic<UInt64>(0)
