package import Essentials
import Glibc
import Synchronization

/// One of a node's log directories: a lock, the mark of a clean stop, what is known of each log in it, and the
/// logs' folders.
///
/// May be used from any thread; the calls that write block until that is durable. What it knows of the logs is
/// one `LogTable`. The files are described in `README.md` beside this one.
package final class LogDirectory: Sendable {
    package static let lockFile = ".lock"
    package static let cleanShutdownFile = ".clean-shutdown"

    /// The folder of the metadata log, which is no partition's and which the quorum looks after.
    package static let metadataFolder = "__cluster_metadata-0"

    package let path: String
    package let fileSystem: any FileSystem
    /// Turns bad when the directory's disk fails; nothing in it takes records then.
    package let health = StorageHealth()
    /// Whether the last process that used the directory stopped in order.
    package let wasCleanShutdown: Bool
    /// The broker epoch that the last process noted when it stopped in order.
    package let lastBrokerEpoch: BrokerEpoch?
    private let synced: Synced
    private let lock: any FileLock
    let state: Mutex<State>

    struct State {
        var logs: LogTable
        /// Whether the directory was given back; nothing is written there any more.
        var isClosed = false
    }

    /// Where all that an earlier process has left is durable.
    private enum Synced {
        case nowhere
        /// In the folders that are on this file system.
        case on(any Volume)
        case everywhere

        func contains(_ folder: String) -> Bool {
            switch self {
            case .nowhere: false
            // Someone may have put the folder on another disk, by a link.
            case .on(let volume): volume.contains(folder)
            case .everywhere: true
            }
        }
    }

    private init(
        path: String, fileSystem: any FileSystem, lock: any FileLock, mark: CleanShutdownMark?,
        synced: Synced, logs: LogTable
    ) {
        self.path = path
        self.fileSystem = fileSystem
        self.lock = lock
        self.synced = synced
        wasCleanShutdown = mark != nil
        lastBrokerEpoch = mark?.brokerEpoch
        state = Mutex(State(logs: logs))
    }

    /// Opens the directory, making it if need be, and locks it against all others.
    ///
    /// The mark of a clean stop is taken away, durably, before this returns.
    /// - Throws: `LogError.inUse` when another process, or another part of this one, has it open.
    package static func open(
        _ path: String, fileSystem: any FileSystem = .local
    ) throws(LogError) -> LogDirectory {
        try io { () throws(FileError) in try fileSystem.makeDirectories(path) }
        let lock = try io { () throws(FileError) in try fileSystem.lock("\(path)/\(lockFile)") }
        guard let lock else { throw .inUse(directory: path) }
        return try io { () throws(FileError) in
            let (mark, closed) = try takeMark(in: path, fileSystem)
            var synced = Synced.everywhere
            // After a crash memory may be ahead of the disk, in any of the folders.
            if mark?.unsettled.isEmpty != true {
                if try !fileSystem.syncFileSystem(path) {
                    synced = .nowhere
                } else if let volume = try fileSystem.volume(of: path) {
                    synced = .on(volume)
                }
            }
            var logs = try LogTable(reading: path, fileSystem)
            for folder in try logFolders(in: path, fileSystem) {
                let isInOrder = mark.map { !$0.unsettled.contains(folder) } ?? false
                logs.setPhase(isInOrder ? .inherited(closed[folder]) : .abandoned, of: folder)
                logs.setHasProducers(
                    mark?.withProducers?.contains(folder) ?? true, of: folder)
            }
            return LogDirectory(
                path: path, fileSystem: fileSystem, lock: lock, mark: mark, synced: synced,
                logs: logs)
        }
    }

    /// Reads what the last process left when it stopped in order, and removes it: it is true only once.
    private static func takeMark(
        in path: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> (mark: CleanShutdownMark?, closed: [String: ClosedLog]) {
        let bytes = try fileSystem.readFile("\(path)/\(cleanShutdownFile)")
        // First, since the list is of no use without the mark.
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
        guard let mark = bytes.flatMap({ CleanShutdownMark(decoding: $0) }) else {
            return (nil, [:])
        }
        guard let list, let checksum = mark.listChecksum else { return (mark, [:]) }
        return (mark, ClosedLog.decode(list, checksum: checksum))
    }

    /// The folders that hold a log, sorted, the metadata log's among them.
    static func logFolders(
        in path: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> [String] {
        var folders: [String] = []
        for name in try fileSystem.contents(of: path) where PartitionFolder(name) != nil {
            if try fileSystem.isDirectory("\(path)/\(name)") { folders.append(name) }
        }
        return folders
    }

    /// Whether all that is in `folder` is durable, if this process has written nothing there.
    func isSynced(_ folder: String) -> Bool { synced.contains("\(path)/\(folder)") }

    /// Changes what is known of logs, and writes the checkpoint files that this changes before anyone else
    /// goes on.
    ///
    /// - Parameter undo: what to take back when they can't be written.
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
            // Without the lock, since whoever hears of it may come back here.
            throw health.noting(error)
        }
    }

    /// Does what `update` does, on a full disk too: the files are written with the next change then.
    func updateIfThereIsRoom(_ change: (inout LogTable) -> Void) throws(LogError) {
        do throws(LogError) {
            try update(change)
        } catch {
            guard case .io(let cause) = error, cause.isOutOfSpace else { throw error }
        }
    }

    /// Writes whose the logs are, if that has changed.
    func writeRegister() throws(LogError) {
        do throws(FileError) {
            try state.withLock { state throws(FileError) in
                guard !state.isClosed else { return }
                try state.logs.writeRegister(in: path, fileSystem)
            }
        } catch {
            if !error.isOutOfSpace { throw health.noting(.io(error)) }
        }
    }

    /// Writes and syncs a small file, and removes it again; a full disk passes.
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

    // MARK: The end

    /// Gives the directory back.
    ///
    /// With `clean`, the mark of a clean stop is left if every log that was opened was closed with
    /// `closeLog`. It names the logs that were not opened although they needed a check: the next start
    /// doesn't trust those.
    ///
    /// - Parameter brokerEpoch: `none` if there was none in this run; the last one stays then.
    /// - Returns: whether the mark was left.
    @discardableResult
    package func close(clean: Bool, brokerEpoch: BrokerEpoch = .none) throws(LogError) -> Bool {
        defer { lock.unlock() }
        if clean, health.failure == nil { try writeRegister() }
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
            let mark = CleanShutdownMark(
                brokerEpoch: brokerEpoch == .none ? lastBrokerEpoch ?? .none : brokerEpoch,
                unsettled: Set(entries.filter { $0.value.phase.needsCheck }.keys),
                withProducers: Set(entries.filter { $0.value.hasProducers }.keys),
                listChecksum: isListed ? checksum : nil)
            guard let bytes = mark.encoded else { return false }
            try io { () throws(FileError) in
                try fileSystem.replaceFile(Self.cleanShutdownFile, in: path, with: bytes)
            }
            return true
        }
    }
}
