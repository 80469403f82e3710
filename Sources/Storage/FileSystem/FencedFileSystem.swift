import Glibc
import Synchronization

/// A file system whose writes can be stopped permanently, as a process exit would.
///
/// When a log directory fails, threads may still be compacting, truncating or deleting in it. S16: once `fence` has
/// returned true, none of them can change a file, even an open one. Reads are still allowed.
package final class FencedFileSystem: FileSystem {
    private let base: any FileSystem
    /// Twice the number of writers, plus one once it is fenced.
    private let state = Atomic<Int>(0)

    package init(_ base: any FileSystem) {
        self.base = base
    }

    /// Refuses all further writes and syncs, and returns whether those in progress have ended.
    package func fence() -> Bool {
        state.bitwiseOr(1, ordering: .acquiringAndReleasing).newValue == 1
    }

    /// Makes `fence` return false until `endWriting` is called; returns false if it is too late for that.
    package func beginWriting() -> Bool {
        guard state.add(2, ordering: .acquiringAndReleasing).oldValue & 1 == 1 else { return true }
        endWriting()
        return false
    }

    package func endWriting() {
        state.subtract(2, ordering: .acquiringAndReleasing)
    }

    fileprivate func writing<T>(
        _ path: String, _ body: () throws(FileError) -> T
    ) throws(FileError) -> T {
        guard beginWriting() else { throw FileError(.write, path, code: EROFS) }
        defer { endWriting() }
        return try body()
    }

    // MARK: Writes

    package func open(_ path: String, _ mode: FileMode) throws(FileError) -> any File {
        guard mode == .create else { return FencedFile(try base.open(path, mode), path, in: self) }
        return try writing(path) { () throws(FileError) -> any File in
            FencedFile(try base.open(path, mode), path, in: self)
        }
    }

    @discardableResult
    package func makeDirectory(_ path: String) throws(FileError) -> Bool {
        try writing(path) { () throws(FileError) in try base.makeDirectory(path) }
    }

    package func rename(_ path: String, to newPath: String) throws(FileError) {
        try writing(path) { () throws(FileError) in try base.rename(path, to: newPath) }
    }

    package func remove(_ path: String) throws(FileError) {
        try writing(path) { () throws(FileError) in try base.remove(path) }
    }

    package func removeDirectory(_ path: String) throws(FileError) {
        try writing(path) { () throws(FileError) in try base.removeDirectory(path) }
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        try writing(path) { () throws(FileError) in try base.syncDirectory(path) }
    }

    package func syncFileSystem(_ path: String) throws(FileError) -> Bool {
        try writing(path) { () throws(FileError) in try base.syncFileSystem(path) }
    }

    package func lock(_ path: String) throws(FileError) -> (any FileLock)? {
        try writing(path) { () throws(FileError) in try base.lock(path) }
    }

    // MARK: Reads

    package func size(of path: String) throws(FileError) -> Int? { try base.size(of: path) }

    package func modificationTime(of path: String) throws(FileError) -> Int64? {
        try base.modificationTime(of: path)
    }

    package func contents(of directory: String) throws(FileError) -> [String] {
        try base.contents(of: directory)
    }

    package func isDirectory(_ path: String) throws(FileError) -> Bool {
        try base.isDirectory(path)
    }

    package func space(at path: String) throws(FileError) -> FileSystemSpace? {
        try base.space(at: path)
    }

    package func volume(of directory: String) throws(FileError) -> (any Volume)? {
        try base.volume(of: directory)
    }
}

private final class FencedFile: File {
    private let base: any File
    private let path: String
    private let system: FencedFileSystem

    init(_ base: any File, _ path: String, in system: FencedFileSystem) {
        self.base = base
        self.path = path
        self.system = system
    }

    // MARK: Writes

    func reserve(_ range: Range<Int>) {
        try? system.writing(path) { () throws(FileError) in base.reserve(range) }
    }

    func write(_ bytes: UnsafeRawBufferPointer, at position: Int) throws(FileError) {
        try system.writing(path) { () throws(FileError) in try base.write(bytes, at: position) }
    }

    func truncate(to size: Int) throws(FileError) {
        try system.writing(path) { () throws(FileError) in try base.truncate(to: size) }
    }

    func allocate(_ size: Int) throws(FileError) {
        try system.writing(path) { () throws(FileError) in try base.allocate(size) }
    }

    func writeBack(_ range: Range<Int>, waits: Bool) throws(FileError) {
        try system.writing(path) { () throws(FileError) in try base.writeBack(range, waits: waits) }
    }

    func syncData() throws(FileError) {
        try system.writing(path) { () throws(FileError) in try base.syncData() }
    }

    func sync() throws(FileError) {
        try system.writing(path) { () throws(FileError) in try base.sync() }
    }

    // MARK: Reads

    var identity: FileIdentity? { base.identity }

    func size() throws(FileError) -> Int { try base.size() }

    func read(into buffer: UnsafeMutableRawBufferPointer, at position: Int) throws(FileError) -> Int
    { try base.read(into: buffer, at: position) }

    func readCached(into buffer: UnsafeMutableRawBufferPointer, at position: Int) throws(FileError)
        -> Int?
    { try base.readCached(into: buffer, at: position) }

    func prefetch(_ range: Range<Int>) { base.prefetch(range) }

    func dropCache(in range: Range<Int>?) { base.dropCache(in: range) }
}
