package import Essentials
import Logging
import Metadata
import Replication
package import Storage
import Synchronization

/// The log directories of a broker.
///
/// Any thread; what touches the disk blocks and belongs on a storage thread.
package final class ReplicaDisks: Sendable {
    /// Those that could be opened; some may have failed since, and some been replaced by `reopen`.
    package var disks: [ReplicaDisk] { current.withLock { $0 } }
    /// Taken last, after any other lock.
    let current: Mutex<[ReplicaDisk]>
    /// Those that could not.
    package let unusable: [LogDirectorySurvey.Unusable]
    private let required: String?
    let fileSystem: any FileSystem
    let observers = Mutex(Observers())
    /// By disk, the copies that unfinished moves of earlier processes have left.
    private let leftoverCopies: [[String]]
    let logger: Logger
    // Locks, because logs are opened on several threads; held for look-ups only.
    let placement: Mutex<Placement>
    /// What is known of topics, by which it is decided what becomes of their logs; `nil` at first.
    let fates = Mutex<LogFates?>(nil)
    /// Logs that were set aside, by disk.
    let strays: Mutex<[[StrayLog]]>
    /// The extents of logs that were set aside, by name, as far as they have been read.
    let strayExtents = Mutex<[String: LogExtent]>([:])

    /// Kept for the directories that are reopened.
    struct Observers {
        var onFailure: (@Sendable (ReplicaDisk, LogError) -> Void)?
        var onRoomChange: (@Sendable (ReplicaDisk, String?) -> Void)?
    }

    struct Placement {
        /// Which disk a partition's folder is on.
        var disk: [PartitionFolder: Int] = [:]
        /// How many folders are on each.
        var counts: [Int]
        /// All the disks on which a partition has a folder, where it has more than one.
        var copies: [PartitionFolder: [Int]] = [:]
        /// The folders of which it can't be told on which disk the right one is.
        var undecided: Set<PartitionFolder> = []
        /// Partitions whose logs are in directories that are failed now, and the disks that they are on.
        var leftBehind: [TopicPartition: Int] = [:]
        /// The paths of those that are to get no new logs; `*` stands for all.
        var cordoned: Set<String> = []

        mutating func forget(_ folder: PartitionFolder) {
            guard let index = disk.removeValue(forKey: folder) else { return }
            counts[index] -= 1
        }
    }

    /// Opens and locks every directory, but for those whose disks are broken.
    ///
    /// - Parameters:
    ///   - unusable: directories that are known to be out of use.
    ///   - required: the directory that this broker can't do without.
    /// - Throws: when a directory is in use by another process, when the required one can't be used, and
    ///   when none can.
    init(
        paths: [String], unusable: [LogDirectorySurvey.Unusable] = [], required: String? = nil,
        fileSystem: any FileSystem = .local, logger: Logger
    ) throws(LogError) {
        var disks: [ReplicaDisk] = []
        var unusable = unusable
        var placement = Placement(counts: [])
        var leftoverCopies: [[String]] = []
        var first: LogError?
        for path in paths {
            do throws(LogError) {
                let fence = FencedFileSystem(fileSystem)
                // Twice, because a directory that is left out now stays out until the next start.
                let (directory, folders, properties) =
                    if let opened = try? Self.open(path, fence, logger) {
                        opened
                    } else {
                        try Self.open(path, fence, logger)
                    }
                leftoverCopies.append(try directory.futureFolders())
                for folder in folders {
                    if let other = placement.disk[folder] {
                        placement.copies[folder, default: [other]].append(disks.count)
                    } else {
                        placement.disk[folder] = disks.count
                    }
                }
                let disk = ReplicaDisk(directory: directory, fence: fence, properties: properties)
                // Before anything is written there.
                disk.checkRoom()
                disks.append(disk)
            } catch {
                let verdict = StorageVerdict(error, during: .openDirectory)
                guard verdict == .directoryOffline, path != required else { throw error }
                first = first ?? error
                unusable.append(LogDirectorySurvey.Unusable(path: path, reason: "\(error)"))
            }
        }
        if disks.isEmpty, let first { throw first }
        invariant(!disks.isEmpty, "a broker needs a log directory")
        for directory in unusable {
            logger.critical(
                "a log directory can't be used; its replicas are offline",
                metadata: ["path": "\(directory.path)", "reason": "\(directory.reason)"])
        }
        placement.counts = disks.indices.map { index in
            placement.disk.values.count { $0 == index }
        }
        current = Mutex(disks)
        self.fileSystem = fileSystem
        self.unusable = unusable
        self.required = required
        self.leftoverCopies = leftoverCopies
        self.logger = logger
        self.placement = Mutex(placement)
        strays = Mutex(disks.map { _ in [] })
    }

    /// The bytes of a directory's `meta.properties`.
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
            try directory.forgetDeleted()
        } catch {
            // This process knows that they are deleted, and removing their files may make room.
            guard case .io(let cause) = error, cause.isOutOfSpace else { throw error }
            logger.warning(
                "can't note that logs are deleted",
                metadata: ["directory": "\(path)", "error": "\(error)"])
        }
        return (directory, folders, properties)
    }

    /// Calls `body` once for each log directory that fails, on the thread that finds it out.
    package func onFailure(_ body: @escaping @Sendable (ReplicaDisk, LogError) -> Void) {
        observers.withLock { $0.onFailure = body }
        for disk in disks {
            disk.directory.health.onFailure { error in body(disk, error) }
        }
    }

    /// Calls `body` whenever a disk becomes full, with the reason, or has room again; any thread.
    func onRoomChange(_ body: @escaping @Sendable (ReplicaDisk, String?) -> Void) {
        observers.withLock { $0.onRoomChange = body }
        for disk in disks { disk.onRoomChange(body) }
    }

    /// Whether the broker can go on without the directories that have failed.
    package var canGoOn: Bool {
        let directories = disks.map { disk in
            DiskFailure.Directory(
                hasFailed: disk.hasFailed, isRequired: disk.directory.path == required)
        }
        return DiskFailure(directories) == .brokerGoesOn
    }

    /// What the last process proved when it stopped in order; `none` if it did not.
    ///
    /// Every directory that is open has to bear the mark of a clean stop. One that had been out of use
    /// since an earlier stop bears an older one, and is as it was then: its replicas were offline, and
    /// were reported so, in between.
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

    /// Whether a directory bears the mark of an earlier stop than the last: it may have been restored from a backup.
    package var isDirectoryBehind: Bool {
        let last = previousBrokerEpoch
        return last != .none && disks.contains { $0.directory.lastBrokerEpoch != last }
    }

    /// Opens the log of a partition, or makes it; one of another topic's id has to make way.
    ///
    /// - Parameter mayCreate: whether the log may be new; if not it is somewhere, and if not here then
    ///   in a directory that can't be used.
    /// - Throws: also when there should be records and they are not there: in a new log in their place the
    ///   loss would go unnoticed.
    func openLog(
        _ folder: PartitionFolder, topicID: TopicID, brokerEpoch: BrokerEpoch = .none,
        config: LogConfig, mayCreate: Bool = true, recovery: RecoveryOptions = RecoveryOptions()
    ) throws(LogError) -> (log: Log, disk: ReplicaDisk, report: RecoveryReport?) {
        guard !placement.withLock({ $0.undecided.contains(folder) }) else {
            throw .offline(
                "it is in several log directories, and which copy counts can't be read; remove all"
                    + " but one")
        }
        // Once the directory is back there would be two logs of one registration, and the older might count.
        let id = TopicPartition(topic: topicID, partition: folder.partition)
        guard placement.withLock({ $0.leftBehind[id] == nil }) else {
            throw .offline(
                "its earlier log is in a log directory that failed, and is not reopened yet"
            )
        }
        /// Where records were that may have been this partition's, and are set aside.
        var lostOn: ReplicaDisk?
        if let disk = existing(folder) {
            try disk.directory.health.check()
            if let identity = try disk.directory.identity(of: folder.name),
                identity.topicID == topicID
            {
                // The directory's notes on a log stay when somebody removes its folder.
                guard !disk.directory.hasFolder(folder.name), disk.directory.hasFolder(".") else {
                    return try open(folder, identity, on: disk, config, recovery)
                }
                forget(folder)
                lostOn = disk
            } else if try makeWay(folder, on: disk) {
                lostOn = disk
            }
        }
        if let disk = try bringBack(folder, topicID: topicID),
            let identity = try disk.directory.identity(of: folder.name)
        {
            // What is known of an abandoned log says nothing about this one.
            let recovery = RecoveryOptions(failsIfUnreadable: recovery.failsIfUnreadable)
            return try open(folder, identity, on: disk, config, recovery)
        }
        guard mayCreate else {
            throw .offline("it is in none of the log directories that can be used")
        }
        let noted = disks.first { disk in
            !disk.hasFailed && disk.directory.checkpoint(of: folder.name).highWatermark > 0
        }
        if let disk = noted ?? lostOn {
            // Another replica may have them. In an empty log, not said to be damaged, the loss would go
            // unnoticed.
            let (log, report) = try disk.directory.createMissingLog(
                folder, topicID: topicID, brokerEpoch: brokerEpoch, config: config)
            moved(folder, to: disk)
            return (log, disk, report)
        }
        let disk = existing(folder) ?? place(folder)
        do throws(LogError) {
            let log = try disk.directory.createLog(
                folder, topicID: topicID, brokerEpoch: brokerEpoch, config: config)
            return (log, disk, nil)
        } catch {
            // Not even a folder was made: the next try may choose another directory.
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

    /// Whether a directory has the folder of a log, whatever is in it.
    func hasFolder(_ folder: PartitionFolder) -> Bool { existing(folder) != nil }

    func existing(_ folder: PartitionFolder) -> ReplicaDisk? {
        placement.withLock { $0.disk[folder] }.map { disks[$0] }
    }

    /// The position of a directory in `disks`, also for a failed one that has been replaced.
    func position(of disk: ReplicaDisk) -> Int? {
        disks.firstIndex { $0.directory.path == disk.directory.path }
    }

    /// Gives these directories no new logs as long as there are others.
    func cordon(_ paths: Set<String>) {
        placement.withLock { $0.cordoned = paths }
    }

    /// Chooses a directory for a new log: the one with the fewest, and of those the one with the most
    /// free space; while there are others, none that is nearly full or cordoned.
    private func place(_ folder: PartitionFolder) -> ReplicaDisk {
        let disks = self.disks
        // Without the lock, since it asks the file systems; not where there is nothing to choose.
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
                    let isFull = (spaces[left]?.isScarce ?? false, spaces[right]?.isScarce ?? false)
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

    /// The log of a partition is on another disk now.
    func moved(_ folder: PartitionFolder, to disk: ReplicaDisk) {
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

    /// How many bytes of logs still have to be checked before all can be used, about.
    func bytesToCheck() -> Int {
        let folders = placement.withLock { $0.disk }
        return folders.reduce(0) { sum, entry in
            sum + disks[entry.value].directory.bytesToCheck(entry.key.name)
        }
    }

    /// Removes the files of deleted logs.
    func removeLeftovers() {
        for (disk, copies) in zip(disks, leftoverCopies) {
            do throws(LogError) {
                for copy in copies {
                    try disk.directory.removeFuture(copy)
                }
                removeFiles(of: try disk.directory.deletedFolders(), on: disk)
            } catch {
                logger.error(
                    "can't look for the files of deleted logs",
                    metadata: ["directory": "\(disk.directory.path)", "error": "\(error)"])
            }
        }
    }

    /// Removes the files of deleted logs.
    func removeFiles(of leftovers: [String], on disk: ReplicaDisk) {
        for (leftover, error) in disk.directory.removeDeleted(leftovers) {
            logger.error(
                "can't remove the files of a deleted log",
                metadata: ["path": "\(disk.directory.path)/\(leftover)", "error": "\(error)"])
        }
    }

    // MARK: The end

    /// Gives the directories back; blocks until all flushes are done.
    func close(clean: Bool, brokerEpoch: BrokerEpoch) {
        for disk in disks {
            disk.flusher.stop()
            if let failure = disk.directory.health.failure {
                logger.warning(
                    "a log directory failed and is left as it is",
                    metadata: ["directory": "\(disk.directory.path)", "error": "\(failure)"])
            }
            do throws(LogError) {
                // S5: what a failed sync has lost is known only in memory, so the next start must not trust the logs.
                try disk.directory.close(
                    clean: clean && disk.reopeningAttempts == 0, brokerEpoch: brokerEpoch)
            } catch {
                logger.error(
                    "a log directory could not be closed in order",
                    metadata: ["directory": "\(disk.directory.path)", "error": "\(error)"])
            }
        }
    }
}
