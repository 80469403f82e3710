import CommandSupport
import Glibc

/// Rotates a dev node's log file by copying and truncating it, keeping one old file.
///
/// The node keeps the file open. A message written in the microseconds between the copy and the truncation is lost.
enum LogRotation {
    /// The approximate maximum size of the current and of the old file.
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
            throw CommandFailure("can't rotate \(path): \(systemMessage(errno))")
        }
    }
}
