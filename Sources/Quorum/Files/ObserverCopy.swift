package import Storage

/// Offline operations on a broker's copy of the metadata log and its commit checkpoint.
package enum ObserverCopy {
    /// The suffix of quarantined files.
    private static let suffix = ".replaced"

    /// Quarantines the log and the checkpoint, so that the broker follows the next quorum that it finds.
    ///
    /// Nothing is deleted, and no partition log is touched.
    /// - Parameters:
    ///   - directory: the metadata log directory.
    ///   - logDirectories: all directories that the running broker locks.
    ///   - timestamp: the current time in milliseconds since 1970, used in the new names.
    /// - Returns: the new paths.
    /// - Throws: `LogError.inUse` while the broker runs.
    package static func quarantine(
        in directory: String, logDirectories: [String], timestamp: Int64,
        fileSystem: any FileSystem = .local
    ) throws(LogError) -> [String] {
        var locks: [any FileLock] = []
        defer { for lock in locks { lock.unlock() } }
        for path in Set(logDirectories + [directory]).sorted() {
            guard let lock = try lock(path, fileSystem) else { throw .inUse(directory: path) }
            locks.append(lock)
        }
        do throws(FileError) {
            var moved: [String] = []
            // The checkpoint moves last: while it exists, the broker rejects another quorum.
            for name in [LogDirectory.metadataFolder, ObservedCommit.fileName] {
                let path = "\(directory)/\(name)"
                guard try fileSystem.contents(of: directory).contains(name) else { continue }
                let newPath = "\(path).\(timestamp)\(suffix)"
                try fileSystem.rename(path, to: newPath)
                try fileSystem.syncDirectory(directory)
                moved.append(newPath)
            }
            return moved
        } catch {
            throw .io(error)
        }
    }

    private static func lock(
        _ directory: String, _ fileSystem: any FileSystem
    ) throws(LogError) -> (any FileLock)? {
        do throws(FileError) {
            return try fileSystem.lock("\(directory)/\(LogDirectory.lockFile)")
        } catch {
            throw .io(error)
        }
    }
}
