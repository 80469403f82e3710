import Essentials
import Synchronization

/// Log deletion, which renames the folder first so that a crash leaves a whole log or none.
extension LogDirectory {
    /// Deletes a log, and returns its renamed folder for `removeDeleted`.
    package func deleteLog(_ log: Log) throws(LogError) -> String {
        guard let result = try deleteLogs([log]).first else { throw .closed }
        return try result.get()
    }

    /// Deletes any number of logs with the syncs of one deletion.
    ///
    /// - Returns: for each log, its renamed folder for `removeDeleted`, or the error.
    /// - Throws: if the deletions may not be durable.
    package func deleteLogs(
        _ logs: [Log]
    ) throws(LogError) -> [Result<String, LogError>] {
        var deleted: [(folder: String, generation: UInt64?)] = []
        var results: [Result<String, LogError>] = []
        for log in logs {
            let folder = log.folder
            let generation = generation(of: folder)
            do throws(LogError) {
                let renamed = try log.markDeleted()
                deleted.append((folder, generation))
                results.append(.success(String(renamed.split(separator: "/").last ?? "")))
            } catch {
                results.append(.failure(error))
            }
        }
        guard !deleted.isEmpty else { return results }
        try health.performIO { () throws(FileError) in try fileSystem.syncDirectory(path) }
        try removeCheckpoints(deleted)
        return results
    }

    /// Deletes the log in a folder that is not open.
    package func deleteLog(inFolder folder: String) throws(LogError) -> String {
        try checkNotMetadataLog(folder)
        try releaseJournal(folder)
        let renamed = RenamedFolder.deleted.name(for: folder)
        let generation = generation(of: folder)
        try health.performIO { () throws(FileError) in
            try fileSystem.rename("\(path)/\(folder)", to: "\(path)/\(renamed)")
            try fileSystem.syncDirectory(path)
        }
        try removeCheckpoints([(folder, generation)])
        return renamed
    }

    private func generation(of folder: String) -> UInt64? {
        state.withLock { $0.logs[folder].phase.generation }
    }

    /// Drops the checkpoints of deleted logs, unless a new log has been created under the same name.
    private func removeCheckpoints(
        _ deleted: [(folder: String, generation: UInt64?)]
    ) throws(LogError) {
        try updateToleratingFullDisk { logs in
            for (folder, generation) in deleted
            where logs[folder].phase.generation == generation {
                logs.remove(folder)
            }
        }
    }

    /// Returns the folders of deleted logs whose files still exist.
    package func deletedFolders() throws(LogError) -> [String] { try folders(.deleted) }

    /// The number of logs removed in parallel, since each unlink may wait for the disk.
    private static let removalThreads = 8

    private final class Failures: Sendable {
        let all = Mutex<[(folder: String, error: LogError)]>([])
    }

    /// Removes the files of deleted logs in parallel, and returns the failures.
    package func removeDeleted(_ folders: [String]) -> [(folder: String, error: LogError)] {
        let failures = Failures()
        let threads = min(Self.removalThreads, folders.count)
        SystemThread.forEach(threads, name: "log-removal") { [self] number in
            for index in stride(from: number, to: folders.count, by: threads) {
                do throws(LogError) {
                    try removeDeleted(folders[index])
                } catch {
                    failures.all.withLock { $0.append((folders[index], error)) }
                }
            }
        }
        return failures.all.withLock { $0 }
    }

    /// Removes the files and checkpoints of a deleted log.
    ///
    /// If the checkpoints cannot be written, the empty folder remains to show the next start that the log is not
    /// missing.
    package func removeDeleted(_ folder: String) throws(LogError) {
        guard RenamedFolder.deleted.matches(folder) else { return }
        let directory = "\(path)/\(folder)"
        try io { () throws(FileError) in
            for name in try fileSystem.contents(of: directory) {
                if try fileSystem.isDirectory("\(directory)/\(name)") {
                    try fileSystem.removeRecursively("\(directory)/\(name)")
                } else {
                    try fileSystem.remove("\(directory)/\(name)")
                }
            }
        }
        // Writes any checkpoint files that a full disk has delayed.
        try update { _ in }
        try io { () throws(FileError) in try fileSystem.removeDirectory(directory) }
    }

    /// Repairs the checkpoints after a crash interrupted a deletion, quarantine or restore.
    package func reconcileCheckpoints() throws(LogError) {
        let stems = Set(
            try (folders(.deleted) + folders(.future)).map { RenamedFolder.stem(of: $0) })
        let strays = Set(try folders(.stray))
        let present = Set(try partitionFolders().map(\.name))
        try update { logs in
            for name in logs.foldersWithOffsets
            where RenamedFolder.stray.matches(name) && !strays.contains(name) {
                let stem = RenamedFolder.stem(of: name)
                if let folder = present.first(where: { RenamedFolder.stem(for: $0) == stem }) {
                    logs.moveOffsets(of: name, to: folder)
                } else {
                    logs.removeOffsets(of: name)
                }
            }
            for folder in logs.foldersWithOffsets
            where !present.contains(folder) && stems.contains(RenamedFolder.stem(for: folder)) {
                logs.removeOffsets(of: folder)
            }
        }
    }

    // MARK: Copies from other directories

    /// Returns the folders of incomplete copies.
    package func futureFolders() throws(LogError) -> [String] { try folders(.future) }

    /// Removes an abandoned copy.
    package func removeFuture(_ name: String) throws(LogError) {
        guard RenamedFolder.future.matches(name) else { return }
        try io { () throws(FileError) in
            guard try fileSystem.isDirectory("\(path)/\(name)") else { return }
            try fileSystem.removeRecursively("\(path)/\(name)")
        }
    }

    /// Makes a fully durable copy the log of a partition.
    func adopt(
        _ future: String, as folder: String, _ checkpoint: LogCheckpoint
    ) throws(LogError) {
        do throws(LogError) {
            // Checkpoint first, or a crash would leave a log without a recovery point.
            try update { logs in
                logs.set(.recoveryPoint, of: folder, to: checkpoint.recoveryPoint)
                logs.set(.highWatermark, of: folder, to: checkpoint.highWatermark)
                logs.set(.logStart, of: folder, to: checkpoint.logStartOffset)
                logs.set(.compacted, of: folder, to: checkpoint.compactedTo)
                logs.setMetadata(nil, of: folder)
            }
            try health.performIO { () throws(FileError) in
                try fileSystem.rename("\(path)/\(future)", to: "\(path)/\(folder)")
                try fileSystem.syncDirectory(path)
            }
        } catch {
            try? update { $0.removeOffsets(of: folder) }
            throw error
        }
        state.withLock { state in
            state.logs.setPhase(.movedIn, of: folder)
            state.logs.setHasProducers(checkpoint.hasProducers, of: folder)
        }
    }
}
