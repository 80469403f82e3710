package import Essentials
import Glibc
import Synchronization

/// One of a node's log directories, with its lock, clean-shutdown marker, checkpoints and log folders.
///
/// Thread-safe; calls that write block until the write is durable. `README.md` describes the files.
package final class LogDirectory: Sendable {
    package static let lockFile = ".lock"
    package static let cleanShutdownFile = ".clean-shutdown"

    /// The folder of the metadata log, which the quorum manages.
    package static let metadataFolder = "__cluster_metadata-0"

    package let path: String
    package let fileSystem: any FileSystem
    /// Fails when the directory's disk does, which stops appends to its logs and no others (S12).
    package let health = StorageHealth()
    /// Whether the last process that used the directory shut down cleanly.
    package let wasCleanShutdown: Bool
    /// The broker epoch in the clean-shutdown marker.
    package let lastBrokerEpoch: BrokerEpoch?
    private let synced: SyncedScope
    private let lock: any FileLock
    let state: Mutex<State>

    struct State {
        var logs: LogTable
        /// Whether the directory was released; nothing is written afterwards.
        var isClosed = false
        var journal: (any LogJournal)?
    }

    /// Where the data left by an earlier process is known to be durable.
    private enum SyncedScope {
        case nowhere
        /// In the folders that are on this file system.
        case on(any Volume)
        case everywhere

        func contains(_ folder: String) -> Bool {
            switch self {
            case .nowhere: false
            // The folder may be a link to another disk.
            case .on(let volume): volume.contains(folder)
            case .everywhere: true
            }
        }
    }

    private init(
        path: String, fileSystem: any FileSystem, lock: any FileLock, marker: CleanShutdownMarker?,
        synced: SyncedScope, logs: LogTable
    ) {
        self.path = path
        self.fileSystem = fileSystem
        self.lock = lock
        self.synced = synced
        wasCleanShutdown = marker != nil
        lastBrokerEpoch = marker?.brokerEpoch
        state = Mutex(State(logs: logs))
    }

    /// Opens and locks the directory, creating it if needed, and durably removes the clean-shutdown marker.
    ///
    /// - Throws: `LogError.inUse` if it is already open, in this process or another.
    package static func open(
        _ path: String, fileSystem: any FileSystem = .local
    ) throws(LogError) -> LogDirectory {
        try io { () throws(FileError) in try fileSystem.makeDirectories(path) }
        // S13: one process locks a log directory.
        let lock = try io { () throws(FileError) in try fileSystem.lock("\(path)/\(lockFile)") }
        guard let lock else { throw .inUse(directory: path) }
        return try io { () throws(FileError) in
            let (marker, closed) = try takeMarker(in: path, fileSystem)
            var synced = SyncedScope.everywhere
            // After a crash the page cache may be ahead of the disk, in any folder.
            if marker?.unrecovered.isEmpty != true {
                if try !fileSystem.syncFileSystem(path) {
                    synced = .nowhere
                } else if let volume = try fileSystem.volume(of: path) {
                    synced = .on(volume)
                }
            }
            var logs = try LogTable(reading: path, fileSystem)
            for folder in try logFolders(in: path, fileSystem) {
                let isClean = marker.map { !$0.unrecovered.contains(folder) } ?? false
                logs.setPhase(
                    isClean ? .cleanShutdown(closed[folder]) : .uncleanShutdown, of: folder)
                logs.setHasProducers(
                    marker?.withProducers?.contains(folder) ?? true, of: folder)
            }
            return LogDirectory(
                path: path, fileSystem: fileSystem, lock: lock, marker: marker, synced: synced,
                logs: logs)
        }
    }

    /// Reads and removes the clean-shutdown marker and the list of closed logs.
    private static func takeMarker(
        in path: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> (mark: CleanShutdownMarker?, closed: [String: ClosedLog]) {
        let bytes = try fileSystem.readFile("\(path)/\(cleanShutdownFile)")
        // S5: the marker is removed first, so that a crash from now on is unclean. The list is ignored without it.
        try fileSystem.remove("\(path)/\(cleanShutdownFile)")
        for name in try fileSystem.contents(of: path) where name.hasSuffix(".tmp") {
            if try !fileSystem.isDirectory("\(path)/\(name)") {
                try fileSystem.remove("\(path)/\(name)")
            }
        }
        let list = try fileSystem.readFile(
            "\(path)/\(ClosedLog.fileName)", limit: ClosedLog.maxBytes)
        try fileSystem.remove("\(path)/\(ClosedLog.fileName)")
        try fileSystem.syncDirectory(path)
        guard let marker = bytes.flatMap({ CleanShutdownMarker(decoding: $0) }) else {
            return (nil, [:])
        }
        guard let list, let checksum = marker.listChecksum else { return (marker, [:]) }
        return (marker, ClosedLog.decode(list, checksum: checksum))
    }

    /// Returns the sorted log folders, including the metadata log.
    static func logFolders(
        in path: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> [String] {
        var folders: [String] = []
        for name in try fileSystem.contents(of: path) where PartitionFolder(name) != nil {
            if try fileSystem.isDirectory("\(path)/\(name)") { folders.append(name) }
        }
        return folders
    }

    /// Sets the journal through which the directory's logs are flushed; call it before the first log is opened.
    package func attach(_ journal: any LogJournal) {
        state.withLock { $0.journal = journal }
    }

    /// Whether `folder` is durable, provided that this process has not written there.
    func isSynced(_ folder: String) -> Bool { synced.contains("\(path)/\(folder)") }

    /// Changes the log table and writes the affected checkpoint files, under the lock.
    ///
    /// - Parameter undo: reverts the change if the write fails.
    func update(
        _ change: (inout LogTable) -> Void, undo: (inout LogTable) -> Void = { _ in }
    ) throws(LogError) {
        try health.check()
        do throws(LogError) {
            try state.withLock { state throws(LogError) in
                guard !state.isClosed else { throw .closed }
                change(&state.logs)
                do throws(FileError) {
                    try state.logs.writeOffsets(in: path, fileSystem)
                } catch {
                    undo(&state.logs)
                    throw .io(error)
                }
            }
        } catch {
            // Outside the lock, because failure observers may call back.
            throw health.escalate(error)
        }
    }

    /// Like `update`, but on a full disk leaves the write to the next update.
    func updateToleratingFullDisk(_ change: (inout LogTable) -> Void) throws(LogError) {
        do throws(LogError) {
            try update(change)
        } catch {
            guard case .io(let cause) = error, cause.isOutOfSpace else { throw error }
        }
    }

    /// Writes the partition metadata checkpoint if it has changed.
    func writeMetadataCheckpoint() throws(LogError) {
        do throws(FileError) {
            try state.withLock { state throws(FileError) in
                guard !state.isClosed else { return }
                try state.logs.writeMetadataCheckpoint(in: path, fileSystem)
            }
        } catch {
            if !error.isOutOfSpace { throw health.escalate(.io(error)) }
        }
    }

    /// Writes, syncs and removes a small file; a full disk passes.
    package func checkIsWritable() throws(LogError) {
        // The next opening removes a file with this suffix.
        let probe = "\(path)/.writable.tmp"
        defer { try? fileSystem.remove(probe) }
        do throws(FileError) {
            let file = try fileSystem.open(probe, .create)
            try file.write(array: [UInt8](repeating: 0, count: 4_096), at: 0)
            try file.sync()
        } catch {
            guard error.isOutOfSpace else { throw .io(error) }
        }
    }

    // MARK: Closing

    /// Releases the directory, and returns whether it wrote the clean-shutdown marker.
    ///
    /// S5: the marker is written last, and only if `clean` is set and every opened log was closed with `closeLog`. It
    /// lists the unopened logs that still need recovery.
    ///
    /// - Parameter brokerEpoch: `none` keeps the previous marker's epoch.
    @discardableResult
    package func close(clean: Bool, brokerEpoch: BrokerEpoch = .none) throws(LogError) -> Bool {
        defer { lock.unlock() }
        if clean, health.failure == nil { try writeMetadataCheckpoint() }
        return try state.withLock { state throws(LogError) in
            guard !state.isClosed else { return false }
            state.isClosed = true
            let entries = state.logs.entries
            guard clean, health.failure == nil, !entries.values.contains(where: \.phase.isOpen)
            else { return false }
            let (list, checksum) = ClosedLog.encode(entries.compactMapValues(\.phase.closed))
            var isListed = true
            do throws(FileError) {
                try fileSystem.replaceFile(ClosedLog.fileName, in: path, with: list)
            } catch {
                guard !error.isFailedSync else { throw .io(error) }
                isListed = false
            }
            let marker = CleanShutdownMarker(
                brokerEpoch: brokerEpoch == .none ? lastBrokerEpoch ?? .none : brokerEpoch,
                unrecovered: Set(entries.filter { $0.value.phase.needsRecovery }.keys),
                withProducers: Set(entries.filter { $0.value.hasProducers }.keys),
                listChecksum: isListed ? checksum : nil)
            guard let bytes = marker.encoded else { return false }
            try io { () throws(FileError) in
                try fileSystem.replaceFile(Self.cleanShutdownFile, in: path, with: bytes)
            }
            return true
        }
    }
}
