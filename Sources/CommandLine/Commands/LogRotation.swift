import Glibc

/// Keeps the log of a node from growing without end: what is full becomes the old log, in place of the last one.
///
/// The node appends to the same file all the time, so its content is copied and then cut off. A message that is written
/// between the end of the copy and the cut is lost; that is a matter of microseconds.
enum LogRotation {
    /// A node's log and its old log have about so many bytes each, at most.
    static let maxBytes = 50 << 20

    static func rotate(_ path: String, maxBytes: Int = LogRotation.maxBytes) throws(CommandFailure)
    {
        let log = open(path, O_RDWR | O_CLOEXEC)
        // A node that has not been started has no log yet.
        guard log >= 0 else { return }
        defer { close(log) }
        guard lseek(log, 0, SEEK_END) > maxBytes, lseek(log, 0, SEEK_SET) == 0 else { return }
        let temporary = path + ".tmp"
        let copy = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard copy >= 0 else {
            throw CommandFailure("can't create \(temporary): \(systemMessage(errno))")
        }
        defer { close(copy) }
        var bytes = [UInt8](repeating: 0, count: 1 << 20)
        while true {
            let count = read(log, &bytes, bytes.count)
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { break }
            if let code = writeAll(Array(bytes[..<count]), to: copy) {
                unlink(temporary)
                throw CommandFailure("can't write \(temporary): \(systemMessage(code))")
            }
        }
        guard ftruncate(log, 0) == 0, rename(temporary, path + ".old") == 0 else {
            throw CommandFailure("can't put \(path) aside: \(systemMessage(errno))")
        }
    }
}
