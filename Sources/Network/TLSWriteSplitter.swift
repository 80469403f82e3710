import NIOCore

/// Flushes large writes to TLS in parts.
///
/// NIOSSL encrypts each flush into one buffer, and keeps that for the life of the connection. Without this handler, every
/// idle consumer would keep the size of its largest response.
final class TLSWriteSplitter: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// With the overhead of its records, a part fits a buffer of 64 KiB.
    static let partBytes = 60 << 10

    private var writes = CircularBuffer<(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)>()

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        writes.append((unwrapOutboundIn(data), promise))
    }

    func flush(context: ChannelHandlerContext) {
        var free = Self.partBytes
        // A flush may re-enter this method, so the remainder stays in `writes`.
        while var write = writes.popFirst() {
            if write.bytes.readableBytes > free, let part = write.bytes.readSlice(length: free) {
                writes.prepend(write)
                free = Self.partBytes
                context.writeAndFlush(wrapOutboundOut(part), promise: nil)
            } else {
                free -= write.bytes.readableBytes
                context.write(wrapOutboundOut(write.bytes), promise: write.promise)
            }
        }
        context.flush()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        while let write = writes.popFirst() { write.promise?.fail(ChannelError.ioOnClosedChannel) }
    }
}
