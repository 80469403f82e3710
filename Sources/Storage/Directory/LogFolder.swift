import Synchronization

/// Serializes changes to a log's folder by the log's owner and the flusher threads.
///
/// Each change holds a lock across its I/O, including syncs. An event loop that owns a log never waits for that lock:
/// the state it accesses is kept outside.
final class LogFolder: Sendable {
    /// The folder's name when the log was opened.
    let name: String
    private let fileSystem: any FileSystem
    private let state: Mutex<State>
    /// The version of the durable epoch file; changed under the lock.
    private let durableEpochFileVersion = Atomic<UInt64>(0)
    /// Incremented under the lock to invalidate a swap that is being prepared.
    private let currentSwapGeneration = Atomic<UInt64>(0)
    /// Segments dropped from the log whose files are not renamed yet.
    private let retired = Mutex<[SegmentName]>([])

    struct State {
        /// `nil` once the log is deleted.
        var path: String?
        /// Whether the folder and its `partition.metadata` survive a power loss.
        var isDurable: Bool
        /// The epoch file version in the temporary file, to be renamed once durable.
        var stagedEpochVersion: UInt64?
        /// The epoch file version that is renamed but not yet durable.
        var installedEpochVersion: UInt64?
        /// Whether the folder is on the file system that its log directory is on.
        var isOnVolume: Bool?
        /// The swap in progress.
        var swap: Swap?
    }

    static let deletedSuffix = ".deleted"

    /// - Parameter isDurable: whether the folder and its `partition.metadata` are durable.
    init(path: String, fileSystem: any FileSystem, isDurable: Bool) {
        name = Log.name(of: path)
        self.fileSystem = fileSystem
        state = Mutex(State(path: path, isDurable: isDurable))
    }

    var isDurable: Bool { state.withLock { $0.isDurable } }

    func withLockedState<T>(
        _ body: (inout State, any FileSystem) throws(FileError) -> T
    ) throws(FileError) -> T {
        try state.withLock { state throws(FileError) in try body(&state, fileSystem) }
    }

    /// Like `withLockedState`, but returns `nil` if the lock is held.
    func withLockedStateIfAvailable<T>(
        _ body: (inout State, any FileSystem) throws(FileError) -> T
    ) throws(FileError) -> T? {
        try state.withLockIfAvailable { state throws(FileError) in try body(&state, fileSystem) }
    }

    var swapGeneration: UInt64 { currentSwapGeneration.load(ordering: .acquiring) }

    /// Invalidates any swap being prepared, and returns whether a committed one is in progress.
    @discardableResult
    func advanceSwapGeneration() -> Bool {
        state.withLock { state in
            currentSwapGeneration.add(1, ordering: .releasing)
            return state.swap != nil
        }
    }

    var epochFileVersion: UInt64 { durableEpochFileVersion.load(ordering: .acquiring) }

    /// Replaces the epoch file, unless it already has a newer version.
    ///
    /// On a full disk the file is emptied instead, and recovery derives the epochs from the batches.
    func writeEpochs(_ bytes: [UInt8], version: UInt64) throws(FileError) {
        try state.withLock { state throws(FileError) in
            guard let path = state.path, version > epochFileVersion else { return }
            try makeDurable(&state)
            state.stagedEpochVersion = nil
            state.installedEpochVersion = nil
            do throws(FileError) {
                try fileSystem.replaceFile(EpochCache.fileName, in: path, with: bytes)
                durableEpochFileVersion.store(version, ordering: .releasing)
            } catch {
                try truncateEpochFile(in: path, insteadOf: error)
            }
        }
    }

    /// Durably empties the epoch file on a full disk, because stale epochs would be applied to newer records.
    private func truncateEpochFile(
        in path: String, insteadOf failure: FileError
    ) throws(FileError) {
        guard failure.isOutOfSpace, !failure.isFailedSync else { throw failure }
        let name = "\(path)/\(EpochCache.fileName)"
        guard let size = try fileSystem.size(of: name), size > 0 else { return }
        let file = try fileSystem.open(name, .readWrite)
        try file.truncate(to: 0)
        try file.sync()
    }

