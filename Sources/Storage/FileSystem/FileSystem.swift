import Glibc

/// The interface through which storage accesses files.
///
/// Every call blocks. Only synced data survives a power loss.
package protocol FileSystem: Sendable {
    func open(_ path: String, _ mode: FileMode) throws(FileError) -> any File
    /// Returns the size of the regular file at `path`, or `nil` if it does not exist.
    func size(of path: String) throws(FileError) -> Int?
    /// Returns the modification time in milliseconds since 1970, or `nil` if unknown.
    func modificationTime(of path: String) throws(FileError) -> Int64?
    /// Returns the sorted names in a directory, without `.` and `..`.
    func contents(of directory: String) throws(FileError) -> [String]
    func isDirectory(_ path: String) throws(FileError) -> Bool
    /// Creates one directory; returns false if it already exists.
    @discardableResult
    func makeDirectory(_ path: String) throws(FileError) -> Bool
    /// Renames a file or directory, replacing a file with the new name.
    func rename(_ path: String, to newPath: String) throws(FileError)
    /// Removes a file, if it exists.
    func remove(_ path: String) throws(FileError)
    /// Removes a directory that is empty.
    func removeDirectory(_ path: String) throws(FileError)
    /// Makes created, renamed and removed directory entries durable.
    func syncDirectory(_ path: String) throws(FileError)
    /// Returns the space of the file system at `path`, or `nil` if unknown.
    func space(at path: String) throws(FileError) -> FileSystemSpace?
    /// Syncs the whole file system that contains `path`.
    ///
    /// - Returns: false if errors would go unreported; nothing may be assumed durable then.
    func syncFileSystem(_ path: String) throws(FileError) -> Bool
    /// Opens the file system that contains `directory`, for syncing it as a whole.
    ///
    /// - Returns: `nil` unless it is known to report errors.
    func volume(of directory: String) throws(FileError) -> (any Volume)?
    /// Locks the file, creating it if needed; returns `nil` if it is already locked.
    func lock(_ path: String) throws(FileError) -> (any FileLock)?
}

/// The space of a file system, in bytes.
package struct FileSystemSpace: Hashable, Sendable {
    /// The space available to this process.
    package var free: Int
    /// Available plus used space.
    package var total: Int

    package init(free: Int, total: Int) {
        self.free = free
        self.total = total
    }

    /// Whether less than 5 % is free.
    package var isLow: Bool { free < total / 20 }
}

extension FileSystem {
    package func space(at path: String) throws(FileError) -> FileSystemSpace? { nil }
    package func modificationTime(of path: String) throws(FileError) -> Int64? { nil }
}

/// How a file is opened.
package enum FileMode: Sendable {
    case readOnly
    case readWrite
    /// Creates the file, or truncates an existing one.
    case create
}

/// An open file, closed when its last reference is released.
package protocol File: AnyObject, Sendable {
    /// `nil` if the file system cannot identify files.
    var identity: FileIdentity? { get }
    func size() throws(FileError) -> Int
    /// Reads until `buffer` is full or the file ends; returns the bytes read.
    func read(into buffer: UnsafeMutableRawBufferPointer, at position: Int) throws(FileError) -> Int
    /// Reads like `read` if all bytes are in the page cache; returns `nil` otherwise.
    func readCached(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int
    ) throws(FileError) -> Int?
    /// Starts reading `range` into the page cache, without waiting.
    func prefetch(_ range: Range<Int>)
    /// Writes all of `bytes`; if it throws, any part of them may have been written.
    func write(_ bytes: UnsafeRawBufferPointer, at position: Int) throws(FileError)
    /// Truncates or zero-extends the file, and releases space reserved past its end.
    func truncate(to size: Int) throws(FileError)
    /// Preallocates disk space without changing the file size; a best-effort optimization.
    func reserve(_ range: Range<Int>)
    /// Allocates `size` bytes on disk without writing them.
    ///
    /// Does nothing where unsupported, and throws if the disk is full.
    func allocate(_ size: Int) throws(FileError)
    /// Starts writeback of `range`, and waits for it if `waits`.
    ///
    /// This makes nothing durable, but writing in chunks keeps the disk's queue short for other writers. An error
    /// counts as a failed sync, because `syncData` may not report it again.
    func writeBack(_ range: Range<Int>, waits: Bool) throws(FileError)
    /// Makes the file's data durable, with the metadata needed to read it (`fdatasync`).
    func syncData() throws(FileError)
    /// Makes the file's data and metadata durable (`fsync`).
    func sync() throws(FileError)
    /// Drops the clean pages in `range` from the page cache, so that the next read comes from the disk.
    ///
    /// - Parameter range: a non-empty range, or `nil` for the whole file.
    func dropCache(in range: Range<Int>?)
}

extension FileSystem {
    package func syncFileSystem(_ path: String) throws(FileError) -> Bool { false }
}

extension File {
    package var identity: FileIdentity? { nil }

    package func reserve(_ range: Range<Int>) {}

    package func allocate(_ size: Int) throws(FileError) {}

    package func writeBack(_ range: Range<Int>, waits: Bool) throws(FileError) {}

    package func dropCache(in range: Range<Int>?) {}

    /// Drops all of the file's clean pages from the page cache.
    package func dropCache() { dropCache(in: nil) }

    package func readCached(
        into buffer: UnsafeMutableRawBufferPointer, at position: Int
    ) throws(FileError) -> Int? {
        try read(into: buffer, at: position)
    }

    package func prefetch(_ range: Range<Int>) {}
}

/// A file lock, released by `unlock`, deallocation or process exit.
package protocol FileLock: AnyObject, Sendable {
    func unlock()
}

