import NIOCore

/// Coalesces small outgoing frames into one write.
struct OutputBuffer {
    private var bytes = ByteBuffer()
    /// Whether `bytes` were passed to the channel, so that the next append starts a new buffer.
    private var isHandedOver = false

    /// Bytes that the channel does not have yet.
    var count: Int { isHandedOver ? 0 : bytes.readableBytes }

    var capacity: Int { bytes.capacity }

    mutating func append(_ more: UnsafeRawBufferPointer) {
        prepare()
        bytes.writeBytes(more)
    }

    mutating func append(_ more: ByteBuffer) {
        prepare()
        bytes.writeImmutableBuffer(more)
    }

    private mutating func prepare() {
        guard isHandedOver else { return }
        isHandedOver = false
        // Reuses the storage if the channel has released it.
        bytes.clear(minimumCapacity: 4096)
    }

    /// Returns the pending bytes for the channel; `nil` if there are none.
    mutating func handOver() -> ByteBuffer? {
        guard count > 0 else { return nil }
        isHandedOver = true
        return bytes
    }

    mutating func free() {
        bytes = ByteBuffer()
        isHandedOver = false
    }
}
