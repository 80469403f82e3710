import Glibc

/// Splits the input of a file descriptor into lines, using large reads and no allocation per line.
///
/// Call `fill`, then `next` until it returns `nil`, and repeat until `fill` returns `false`. Lines exclude their
/// separator, which is optional after the last line.
package struct LineReader {
    private let descriptor: Int32
    /// If empty, the whole input is one line.
    private let separator: [UInt8]
    private var bytes: [UInt8]
    /// The range of buffered bytes that have not been returned yet.
    private var start = 0
    private var end = 0
    /// No separator starts before this index.
    private var searchStart = 0
    private var isAtEnd = false

    package init(_ descriptor: Int32, separator: [UInt8] = [0x0A], chunk: Int = 1 << 20) {
        self.descriptor = descriptor
        self.separator = separator
        bytes = [UInt8](repeating: 0, count: chunk)
    }

    /// Reads more input, and returns `false` at the end of the input or after an interrupt.
    package mutating func fill() throws(CommandFailure) -> Bool {
        if isAtEnd { return false }
        if start > 0 {
            bytes.withUnsafeMutableBytes { bytes in
                if let base = bytes.baseAddress { memmove(base, base + start, end - start) }
            }
            end -= start
            searchStart -= start
            start = 0
        }
        if end == bytes.count {
            // One line exceeds the buffer. This limit only protects the process; the broker limits the record size.
            guard bytes.count < 1 << 30 else {
                throw CommandFailure("a line of the input is longer than 1 GiB")
            }
            bytes.append(contentsOf: repeatElement(0, count: bytes.count))
        }
        while true {
            guard waitForInput() else {
                isAtEnd = true
                return false
            }
            let count = bytes.withUnsafeMutableBytes { bytes in
                read(descriptor, bytes.baseAddress.map { $0 + end }, bytes.count - end)
            }
            if count > 0 {
                end += count
                return true
            }
            if count == 0 {
                isAtEnd = true
                return start < end
            }
            guard errno == EINTR || errno == EAGAIN else {
                throw CommandFailure("can't read the input: \(systemMessage(errno))")
            }
        }
    }

    /// Returns the range of the next line, or `nil` if `fill` must be called first.
    package mutating func next() -> Range<Int>? {
        guard let found = findSeparator() else {
            // The buffer may end with a partial separator.
            searchStart = max(searchStart, end - max(separator.count - 1, 0))
            guard isAtEnd, start < end else { return nil }
            defer { start = end }
            return start..<end
        }
        defer {
            start = found + separator.count
            searchStart = start
        }
        return start..<found
    }

    private func findSeparator() -> Int? {
        guard let first = separator.first else { return nil }
        return bytes.withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress else { return nil }
            var from = searchStart
            while from + separator.count <= end,
                let match = memchr(base + from, Int32(first), end - from)
            {
                let index = UnsafeRawPointer(match) - base
                guard index + separator.count <= end else { return nil }
                if separator.count == 1 || bytes[index...].starts(with: separator) { return index }
                from = index + 1
            }
            return nil
        }
    }

    package func withBytes<Result>(
        of line: Range<Int>, _ body: (UnsafeRawBufferPointer) throws -> Result
    ) rethrows -> Result {
        try bytes.withUnsafeBytes { try body(UnsafeRawBufferPointer(rebasing: $0[line])) }
    }

    /// Waits for input, and returns `false` if interrupted.
    private func waitForInput() -> Bool {
        var polls = [
            pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0),
            pollfd(fd: InterruptHandler.descriptor, events: Int16(POLLIN), revents: 0),
        ]
        while poll(&polls, 2, -1) < 0, errno == EINTR {}
        return !InterruptHandler.isRequested
    }
}