/// A system call that failed.
package struct FileError: Error, Hashable, Sendable {
    /// The operations by which errors are classified; the raw values are the verbs in messages.
    ///
    /// The fake disks of the tests use the same verbs, and call all their syncs "sync ...".
    package enum Operation: String {
        case open, create, read, list, write, truncate, rename, remove, sync
        case stat
        case createDirectory = "create the directory"
        case syncFileSystem = "sync file system"
    }

    /// What was tried, as a verb: "write".
    package var operation: String
    package var path: String
    /// The `errno`.
    package var code: Int32

    package init(_ operation: String, _ path: String, code: Int32) {
        self.operation = operation
        self.path = path
        self.code = code
    }

    package init(_ operation: Operation, _ path: String, code: Int32) {
        self.init(operation.rawValue, path, code: code)
    }

    private func isOne(of operations: Operation...) -> Bool {
        operations.contains { $0.rawValue == operation }
    }

    /// Whether the file was removed or replaced.
    var isFileGone: Bool { code == ENOENT || code == ESTALE }
    /// Whether a modification failed for a reason other than a missing file.
    package var isFailedWrite: Bool {
        if code == EROFS { return true }
        return !isFileGone
            && isOne(of: .write, .truncate, .rename, .remove, .createDirectory)
    }
    /// Whether an existing file could not be read, which implies no corruption and may be transient.
    var isUnreadable: Bool {
        isOne(of: .read, .open, .stat, .list) && isDiskFault && !isFileGone
            && ![ENOTDIR, EISDIR, ELOOP, EROFS].contains(code)
    }
    /// Whether the process or system is out of file descriptors, which is transient.
    package var isOutOfDescriptors: Bool { code == EMFILE || code == ENFILE }

    /// Whether the disk is full or a quota is exceeded.
    package var isOutOfSpace: Bool { code == ENOSPC || code == EDQUOT }

    /// Whether written data may have been lost, which no later sync would report.
    ///
    /// Excludes a removed file, and a full disk while syncing a temporary file: neither affects other files.
    package var isFailedSync: Bool {
        (isOne(of: .syncFileSystem) || operation.hasPrefix(Operation.sync.rawValue))
            && code != ENOENT
            && !(isOutOfSpace && (path.hasSuffix(".tmp") || path.hasSuffix(".cleaned")))
    }
}

extension FileError: CustomStringConvertible {
    package var description: String {
        "can't \(operation) \(path): \(String(cString: strerror(code)))"
    }
}

extension FileSystem where Self == LocalFileSystem {
    /// The local file system.
    package static var local: LocalFileSystem { LocalFileSystem() }
}

extension FileSystem {
    /// Returns the contents of a small file, or `nil` if it is missing or larger than `limit`.
    package func readFile(_ path: String, limit: Int = 64 << 20) throws(FileError) -> [UInt8]? {
        guard let size = try size(of: path), size <= limit else { return nil }
        let file = try open(path, .readOnly)
        var bytes = [UInt8](repeating: 0, count: size)
        let count = try file.read(intoArray: &bytes, at: 0)
        if count < size { bytes.removeLast(size - count) }
        return bytes
    }

    /// Replaces a file atomically and durably.
    ///
    /// S7: write, fsync, rename, directory fsync. Readers and a restart see either the old or the new file.
    package func replaceFile(
        _ name: String, in directory: String, with bytes: [UInt8]
    ) throws(FileError) {
        let temporary = "\(directory)/\(name).tmp"
        do throws(FileError) {
            let file = try open(temporary, .create)
            try file.write(array: bytes, at: 0)
            try file.sync()
            try rename(temporary, to: "\(directory)/\(name)")
        } catch {
            try? remove(temporary)
            throw error
        }
        try syncDirectory(directory)
    }

    /// Creates the directory and its parents, durably.
    package func makeDirectories(_ path: String) throws(FileError) {
        if try isDirectory(path) { return }
        let parent = parentDirectory(of: path)
        if parent != path { try makeDirectories(parent) }
        try makeDirectory(path)
        try syncDirectory(parent)
    }

    /// Removes a directory and its contents.
    package func removeRecursively(_ path: String) throws(FileError) {
        for name in try contents(of: path) {
            let entry = "\(path)/\(name)"
            if try isDirectory(entry) {
                try removeRecursively(entry)
            } else {
                try remove(entry)
            }
        }
        try removeDirectory(path)
    }

}

func parentDirectory(of path: String) -> String {
    var path = path[...]
    while path.count > 1, path.last == "/" { path.removeLast() }
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}

extension File {
    package func read(intoArray bytes: inout [UInt8], at position: Int) throws(FileError) -> Int {
        try bytes.withUnsafeMutableBytes { bytes -> Result<Int, FileError> in
            do throws(FileError) {
                return .success(try read(into: bytes, at: position))
            } catch {
                return .failure(error)
            }
        }.get()
    }

    /// Whether all bytes from `position` on are zero.
    func hasOnlyZeros(from position: Int) throws(FileError) -> Bool {
        var position = position
        var window = [UInt8](repeating: 0, count: 1 << 16)
        while true {
            let count = try read(intoArray: &window, at: position)
            if count == 0 { return true }
            guard window[..<count].allSatisfy({ $0 == 0 }) else { return false }
            position += count
        }
    }

    package func write(array bytes: [UInt8], at position: Int) throws(FileError) {
        try bytes.withUnsafeBytes { bytes -> Result<Void, FileError> in
            do throws(FileError) {
                return .success(try write(bytes, at: position))
            } catch {
                return .failure(error)
            }
        }.get()
    }
}
