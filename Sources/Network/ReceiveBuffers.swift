import NIOCore

/// The size of a connection's socket reads.
///
/// `@unchecked Sendable`: confined to the connection's event loop.
package final class ReadSize: @unchecked Sendable {
    /// The size of the only receive buffer that a connection keeps.
    package static let small = 16 << 10

    package var maxBytes = Int.max
    /// The outstanding bytes of an admitted request; `nil` if the protocol never buffers unadmitted input.
    package var expectedBytes: Int?

    package init() {}
}

/// Allocates receive buffers that are freed after their read, so that an idle connection keeps only a small one.
///
/// SwiftNIO keeps a connection's first buffer. It allocates a temporary one if the allocator gives no size hint and says
/// that the next buffer may be larger.
struct ReceiveBuffers: RecvByteBufferAllocator {
    private let size: ReadSize
    private let account: MemoryAccount
    private var adaptive = SocketOptions.recvAllocator

    init(size: ReadSize, account: MemoryAccount) {
        self.size = size
        self.account = account
    }

    private var nextReadBytes: Int { min(adaptive.nextBufferSize() ?? 0, size.maxBytes) }

    func buffer(allocator: ByteBufferAllocator) -> ByteBuffer {
        var bytes = nextReadBytes
        // Input beyond the expected bytes may have to wait for memory, so read little of it.
        if let expected = size.expectedBytes, expected < bytes, account.isUnderPressure {
            while bytes > max(expected, ReadSize.small) { bytes /= 2 }
        }
        return allocator.buffer(capacity: bytes)
    }

    mutating func record(actualReadBytes: Int) -> Bool {
        _ = adaptive.record(actualReadBytes: actualReadBytes)
        return nextReadBytes > ReadSize.small
    }
}
