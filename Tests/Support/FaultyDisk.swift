import Foundation
package import Storage
import Synchronization

/// The local file system, with calls that a test can fail or block.
///
/// It uses real files, for multithreaded tests. Use the in-memory `SimulatedDisk` for power losses and deterministic
/// runs.
package final class FaultyDisk: FileSystem, @unchecked Sendable {
    // Sendable: `state` is touched only while `condition` is locked.

    /// One call to the disk.
    package struct Call: Sendable {
        /// "open", "create", "make", "rename", "remove", "read", "write", "truncate", "reserve", "allocate", "drop",
        /// "write out", "sync", "sync directory", "sync file system" or "sync volume".
        ///
        /// Queries for names, sizes and free space, and locks, are not recorded.
        package var operation: String
        /// After a rename, the new path.
        package var path: String

        package var isSync: Bool { operation.hasPrefix("sync") }
        /// Whether the call changes what is on the disk, or makes a change durable.
        package var isChange: Bool {
            isSync
                || ["create", "make", "rename", "remove", "write", "truncate"].contains(operation)
        }
        package var isOfLogFile: Bool { path.hasSuffix(".log") }
    }

    /// The `errno` with which a call fails; `nil` when it succeeds.
    package typealias Rule = @Sendable (Call) -> Int32?

    private struct State {
        var rule: Rule?
        /// Every call below this path fails.
        var brokenPath: String?
        /// The number of matching calls that succeed first, and the number that then fail.
        var successesLeft = 0
        var failuresLeft = Int.max
        var failureCount = 0
        var isHeld: (@Sendable (Call) -> Bool)?
        var heldCount = 0
        var timeoutCount = 0
        var calls: [String] = []
        var diskReadCount = 0
        var corruptsReads = false
        var spaces: [String: FileSystemSpace] = [:]
    }

    private let disk = LocalFileSystem()
    private let condition = NSCondition()
    private var state = State()
    private let hasVolumes: Bool
    fileprivate let isInMemory: @Sendable (_ path: String) -> Bool

    /// - Parameters:
    ///   - hasVolumes: whether volume syncs are supported; they have no effect but can fail.
    ///   - isInMemory: whether files count as cached; otherwise non-blocking reads fail.
    package init(
        hasVolumes: Bool = false,
        isInMemory: @escaping @Sendable (_ path: String) -> Bool = { _ in true }
    ) {
        self.hasVolumes = hasVolumes
        self.isInMemory = isInMemory
    }

    /// A disk on which every read of a log has to wait for the disk.
    package static func withColdLogs() -> FaultyDisk {
        FaultyDisk(isInMemory: { !$0.hasSuffix(".log") })
    }

    // MARK: Fault injection

    /// From now on calls for which `rule` gives an `errno` fail with it; `nil` ends that.
    ///
    /// A write that fails has written half of its bytes. The rule may itself wait, or call the disk.
    /// - Parameters:
    ///   - successes: how many of the calls that the rule concerns succeed before the first fails.
    ///   - times: how many fail then.
    package func fail(after successes: Int = 0, times: Int = .max, _ rule: Rule?) {
        condition.withLock {
            state.rule = rule
            state.successesLeft = successes
            state.failuresLeft = times
        }
    }

    /// Lets every call below `path` fail, as on a disk that is broken or gone; `nil` ends that.
    package func breakDown(_ path: String?) {
        condition.withLock { state.brokenPath = path }
    }

    /// Leaves space for small files below `path`, but none for records.
    package func fill(_ path: String) {
        fail { call in
            guard call.path.hasPrefix("\(path)/") else { return nil }
            let needsSpace =
                call.operation == "allocate" || call.operation == "write" && call.isOfLogFile
            return needsSpace ? ENOSPC : nil
        }
    }

    /// Sets the free space reported for `path`, which is otherwise unknown.
    package func setSpace(_ space: FileSystemSpace, at path: String) {
        condition.withLock { state.spaces[path] = space }
    }

    /// Blocks the calls that `isHeld` selects until `release`; `isHeld` must not call the disk.
    ///
    /// A call blocks for at most 30 s, so that a test fails instead of hanging; see `timeoutCount`.
    package func hold(_ isHeld: @escaping @Sendable (Call) -> Bool) {
        condition.withLock { state.isHeld = isHeld }
    }

    /// Holds every read of a log.
    package func holdReads() {
        hold { $0.operation == "read" && $0.isOfLogFile }
    }

    package func release() {
        condition.withLock {
            state.isHeld = nil
            condition.broadcast()
        }
    }

    /// Whether the first byte of every read is corrupted.
    package var corruptsReads: Bool {
        get { condition.withLock { state.corruptsReads } }
        set { condition.withLock { state.corruptsReads = newValue } }
    }

    // MARK: Observations

    /// The calls so far, each as operation and file name.
    package var calls: [String] { condition.withLock { state.calls } }
    /// How many calls have failed because of a rule.
    package var failureCount: Int { condition.withLock { state.failureCount } }
    /// How many calls wait now.
    package var heldCount: Int { condition.withLock { state.heldCount } }
    /// The number of blocked calls that timed out.
    package var timeoutCount: Int { condition.withLock { state.timeoutCount } }
    /// How many reads there were that may wait for the disk.
    package var diskReadCount: Int { condition.withLock { state.diskReadCount } }

    // MARK: Calls

    /// Throws if the disk is broken at `path`.
    fileprivate func checkIsAvailable(_ operation: String, _ path: String) throws(FileError) {
        let isBroken = condition.withLock { state.brokenPath.map(path.hasPrefix) ?? false }
        if isBroken { throw FileError(operation, path, code: EIO) }
    }

    /// Records the call, blocks while it is held, and returns its failure, if any.
    fileprivate func failure(_ operation: String, _ path: String) -> FileError? {
        do throws(FileError) { try checkIsAvailable(operation, path) } catch { return error }
        let call = Call(operation: operation, path: path)
        let rule = condition.withLock {
            state.calls.append("\(operation) \(path.split(separator: "/").last ?? "")")
            if state.isHeld?(call) ?? false { waitForRelease(of: call) }
            return state.rule
        }
        // Without the lock, since a rule may wait for other calls.
        guard let code = rule?(call) else { return nil }
        return condition.withLock {
            if state.successesLeft > 0 {
                state.successesLeft -= 1
                return nil
            }
            guard state.failuresLeft > 0 else { return nil }
            state.failuresLeft -= 1
            state.failureCount += 1
            return FileError(operation, path, code: code)
        }
    }

    private func waitForRelease(of call: Call) {
        state.heldCount += 1
        let limit = Date(timeIntervalSinceNow: 30)
        while state.isHeld?(call) ?? false {
            guard condition.wait(until: limit) else {
                state.timeoutCount += 1
                break
            }
        }
        state.heldCount -= 1
    }

    fileprivate func check(_ operation: String, _ path: String) throws(FileError) {
        if let failure = failure(operation, path) { throw failure }
    }

    fileprivate func recordDiskRead() {
        condition.withLock { state.diskReadCount += 1 }
    }

    // MARK: FileSystem

    package func open(_ path: String, _ mode: FileMode) throws(FileError) -> any File {
        try check(mode == .create ? "create" : "open", path)
        return FaultyFile(try disk.open(path, mode), path: path, on: self)
    }

    package func size(of path: String) throws(FileError) -> Int? {
        try checkIsAvailable("stat", path)
        return try disk.size(of: path)
    }

    package func modificationTime(of path: String) throws(FileError) -> Int64? {
        try checkIsAvailable("stat", path)
        return try disk.modificationTime(of: path)
    }

    package func contents(of directory: String) throws(FileError) -> [String] {
        try checkIsAvailable("list", directory)
        return try disk.contents(of: directory)
    }

    package func isDirectory(_ path: String) throws(FileError) -> Bool {
        try checkIsAvailable("stat", path)
        return try disk.isDirectory(path)
    }

    @discardableResult
    package func makeDirectory(_ path: String) throws(FileError) -> Bool {
        // An existing one needs no space.
        if (try? disk.isDirectory(path)) != true { try check("make", path) }
        return try disk.makeDirectory(path)
    }

    package func rename(_ path: String, to newPath: String) throws(FileError) {
        try check("rename", newPath)
        try disk.rename(path, to: newPath)
    }

    package func remove(_ path: String) throws(FileError) {
        try check("remove", path)
        try disk.remove(path)
    }

    package func removeDirectory(_ path: String) throws(FileError) {
        try check("remove", path)
        try disk.removeDirectory(path)
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        try check("sync directory", path)
        try disk.syncDirectory(path)
    }

    package func syncFileSystem(_ path: String) throws(FileError) -> Bool {
        try check("sync file system", path)
        return try disk.syncFileSystem(path)
    }

    package func space(at path: String) throws(FileError) -> FileSystemSpace? {
        try checkIsAvailable("stat", path)
        return condition.withLock { state.spaces[path] }
    }

    package func lock(_ path: String) throws(FileError) -> (any FileLock)? {
        try checkIsAvailable("lock", path)
        return try disk.lock(path)
    }

    package func volume(of directory: String) throws(FileError) -> (any Volume)? {
        hasVolumes ? FaultyVolume(directory, on: self) : nil
    }
}

