import Glibc
import Synchronization

/// Bounds the number of open segment files across all logs of a process.
///
/// Files not used recently are closed, and reopened on demand. A file with unsynced writes stays open, because a new
/// descriptor might miss a writeback error. If there are too many of those, the limit is exceeded while a background
/// thread syncs the oldest.
package final class FileHandles: Sendable {
    /// The maximum number of open files.
    package let limit: Int
    private let state = Mutex(State())

    private struct Entry {
        weak var file: LimitedFile?
    }

    private struct State {
        /// The open files, unordered, including some that were deallocated.
        var entries: [Entry] = []
        /// The clock hand: the next eviction candidate.
        var hand = 0
        var isSyncing = false
    }

    package init(limit: Int) {
        self.limit = max(1, limit)
    }

    /// Raises the process's soft file descriptor limit to the hard limit, and returns the limit in effect.
    package static func raiseSystemLimit() -> Int {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(7), &limit) == 0 else { return 1_024 }
        if limit.rlim_cur < limit.rlim_max {
            var raised = limit
            raised.rlim_cur = limit.rlim_max
            if setrlimit(__rlimit_resource_t(7), &raised) == 0 { limit = raised }
        }
        return Int(clamping: limit.rlim_cur)
    }

    /// The number of files that are open.
    package var count: Int {
        state.withLock { state in state.entries.count { $0.file?.isOpen ?? false } }
    }

    /// Registers an open file, evicting others if needed.
    fileprivate func admit(_ file: LimitedFile) {
        let startsSyncing = state.withLock { state in
            var tries = 32
            while state.entries.count >= limit, tries > 0 {
                tries -= 1
                advanceClockHand(&state)
            }
            state.entries.append(Entry(file: file))
            guard state.entries.count > limit, !state.isSyncing else { return false }
            state.isSyncing = true
            return true
        }
        if startsSyncing { startSyncing() }
    }

    /// Advances the clock hand by one file, closing it if it is durable and was not used recently.
    private func advanceClockHand(_ state: inout State) {
        guard !state.entries.isEmpty else { return }
        if state.hand >= state.entries.count { state.hand = 0 }
        let file = state.entries[state.hand].file
        if let file, file.wasUsed() || !file.closeIfDurable() {
            state.hand += 1
        } else {
            state.entries.swapAt(state.hand, state.entries.count - 1)
            state.entries.removeLast()
        }
    }

    /// Closes files so that a call that ran out of descriptors can be retried.
    fileprivate func evictFiles() {
        state.withLock { state in
            let count = state.entries.count
            for _ in 0..<(count * 2) where state.entries.count + 64 > count {
                advanceClockHand(&state)
            }
        }
    }

    /// Starts a thread that syncs files so that they can be closed.
    private func startSyncing() {
        guard let thread = SystemThread(name: "file-sync", { self.syncEvictionCandidates() }) else {
            return state.withLock { $0.isSyncing = false }
        }
        thread.detach()
    }

    private func syncEvictionCandidates() {
        // Close a few extra files, so that the next open does not start another thread.
        let target = limit - limit / 8
        var madeProgress = true
        while true {
            let files = state.withLock { state -> [LimitedFile]? in
                state.entries.removeAll { !($0.file?.isOpen ?? false) }
                state.hand = 0
                // Recheck, because files opened meanwhile did not start a thread of their own.
                guard madeProgress, state.entries.count > limit else {
                    state.isSyncing = false
                    return nil
                }
                // The entries are roughly oldest first.
                return state.entries.prefix(state.entries.count - target).compactMap(\.file)
            }
            guard let files else { return }
            madeProgress = false
            for file in files {
                file.syncForEviction()
                if file.closeIfDurable() { madeProgress = true }
            }
        }
    }
}

