import Essentials
import Logging
import Storage
import Synchronization

/// Reopening a failed log directory without a broker restart (S16).
///
/// This is safe because it is equivalent to a crash and restart of one directory:
///
/// 1. The failed `ReplicaDisk` is never used again. Its writes are fenced, and those in progress have ended, so no
///    compaction, truncation or move of the old logs can change a file afterwards.
/// 2. No in-memory state is trusted: checkpoints are read from the files, and every log is recovered as after an
///    unclean shutdown. Only what was known to be durable carries over; see `AbandonedLog`.
/// 3. Logs that the broker has stopped using are removed before the directory accepts new ones, so that they are never
///    mistaken for current logs.
extension ReplicaDisks {
    /// Replaces a failed disk with a new one for the same directory; blocks.
    ///
    /// - Throws: if the directory still does not work; the failed disk stays, and the caller may retry.
    func reopen(_ failed: ReplicaDisk, attempts: Int) throws(LogError) {
        let path = failed.directory.path
        guard let index = position(of: failed), disks[index] === failed else { return }
        guard failed.fence.fence() else { throw .offline("a write to \(path) is still running") }
        // Checked after the fence, because a move that was in progress may have set it.
        if failed.directory.health.needsRestart { try failed.directory.health.check() }
        failed.stopFlushing()
        try failed.directory.close(clean: false)
        // An empty mount point, or another disk, would look like a directory that has lost its logs.
        guard failed.directory.hasFolder("."),
            try Self.properties(in: path, fileSystem) == failed.properties
        else { throw .offline("\(path) is not the directory that the broker started with") }
        let fence = FencedFileSystem(fileSystem)
        let directory = try Self.open(path, fence, logger).directory
        let disk = try ReplicaDisk(
            directory: directory, fence: fence, properties: failed.properties,
            journalBytes: journalBytes, logger: logger, replacing: failed,
            reopeningAttempts: attempts)
        do throws(LogError) {
            try directory.checkIsWritable()
            for copy in try directory.futureFolders() { try directory.removeFuture(copy) }
            let found = try directory.strays()
            strays.withLock { $0[index] = found }
            disk.checkFreeSpace()
            try install(disk, at: index)
        } catch {
            disk.stopFlushing()
            _ = try? directory.close(clean: false)
            throw error
        }
        let observers = self.observers.withLock { $0 }
        if let body = observers.onFreeSpaceChange { disk.onFreeSpaceChange(body) }
        if let body = observers.onFailure { directory.health.onFailure { body(disk, $0) } }
        // Whatever remains is removed at the next start.
        removeFiles(of: (try? directory.deletedFolders()) ?? [], on: disk)
    }

    /// Removes the logs that are no longer placed on the disk, and puts the disk into service.
    private func install(_ disk: ReplicaDisk, at index: Int) throws(LogError) {
        while true {
            let folders = try disk.directory.partitionFolders()
            // Atomic under the lock, because `deferRemoval` may add logs until the disk is in service.
            let unused = placement.withLock { placement -> [PartitionFolder] in
                let unused = folders.filter {
                    placement.disk[$0] != index && !placement.unresolvedDuplicates.contains($0)
                }
                guard unused.isEmpty else { return unused }
                placement.deferredRemovals = placement.deferredRemovals.filter { $0.value != index }
                current.withLock { $0[index] = disk }
                return []
            }
            if unused.isEmpty { return }
            for folder in unused {
                if try isObsolete(folder, in: disk.directory) {
                    _ = try disk.directory.deleteLog(inFolder: folder.name)
                } else {
                    try quarantine([folder], on: disk)
                }
            }
        }
    }

    /// Returns whether a log is known to be deleted, or is the leftover of a completed move.
    private func isObsolete(
        _ folder: PartitionFolder, in directory: LogDirectory
    ) throws(LogError) -> Bool {
        if try decision(on: folder.name, partition: folder.partition, in: directory) == .delete {
            return true
        }
        guard let used = diskHolding(folder)?.directory else { return false }
        let copies = [used, directory].compactMap { inspect(at: folder, in: $0) { _ in false } }
        return LogCopyDecision.decisions(for: copies) == [.use, .delete]
    }
}
