import Essentials

/// A file that marks a log as corrupt, so that a clean shutdown does not make it look healthy.
struct CorruptionMarker {
    static let fileName = "damaged"

    /// The log end offset when a running process found the corruption, if known.
    var logEndOffset: Offset?

    init(logEndOffset: Offset? = nil) {
        self.logEndOffset = logEndOffset
    }

    init(readingIn directory: String, _ fileSystem: any FileSystem) throws(FileError) {
        let bytes = try fileSystem.readFile("\(directory)/\(Self.fileName)")
        let word = bytes.flatMap { CheckpointText.lines(of: $0, version: 0) }?.first?.first
        logEndOffset = word.flatMap { Int64($0) }.map { Offset($0) }
    }

    /// Writes the marker durably; on a full disk it may be empty.
    func write(in directory: String, _ fileSystem: any FileSystem) throws(FileError) {
        let file = try fileSystem.open("\(directory)/\(Self.fileName)", .create)
        if let logEndOffset {
            do throws(FileError) {
                try file.write(array: CheckpointText.encode(["\(logEndOffset)"], version: 0), at: 0)
                try file.sync()
            } catch {
                guard error.isOutOfSpace else { throw error }
            }
        }
        try fileSystem.syncDirectory(directory)
    }

    /// Removes the marker durably.
    static func remove(in directory: String, _ fileSystem: any FileSystem) throws(FileError) {
        try fileSystem.remove("\(directory)/\(fileName)")
        try fileSystem.syncDirectory(directory)
    }
}