/// A file system whose open segment files are bounded by `FileHandles`.
package struct LimitedFileSystem: FileSystem {
    fileprivate let base: any FileSystem
    fileprivate let handles: FileHandles

    package init(_ base: any FileSystem, handles: FileHandles) {
        self.base = base
        self.handles = handles
    }

    package func open(_ path: String, _ mode: FileMode) throws(FileError) -> any File {
        guard path.hasSuffix(".log") else {
            return try withDescriptorRetry { () throws(FileError) in try base.open(path, mode) }
        }
        return try LimitedFile(path, mode, of: self)
    }

    /// Runs `body`, closing other files and retrying while the process is out of descriptors.
    fileprivate func withDescriptorRetry<T>(_ body: () throws(FileError) -> T) throws(FileError)
        -> T
    {
        var tries = 0
        while true {
            do throws(FileError) {
                return try body()
            } catch {
                tries += 1
                guard error.isOutOfDescriptors, tries < 50 else { throw error }
                handles.evictFiles()
                // Other parts of the process hold the descriptors, and may release some.
                if tries > 2 { usleep(10_000) }
            }
        }
    }

    package func size(of path: String) throws(FileError) -> Int? { try base.size(of: path) }
    package func modificationTime(of path: String) throws(FileError) -> Int64? {
        try base.modificationTime(of: path)
    }
    package func contents(of directory: String) throws(FileError) -> [String] {
        try withDescriptorRetry { () throws(FileError) in try base.contents(of: directory) }
    }
    package func isDirectory(_ path: String) throws(FileError) -> Bool {
        try base.isDirectory(path)
    }
    @discardableResult
    package func makeDirectory(_ path: String) throws(FileError) -> Bool {
        try base.makeDirectory(path)
    }
    package func rename(_ path: String, to newPath: String) throws(FileError) {
        try base.rename(path, to: newPath)
    }
    package func remove(_ path: String) throws(FileError) { try base.remove(path) }
    package func removeDirectory(_ path: String) throws(FileError) {
        try base.removeDirectory(path)
    }
    package func syncDirectory(_ path: String) throws(FileError) {
        try withDescriptorRetry { () throws(FileError) in try base.syncDirectory(path) }
    }
    package func space(at path: String) throws(FileError) -> FileSystemSpace? {
        try base.space(at: path)
    }
    package func syncFileSystem(_ path: String) throws(FileError) -> Bool {
        try withDescriptorRetry { () throws(FileError) in try base.syncFileSystem(path) }
    }
    package func volume(of directory: String) throws(FileError) -> (any Volume)? {
        try base.volume(of: directory)
    }
    package func lock(_ path: String) throws(FileError) -> (any FileLock)? {
        try base.lock(path)
    }
}

/// A file that may be closed while idle, unless that could lose a writeback error.
private final class LimitedFile: File {
    private struct State {
        /// `nil` while it is closed.
        var file: (any File)?
        /// The number of changes, and the number of those that are durable.
        var changes: UInt64 = 0
        var durable: UInt64 = 0
        /// The number of changes in progress.
        var writers = 0
        /// Whether the file was synced at least once.
        var wasSynced = false
        /// The error of an eviction sync; every later call fails with it.
        var failure: FileError?
    }

    private let path: String
    private let system: LimitedFileSystem
    let identity: FileIdentity?
    private let state: Mutex<State>
    /// S6: the kernel reports a write error to only one of two concurrent syncs, and both must fail.
    private let syncLock = Mutex(())
    private let isInUse = Atomic<Bool>(true)

    init(_ path: String, _ mode: FileMode, of system: LimitedFileSystem) throws(FileError) {
        let file = try system.withDescriptorRetry { () throws(FileError) in
            try system.base.open(path, mode)
        }
        self.path = path
        self.system = system
        identity = file.identity
        // Creating may have truncated an existing file.
        state = Mutex(State(file: file, changes: mode == .create ? 1 : 0))
        system.handles.admit(self)
    }

    /// Does not block, because a thread that is opening the file may be waiting for the `FileHandles` lock.
    var isOpen: Bool { state.withLockIfAvailable { $0.file != nil } ?? true }

    /// Returns and clears the used flag.
    func wasUsed() -> Bool { isInUse.exchange(false, ordering: .relaxed) }

    /// Returns whether the file is now closed; a call in progress keeps its descriptor until it returns.
    func closeIfDurable() -> Bool {
        state.withLockIfAvailable { state in
            guard state.changes == state.durable, state.writers == 0, state.failure == nil else {
                return false
            }
            state.file = nil
            return true
        } ?? false
    }

