import Essentials
import Logging
import Storage
import Synchronization

/// Reopening a log directory that has failed, without a restart of the broker (S16).
///
/// The argument for safety is that this is a crash and a restart of one directory:
///
/// 1. The failed `ReplicaDisk` is never used again. Its writes are fenced, and those in progress have ended, so
///    no compaction, truncation or move of the old logs can change a file afterwards.
/// 2. Nothing that was in memory is believed: checkpoints are read from the files, and every log is recovered as
///    after an unclean shutdown. Only what was known to be durable carries over; see `AbandonedLog`.
/// 3. A log in the directory that the broker has stopped using meanwhile is removed before the directory takes new
///    logs, so that it is never taken for the current one.
extension ReplicaDisks {
    /// Replaces a failed disk by a new one for the same directory; blocks.
    ///
    /// - Throws: when the directory does not work yet; the failed disk stays, and the caller may try again.
    func reopen(_ failed: ReplicaDisk, attempts: Int) throws(LogError) {
        let path = failed.directory.path
        guard let index = position(of: failed), disks[index] === failed else { return }
        guard failed.fence.fence() else { throw .offline("a write to \(path) has not ended yet") }
        // After the fence, because a move that was in progress may have asked for it.
        if failed.directory.health.needsRestart { try failed.directory.health.check() }
        failed.flusher.stop()
        try failed.directory.close(clean: false)
        // An empty mount point, or another disk, would look like a directory that has lost its logs.
        guard failed.directory.hasFolder("."),
            try Self.properties(in: path, fileSystem) == failed.properties
        else { throw .offline("\(path) is not the directory that the broker has started with") }
        let fence = FencedFileSystem(fileSystem)
        let directory = try Self.open(path, fence, logger).directory
        let disk = ReplicaDisk(
            directory: directory, fence: fence, properties: failed.properties, replacing: failed,
            reopeningAttempts: attempts)
        do throws(LogError) {
            try directory.checkIsWritable()
            for copy in try directory.futureFolders() { try directory.removeFuture(copy) }
            let found = try directory.strays()
            strays.withLock { $0[index] = found }
            disk.checkRoom()
            try install(disk, at: index)
        } catch {
            disk.flusher.stop()
            _ = try? directory.close(clean: false)
            throw error
        }
        let observers = self.observers.withLock { $0 }
        if let body = observers.onRoomChange { disk.onRoomChange(body) }
        if let body = observers.onFailure { directory.health.onFailure { body(disk, $0) } }
        // Whatever remains is removed at the next start.
        removeFiles(of: (try? directory.deletedFolders()) ?? [], on: disk)
    }

    /// Removes the logs that are not placed on the disk any more, and puts it into use.
    private func install(_ disk: ReplicaDisk, at index: Int) throws(LogError) {
        while true {
            let folders = try disk.directory.partitionFolders()
            // One step under the lock, because `leaveBehind` may give up more logs until the disk is in use.
            let unused = placement.withLock { placement -> [PartitionFolder] in
                let unused = folders.filter {
                    placement.disk[$0] != index && !placement.undecided.contains($0)
                }
                guard unused.isEmpty else { return unused }
                placement.leftBehind = placement.leftBehind.filter { $0.value != index }
                current.withLock { $0[index] = disk }
                return []
            }
            if unused.isEmpty { return }
            for folder in unused {
                if try isObsolete(folder, in: disk.directory) {
                    _ = try disk.directory.deleteLog(inFolder: folder.name)
                } else {
                    try setAside([folder], on: disk)
                }
            }
        }
    }

    /// Whether a log is known to be deleted, or to be what a move has left of the one that is in use.
    private func isObsolete(
        _ folder: PartitionFolder, in directory: LogDirectory
    ) throws(LogError) -> Bool {
        if try verdict(on: folder.name, partition: folder.partition, in: directory) == .delete {
            return true
        }
        guard let used = existing(folder)?.directory else { return false }
        let copies = [used, directory].compactMap { look(at: folder, in: $0) { _ in false } }
        return LogCopyVerdict.verdicts(on: copies) == [.use, .delete]
    }
}
