import Glibc

/// A buffered writer for a file descriptor.
package struct BufferedOutput {
    private let descriptor: Int32
    private let limit: Int
    private var bytes: [UInt8] = []

    /// Whether the reader has closed the pipe, so that further output is discarded.
    package private(set) var isPipeClosed = false

    package init(_ descriptor: Int32, limit: Int = 256 * 1024) {
        self.descriptor = descriptor
        self.limit = limit
        bytes.reserveCapacity(limit + 4096)
    }

    package mutating func write(_ source: UnsafeRawBufferPointer) throws(CommandFailure) {
        bytes.append(contentsOf: source)
        if bytes.count >= limit { try flush() }
    }

    package mutating func write(_ text: String) throws(CommandFailure) {
        bytes.append(contentsOf: text.utf8)
        if bytes.count >= limit { try flush() }
    }

    package mutating func write(_ byte: UInt8) {
        bytes.append(byte)
    }

    /// Writes the buffer; a closed pipe sets `isPipeClosed` instead of throwing.
    package mutating func flush() throws(CommandFailure) {
        defer { bytes.removeAll(keepingCapacity: true) }
        guard !isPipeClosed, let code = writeAll(bytes, to: descriptor) else { return }
        guard code == EPIPE else { throw .unwritable(code) }
        isPipeClosed = true
    }
}

/// Writes all bytes, and returns the `errno` on failure.
package func writeAll(_ bytes: [UInt8], to descriptor: Int32) -> Int32? {
    var start = 0
    while start < bytes.count {
        let count = bytes.withUnsafeBytes { bytes in
            Glibc.write(descriptor, bytes.baseAddress.map { $0 + start }, bytes.count - start)
        }
        if count >= 0 {
            start += count
        } else if errno == EAGAIN {
            // Another process may have made the descriptor non-blocking, so wait until it is writable.
            var poll = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
            _ = Glibc.poll(&poll, 1, -1)
        } else if errno != EINTR {
            return errno
        }
    }
    return nil
}

extension CommandFailure {
    /// Returns the failure for an error on standard output.
    static func unwritable(_ code: Int32) -> CommandFailure {
        CommandFailure("can't write the output: \(systemMessage(code))")
    }
}