    func syncForEviction() {
        try? sync(ifOpen: true) { file throws(FileError) in try file.syncData() }
    }

    private func open() throws(FileError) -> (file: any File, changes: UInt64) {
        isInUse.store(true, ordering: .relaxed)
        var isNew = false
        let opened = try state.withLock { state throws(FileError) in
            if let failure = state.failure { throw failure }
            if let file = state.file { return (file, state.changes) }
            let file = try system.withDescriptorRetry { () throws(FileError) in
                try system.base.open(path, .readWrite)
            }
            // The path now names another file.
            guard file.identity == identity else {
                throw FileError(.open, path, code: ESTALE)
            }
            state.file = file
            isNew = true
            return (file, state.changes)
        }
        if isNew { system.handles.admit(self) }
        return opened
    }

    private func markDurable(_ changes: UInt64) {
        state.withLock { state in
            state.durable = max(state.durable, changes)
            state.wasSynced = true
        }
    }

    private func change(_ body: (any File) throws(FileError) -> Void) throws(FileError) {
        // Counted before the change, so that the file is not closed meanwhile.
        state.withLock { $0.writers += 1 }
        defer {
            // Counted afterwards, because an earlier sync does not cover the change. A failed call may have written
            // too.
            state.withLock { state in
                state.writers -= 1
                state.changes += 1
            }
        }
        try body(open().file)
    }

    func size() throws(FileError) -> Int { try open().file.size() }

    func read(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int
    ) throws(FileError) -> Int {
        try open().file.read(into: buffer, at: position)
    }

    func readCached(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int
    ) throws(FileError) -> Int? {
        try open().file.readCached(into: buffer, at: position)
    }

    func prefetch(_ range: Range<Int>) {
        (try? open())?.file.prefetch(range)
    }

    func write(_ bytes: UnsafeRawBufferPointer, at position: Int) throws(FileError) {
        try change { file throws(FileError) in try file.write(bytes, at: position) }
    }

    func truncate(to size: Int) throws(FileError) {
        try change { file throws(FileError) in try file.truncate(to: size) }
    }

    func reserve(_ range: Range<Int>) {
        (try? open())?.file.reserve(range)
    }

    func allocate(_ size: Int) throws(FileError) {
        try open().file.allocate(size)
    }

    func writeBack(_ range: Range<Int>, waits: Bool) throws(FileError) {
        // A closed file has nothing to write, and may have been removed since.
        try state.withLock { $0.file }?.writeBack(range, waits: waits)
    }

    func syncData() throws(FileError) {
        try sync { file throws(FileError) in try file.syncData() }
    }

    func sync() throws(FileError) {
        try sync { file throws(FileError) in try file.sync() }
    }

    /// - Parameter ifOpen: whether to skip a closed file, which has no unsynced changes from this process.
    private func sync(
        ifOpen: Bool = false, _ body: (any File) throws(FileError) -> Void
    ) throws(FileError) {
        let (open, changes, isKnown) = try state.withLock { state throws(FileError) in
            if let failure = state.failure { throw failure }
            return (state.file, state.changes, state.wasSynced)
        }
        // A closed file has no unsynced changes of ours, but until its first sync it may have an earlier process's.
        if open == nil, isKnown || ifOpen { return }
        let file = if let open { open } else { try self.open().file }
        try syncLock.withLock { _ throws(FileError) in
            if let failure = state.withLock({ $0.failure }) { throw failure }
            do throws(FileError) {
                try body(file)
            } catch {
                state.withLock { $0.failure = error }
                throw error
            }
        }
        markDurable(changes)
    }

    func dropCache(in range: Range<Int>?) {
        // Dropping a range is only an optimization, which is not worth reopening the file.
        let file = range == nil ? (try? open())?.file : state.withLock { $0.file }
        file?.dropCache(in: range)
    }
}

/// Distinguishes a file from a later one with the same name.
package struct FileIdentity: Hashable, Sendable {
    package var device: UInt64
    package var number: UInt64
    /// Changes when the inode number is reused.
    package var generation: UInt64

    package init(device: UInt64, number: UInt64, generation: UInt64) {
        self.device = device
        self.number = number
        self.generation = generation
    }
}
