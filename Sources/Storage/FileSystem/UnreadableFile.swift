/// A log file with a failed read, which is retried on any thread until the whole file is readable.
package struct UnreadableFile: Sendable {
    package let path: String
    private let fileSystem: any FileSystem
    /// Everything before this position has been read since the failure.
    private var position = 0

    package init(_ failure: FileError, in fileSystem: any FileSystem) {
        path = failure.path
        self.fileSystem = fileSystem
    }

    /// Resumes reading where the last attempt failed, and returns whether the file is still unreadable.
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
            // Retention may have removed the file. The log handles any other error when it encounters it.
            return error.isUnreadable
        }
    }
}
