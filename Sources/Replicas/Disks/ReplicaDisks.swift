import Configuration
package import Essentials
import Logging
import Metadata
import Replication
package import Storage
import Synchronization

/// The log directories of a broker.
///
/// Thread-safe; methods that access the disk block, and belong on a storage thread.
package final class ReplicaDisks: Sendable {
    /// The directories that opened at startup; some may have failed or been reopened since.
    package var disks: [ReplicaDisk] { current.withLock { $0 } }
    /// Lock order: acquired after any other lock.
    let current: Mutex<[ReplicaDisk]>
    /// The directories that failed to open.
    package let unusable: [LogDirectoryScan.Unusable]
    private let required: String?
    let fileSystem: any FileSystem
    let journalBytes: Int
    let observers = Mutex(Observers())
    /// The future folders that interrupted moves have left, by disk.
    private let leftoverCopies: [[String]]
    let logger: Logger
    let placement: Mutex<Placement>
    /// The metadata that decides whether unused logs are deleted; `nil` before the first image.
    let dispositions = Mutex<LogDispositions?>(nil)
    /// The quarantined logs, by disk.
    let strays: Mutex<[[StrayLog]]>
    /// The cached extents of stray logs, by name.
    let strayExtents = Mutex<[String: LogExtent]>([:])

    /// Retained so that reopened directories get the same observers.
    struct Observers {
        var onFailure: (@Sendable (ReplicaDisk, LogError) -> Void)?
        var onFreeSpaceChange: (@Sendable (ReplicaDisk, String?) -> Void)?
    }

    struct Placement {
        /// The index of the disk that holds each folder.
        var disk: [PartitionFolder: Int] = [:]
        /// The number of folders on each disk.
        var counts: [Int]
        /// The disks of each folder that exists on more than one.
        var duplicates: [PartitionFolder: [Int]] = [:]
        /// The duplicate folders whose current copy cannot be determined.
        var unresolvedDuplicates: Set<PartitionFolder> = []
        /// The partitions whose removed logs are still in a failed directory, with the disk's index.
        var deferredRemovals: [TopicPartition: Int] = [:]
        /// The paths of the directories that get no new logs; `*` means all.
        var cordoned: Set<String> = []

        mutating func forget(_ folder: PartitionFolder) {
            guard let index = disk.removeValue(forKey: folder) else { return }
            counts[index] -= 1
        }
    }

    /// Opens and locks the directories, skipping those with a faulty disk.
    ///
    /// - Parameters:
    ///   - unusable: the directories that are already known to be offline.
    ///   - required: the directory without which the broker cannot run.
    /// - Throws: if another process has locked a directory, or the required directory or all of them are unusable.
    init(
        paths: [String], unusable: [LogDirectoryScan.Unusable] = [], required: String? = nil,
        fileSystem: any FileSystem = .local,
        journalBytes: Int = NodeConfiguration.defaults.journalBytes, logger: Logger
    ) throws(LogError) {
        var disks: [ReplicaDisk] = []
        var unusable = unusable
        var placement = Placement(counts: [])
        var leftoverCopies: [[String]] = []
        var first: LogError?
        for path in paths {
            func open() throws(LogError) -> (ReplicaDisk, [PartitionFolder], copies: [String]) {
                let fence = FencedFileSystem(fileSystem)
                let (directory, folders, properties) = try Self.open(path, fence, logger)
                let copies = try directory.futureFolders()
                let disk = try ReplicaDisk(
                    directory: directory, fence: fence, properties: properties,
                    journalBytes: journalBytes, logger: logger)
                return (disk, folders, copies)
            }
            do throws(LogError) {
                // Tried twice, because a directory that is skipped now stays offline until the next start.
                let (disk, folders, copies) =
                    if let opened = try? open() { opened } else { try open() }
                leftoverCopies.append(copies)
                for folder in folders {
                    if let other = placement.disk[folder] {
                        placement.duplicates[folder, default: [other]].append(disks.count)
                    } else {
                        placement.disk[folder] = disks.count
                    }
                }
                // Before the first append.
                disk.checkFreeSpace()
                disks.append(disk)
            } catch {
                let decision = StorageErrorDecision(error, during: .openDirectory)
                guard decision == .directoryOffline, path != required else { throw error }
                first = first ?? error
                unusable.append(LogDirectoryScan.Unusable(path: path, reason: "\(error)"))
            }
        }
        if disks.isEmpty, let first { throw first }
        invariant(!disks.isEmpty, "a broker needs a log directory")
        for directory in unusable {
            logger.critical(
                "a log directory is unusable; its replicas are offline",
                metadata: ["path": "\(directory.path)", "reason": "\(directory.reason)"])
        }
        placement.counts = disks.indices.map { index in
            placement.disk.values.count { $0 == index }
        }
        current = Mutex(disks)
        self.fileSystem = fileSystem
        self.journalBytes = journalBytes
        self.unusable = unusable
        self.required = required
        self.leftoverCopies = leftoverCopies
        self.logger = logger
        self.placement = Mutex(placement)
        strays = Mutex(disks.map { _ in [] })
    }

    static func properties(in path: String, _ fileSystem: any FileSystem) throws(LogError)
        -> [UInt8]?
    {
        do throws(FileError) {
            return try fileSystem.readFile("\(path)/\(MetaProperties.fileName)")
        } catch {
            throw .io(error)
        }
    }

    static func open(
        _ path: String, _ fileSystem: any FileSystem, _ logger: Logger
    ) throws(LogError) -> (
        directory: LogDirectory, folders: [PartitionFolder], properties: [UInt8]?
    ) {
        let properties = try Self.properties(in: path, fileSystem)
        let directory = try LogDirectory.open(path, fileSystem: fileSystem)
        let folders = try directory.partitionFolders()
        do throws(LogError) {
            try directory.reconcileCheckpoints()
        } catch {
            // Not fatal: this process knows that the logs are deleted, and removing their files may free space.
            guard case .io(let cause) = error, cause.isOutOfSpace else { throw error }
            logger.warning(
                "failed to remove deleted logs from the checkpoint",
                metadata: ["directory": "\(path)", "error": "\(error)"])
        }
        return (directory, folders, properties)
    }

    /// Calls `body` once for each log directory that fails, on the thread that detects the failure.
    package func onFailure(_ body: @escaping @Sendable (ReplicaDisk, LogError) -> Void) {
        observers.withLock { $0.onFailure = body }
        for disk in disks {
            disk.directory.health.onFailure { error in body(disk, error) }
        }
    }

    /// Calls `body` on any thread when a disk becomes full, with the reason, or has free space again.
    func onFreeSpaceChange(_ body: @escaping @Sendable (ReplicaDisk, String?) -> Void) {
        observers.withLock { $0.onFreeSpaceChange = body }
        for disk in disks { disk.onFreeSpaceChange(body) }
    }

    /// Whether the broker can continue without the failed directories.
    package var canContinue: Bool {
        let directories = disks.map { disk in
            DiskFailure.Directory(
                hasFailed: disk.hasFailed, isRequired: disk.directory.path == required)
        }
        return DiskFailure(directories) == .brokerContinues
    }

    /// The broker epoch of the previous process if it shut down cleanly, and otherwise `none` (S5).
    ///
    /// Every open directory must have a clean-shutdown marker. One that has been offline since an earlier shutdown has
    /// an older marker and is unchanged; its replicas were reported as offline meanwhile.
    package var previousBrokerEpoch: BrokerEpoch {
        var last = BrokerEpoch.none
        for disk in disks {
            guard disk.directory.wasCleanShutdown, let epoch = disk.directory.lastBrokerEpoch else {
                return .none
            }
            last = max(last, epoch)
        }
        return last
    }

    /// Whether a directory's marker predates the last shutdown, as after a restore from a backup.
    package var isDirectoryBehind: Bool {
        let last = previousBrokerEpoch
        return last != .none && disks.contains { $0.directory.lastBrokerEpoch != last }
    }

    /// Opens or creates the log of a partition, first removing a log with another topic id from its folder.
    ///
    /// - Parameter mayCreate: `false` if the log must exist, possibly in an offline directory.
    /// - Throws: also if expected records are missing, because a new log would hide the loss.
    func openLog(
        _ folder: PartitionFolder, topicID: TopicID, brokerEpoch: BrokerEpoch = .none,
        config: LogConfig, mayCreate: Bool = true, recovery: RecoveryOptions = RecoveryOptions()
    ) throws(LogError) -> (log: Log, disk: ReplicaDisk, report: RecoveryReport?) {
        guard !placement.withLock({ $0.unresolvedDuplicates.contains(folder) }) else {
            throw .offline(
                "it exists in several log directories, and the current copy cannot be determined; remove all"
                    + " but one")
        }
        // Otherwise two logs of one broker epoch would exist after the reopening, and the older one might win.
        let id = TopicPartition(topic: topicID, partition: folder.partition)
        guard placement.withLock({ $0.deferredRemovals[id] == nil }) else {
            throw .offline(
                "its previous log is in a failed log directory that has not been reopened yet"
            )
        }
        /// The disk that held records, now missing or quarantined, that may have been this partition's.
        var lostOn: ReplicaDisk?
        if let disk = diskHolding(folder) {
            try disk.directory.health.check()
            if let identity = try disk.directory.identity(of: folder.name),
                identity.topicID == topicID
            {
                // The directory's checkpoint still lists a log whose folder was removed externally.
                guard !disk.directory.hasFolder(folder.name), disk.directory.hasFolder(".") else {
                    return try open(folder, identity, on: disk, config, recovery)
                }
                forget(folder)
                lostOn = disk
            } else if try vacate(folder, on: disk) {
                lostOn = disk
            }
        }
        if let disk = try restoreStray(folder, topicID: topicID),
            let identity = try disk.directory.identity(of: folder.name)
        {
            // The state of an abandoned log does not apply to the restored one.
            let recovery = RecoveryOptions(failsIfUnreadable: recovery.failsIfUnreadable)
            return try open(folder, identity, on: disk, config, recovery)
        }
        guard mayCreate else {
            throw .offline("it is in none of the online log directories")
        }
        let checkpointed = disks.first { disk in
            !disk.hasFailed && disk.directory.checkpoint(of: folder.name).highWatermark > 0
        }
        if let disk = checkpointed ?? lostOn {
            // S4: the new log is marked corrupt, so that the records are refetched and not silently lost.
            let (log, report) = try disk.directory.createMissingLog(
                folder, topicID: topicID, brokerEpoch: brokerEpoch, config: config)
            recordPlacement(folder, to: disk)
            return (log, disk, report)
        }
        let disk = diskHolding(folder) ?? place(folder)
        do throws(LogError) {
            let log = try disk.directory.createLog(
                folder, topicID: topicID, brokerEpoch: brokerEpoch, config: config)
            return (log, disk, nil)
        } catch {
            // No folder was created, so the next attempt may choose another directory.
            if !disk.directory.hasFolder(folder.name) { forget(folder) }
            throw error
        }
    }

    private func open(
        _ folder: PartitionFolder, _ identity: LogIdentity, on disk: ReplicaDisk,
        _ config: LogConfig, _ recovery: RecoveryOptions
    ) throws(LogError) -> (log: Log, disk: ReplicaDisk, report: RecoveryReport?) {
        if !identity.isFromFile {
            logger.warning(
                "partition.metadata is corrupt or unreadable; rewriting it from the directory's checkpoint",
                metadata: ["path": "\(disk.directory.path)/\(folder.name)"])
            try disk.directory.repairMetadata(of: folder.name)
        }
        let (log, report) = try disk.directory.openLog(
            folder.name, config: config, options: recovery)
        return (log, disk, report)
    }

    /// Returns whether any directory has the folder, regardless of its contents.
    func hasFolder(_ folder: PartitionFolder) -> Bool { diskHolding(folder) != nil }

    func diskHolding(_ folder: PartitionFolder) -> ReplicaDisk? {
        placement.withLock { $0.disk[folder] }.map { disks[$0] }
    }

    /// Returns the index of a directory in `disks`, also for a failed one that has been replaced.
    func position(of disk: ReplicaDisk) -> Int? {
        disks.firstIndex { $0.directory.path == disk.directory.path }
    }

    /// Excludes these directories from the placement of new logs, unless no other is available.
    func cordon(_ paths: Set<String>) {
        placement.withLock { $0.cordoned = paths }
    }

    /// Places a new log in the directory with the fewest logs, then the most free space, avoiding full and cordoned
    /// ones.
    private func place(_ folder: PartitionFolder) -> ReplicaDisk {
        let disks = self.disks
        // Outside the lock, because it queries the file systems.
        let spaces = disks.map { disk in
            disk.hasFailed || disks.count == 1
                ? nil : try? disk.directory.fileSystem.space(at: disk.directory.path)
        }
        let index = placement.withLock { placement in
            let index =
                disks.indices.filter { !disks[$0].hasFailed }.min { left, right in
                    let isCordoned = (
                        placement.cordoned.contains(disks[left].directory.path),
                        placement.cordoned.contains(disks[right].directory.path)
                    )
                    if isCordoned.0 != isCordoned.1 { return isCordoned.1 }
                    let isFull = (spaces[left]?.isLow ?? false, spaces[right]?.isLow ?? false)
                    let free = (spaces[left]?.free ?? 0, spaces[right]?.free ?? 0)
                    if isFull.0 != isFull.1 { return isFull.1 }
                    let counts = (placement.counts[left], placement.counts[right])
                    if counts.0 != counts.1, !isFull.0 { return counts.0 < counts.1 }
                    return free.0 > free.1
                } ?? 0
            placement.disk[folder] = index
            placement.counts[index] += 1
            return index
        }
        return disks[index]
    }

    /// Records that a partition's log is now on `disk`.
    func recordPlacement(_ folder: PartitionFolder, to disk: ReplicaDisk) {
        guard let index = position(of: disk) else { return }
        placement.withLock { placement in
            if let old = placement.disk.updateValue(index, forKey: folder) {
                placement.counts[old] -= 1
            }
            placement.counts[index] += 1
        }
    }

    func forget(_ folder: PartitionFolder) {
        placement.withLock { $0.forget(folder) }
    }

    /// Estimates the bytes that recovery still has to verify.
    func bytesToRecover() -> Int {
        let folders = placement.withLock { $0.disk }
        return folders.reduce(0) { sum, entry in
            sum + disks[entry.value].directory.bytesToRecover(entry.key.name)
        }
    }

    /// Removes the files of deleted logs and interrupted moves.
    func removeOrphanedFiles() {
        for (disk, copies) in zip(disks, leftoverCopies) {
            do throws(LogError) {
                for copy in copies {
                    try disk.directory.removeFuture(copy)
                }
                removeFiles(of: try disk.directory.deletedFolders(), on: disk)
            } catch {
                logger.error(
                    "failed to list the files of deleted logs",
                    metadata: ["directory": "\(disk.directory.path)", "error": "\(error)"])
            }
        }
    }

    func removeFiles(of leftovers: [String], on disk: ReplicaDisk) {
        for (leftover, error) in disk.directory.removeDeleted(leftovers) {
            logger.error(
                "failed to remove the files of a deleted log",
                metadata: ["path": "\(disk.directory.path)/\(leftover)", "error": "\(error)"])
        }
    }

    // MARK: Shutdown

    /// Closes and unlocks the directories; blocks until all flushes have completed.
    func close(clean: Bool, brokerEpoch: BrokerEpoch) {
        for disk in disks {
            // S18: before the clean-shutdown marker, which lets the next start skip the replay.
            disk.stopFlushing()
            if let failure = disk.directory.health.failure {
                logger.warning(
                    "a log directory has failed, and is not closed cleanly",
                    metadata: ["directory": "\(disk.directory.path)", "error": "\(failure)"])
            }
            do throws(LogError) {
                // S5: no clean-shutdown marker after a reopening, because only memory knows what a failed sync has
                // lost.
                try disk.directory.close(
                    clean: clean && disk.reopeningAttempts == 0, brokerEpoch: brokerEpoch)
            } catch {
                logger.error(
                    "failed to close a log directory cleanly",
                    metadata: ["directory": "\(disk.directory.path)", "error": "\(error)"])
            }
        }
    }
}