/// A volume whose syncs have no effect but can fail.
private final class FaultyVolume: Volume {
    private let path: String
    private let disk: FaultyDisk

    init(_ path: String, on disk: FaultyDisk) {
        self.path = path
        self.disk = disk
    }

    func sync() throws(FileError) { try disk.check("sync volume", path) }
    func contains(_ directory: String) -> Bool { true }
}

private final class FaultyFile: File {
    private let file: any File
    private let path: String
    private let disk: FaultyDisk

    init(_ file: any File, path: String, on disk: FaultyDisk) {
        self.file = file
        self.path = path
        self.disk = disk
    }

    func size() throws(FileError) -> Int {
        try disk.checkIsAvailable("stat", path)
        return try file.size()
    }

    func read(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int
    ) throws(FileError) -> Int {
        disk.recordDiskRead()
        return try readChecked(into: buffer, at: position)
    }

    func readCached(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int
    ) throws(FileError) -> Int? {
        disk.isInMemory(path) ? try readChecked(into: buffer, at: position) : nil
    }

    private func readChecked(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int
    ) throws(FileError) -> Int {
        try disk.check("read", path)
        let count = try file.read(into: buffer, at: position)
        if disk.corruptsReads, count > 0 { buffer[0] ^= 0x55 }
        return count
    }