    /// Writes the epochs to a temporary file, and returns whether `installEpochs` should follow.
    ///
    /// Returns false if the file has a newer version or the disk is full, as with `writeEpochs`.
    func stageEpochs(_ bytes: [UInt8], version: UInt64) throws(FileError) -> Bool {
        try state.withLock { state throws(FileError) in
            guard let path = state.path, version > epochFileVersion else { return false }
            state.stagedEpochVersion = nil
            let temporary = "\(path)/\(Self.stagedEpochFileName)"
            do throws(FileError) {
                let file = try fileSystem.open(temporary, .create)
                try file.write(array: bytes, at: 0)
            } catch {
                try? fileSystem.remove(temporary)
                try truncateEpochFile(in: path, insteadOf: error)
                return false
            }
            state.stagedEpochVersion = version
            return true
        }
    }

    /// Replaces the epoch file with the staged one, which must be durable by now.
    func installEpochs() throws(FileError) {
        try state.withLock { state throws(FileError) in
            // The log was deleted meanwhile, or has written a newer version itself.
            guard let path = state.path, let stagedEpochVersion = state.stagedEpochVersion else {
                return
            }
            state.stagedEpochVersion = nil
            // The volume sync covered the folder and its contents.
            state.isDurable = true
            try fileSystem.rename(
                "\(path)/\(Self.stagedEpochFileName)", to: "\(path)/\(EpochCache.fileName)")
            state.installedEpochVersion = stagedEpochVersion
        }
    }

    /// Records that the whole folder is durable, including an installed epoch file.
    func markSynced() {
        state.withLock { state in
            state.isDurable = true
            guard let installedEpochVersion = state.installedEpochVersion else { return }
            state.installedEpochVersion = nil
            durableEpochFileVersion.store(
                max(epochFileVersion, installedEpochVersion), ordering: .releasing)
        }
    }

    private static let stagedEpochFileName = "\(EpochCache.fileName).tmp"

    /// Whether the folder is on `volume`, which must be the same in every call.
    func isOn(_ volume: any Volume) -> Bool {
        state.withLock { state in
            if let isOnVolume = state.isOnVolume { return isOnVolume }
            guard let path = state.path else { return true }
            let isOnVolume = volume.contains(path)
            state.isOnVolume = isOnVolume
            return isOnVolume
        }
    }

    /// Syncs the folder's directory entries.
    func sync() throws(FileError) {
        try state.withLock { state throws(FileError) in
            // The log may have been deleted during a flush.
            guard let path = state.path else { return }
            if try !makeDurable(&state) { try fileSystem.syncDirectory(path) }
        }
    }

    /// Makes a new folder, its entries and `partition.metadata` durable; returns false if they already were.
    ///
    /// A new log's folder is created without a sync. This runs before the epoch file is first written, so a folder
    /// without that file never held an acknowledged record.
    @discardableResult
    private func makeDurable(_ state: inout State) throws(FileError) -> Bool {
        guard let path = state.path, !state.isDurable else { return false }
        let name = "\(path)/\(PartitionMetadata.fileName)"
        if let bytes = try fileSystem.readFile(name) {
            // Rewrite it, because a writeback error of the first, unsynced write might go unreported.
            let file = try fileSystem.open(name, .readWrite)
            try file.write(array: bytes, at: 0)
            try file.sync()
        }
        try fileSystem.syncDirectory(path)
        try fileSystem.syncDirectory(parentDirectory(of: path))
        state.isDurable = true
        return true
    }

    /// Queues segments dropped from the log for renaming, oldest first.
    func retire(_ names: [SegmentName]) {
        retired.withLock { $0 += names }
    }

    /// Renames the retired segments, and returns how many.
    func renameRetired() throws(FileError) -> Int {
        try state.withLock { state throws(FileError) in
            guard let path = state.path else { return 0 }
            var count = 0
            // Oldest first, so that the remaining segments have no gap.
            while let name = retired.withLock({ $0.first }) {
                try fileSystem.remove("\(path)/\(name.offsetIndex)")
                try fileSystem.remove("\(path)/\(name.timeIndex)")
                try fileSystem.rename(
                    "\(path)/\(name.log)", to: "\(path)/\(name.log)\(Self.deletedSuffix)")
                retired.withLock { _ = $0.removeFirst() }
                count += 1
            }
            return count
        }
    }

    /// Removes the files of a segment that was retired and renamed.
    func removeRetired(_ name: SegmentName) throws(FileError) {
        guard let path = state.withLock({ $0.path }) else { return }
        try fileSystem.remove("\(path)/\(name.log)\(Self.deletedSuffix)")
    }

    /// Renames the folder and stops all further writes; durable once the parent directory is synced.
    func delete(renamedTo newPath: String) throws(FileError) {
        try state.withLock { state throws(FileError) in
            guard let path = state.path else { return }
            try fileSystem.rename(path, to: newPath)
            state.path = nil
        }
    }
}
