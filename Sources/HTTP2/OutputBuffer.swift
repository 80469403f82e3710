internal import NIOCore

/// Frames on their way to the channel, gathered so that many small ones are one write.
struct OutputBuffer {
    private var bytes = ByteBuffer()
    /// The channel has these bytes, and may still refer to them: what comes next starts anew.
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
        // Keeps the memory if the channel has let go of it by now.
        bytes.clear(minimumCapacity: 4096)
    }

    /// What the channel does not have yet, for the channel; `nil` if there is nothing.
    mutating func handOver() -> ByteBuffer? {
        guard count > 0 else { return nil }
        isHandedOver = true
        return bytes
    }

    /// Gives the memory back.
    mutating func free() {
        bytes = ByteBuffer()
        isHandedOver = false
    }
}