    func write(_ bytes: UnsafeRawBufferPointer, at position: Int) throws(FileError) {
        if let failure = disk.failure("write", path) {
            let half = UnsafeRawBufferPointer(rebasing: bytes[..<(bytes.count / 2)])
            try file.write(half, at: position)
            throw failure
        }
        try file.write(bytes, at: position)
    }

    func truncate(to size: Int) throws(FileError) {
        try disk.check("truncate", path)
        try file.truncate(to: size)
    }

    func reserve(_ range: Range<Int>) {
        _ = disk.failure("reserve", path)
        file.reserve(range)
    }

    /// Allocates nothing, so that tests do not fill the real disk.
    func allocate(_ size: Int) throws(FileError) { try disk.check("allocate", path) }

    func writeBack(_ range: Range<Int>, waits: Bool) throws(FileError) {
        try disk.check("write out", path)
        try file.writeBack(range, waits: waits)
    }

    func syncData() throws(FileError) {
        try disk.check("sync", path)
        try file.syncData()
    }

    func sync() throws(FileError) {
        try disk.check("sync", path)
        try file.sync()
    }

    func dropCache(in range: Range<Int>?) {
        _ = disk.failure(range.map { "drop \($0)" } ?? "drop", path)
        file.dropCache(in: range)
    }
}
