/// A file of a log in which a read has failed; it is read again, on any thread, until the disk returns all of it.
package struct UnreadableFile: Sendable {
    package let path: String
    private let fileSystem: any FileSystem
    /// Everything before this position has been read since the failure.
    private var position = 0

    package init(_ failure: FileError, in fileSystem: any FileSystem) {
        path = failure.path
        self.fileSystem = fileSystem
    }

    /// Reads on from where the last attempt failed, and returns whether the file is still unreadable.
    package mutating func isStillUnreadable() -> Bool {
        var window = [UInt8](repeating: 0, count: 1 << 20)
        do throws(FileError) {
            // The mode in which a log opens its segments.
            let file = try fileSystem.open(path, .readWrite)
            while true {
                let count = try file.read(intoArray: &window, at: position)
                if count == 0 { return false }
                position += count
            }
        } catch {
            // Retention may have removed the file. Any other error is judged when the log meets it.
            return error.isUnreadable
        }
    }
}
