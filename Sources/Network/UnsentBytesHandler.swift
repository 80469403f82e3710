package import NIOCore

/// Charges written bytes to the pool `responses` until the socket accepts them (X1).
///
/// Usually the socket accepts everything at once, and nothing is charged. Accepted bytes are reported as progress.
package final class UnsentBytesHandler: ChannelOutboundHandler {
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    /// The memory overhead of a pending write and of a pending flush; over TLS each flush has its own buffer.
    private static let writeOverhead = 128
    private static let flushOverhead = 4 << 10
    private static let reportBytes = 64 << 10

    /// `false` for the connections of nodes.
    package var isCounting = true
    private let account: MemoryAccount
    /// Bytes since the last flush, without those that `reservations` count already.
    private var unflushedBytes = 0
    private var reservations: [MemoryBudget.Reservation] = []
    /// Bytes that were flushed, and not yet reported as sent.
    private var unreportedBytes = 0
    private var writtenBytes = 0
    private var isPolling = false

    package init(_ account: MemoryAccount) {
        self.account = account
    }

    /// Retains a reservation that covers part of the next flush until those bytes are sent.
    package func hold(_ reservation: MemoryBudget.Reservation) {
        reservations.append(reservation)
        unflushedBytes -= reservation.byteCount
    }

    package func write(
        context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?
    ) {
        let bytes = unwrapOutboundIn(data).readableBytes
        unflushedBytes += bytes + Self.writeOverhead
        writtenBytes += bytes
        context.write(data, promise: promise)
    }

    package func flush(context: ChannelHandlerContext) {
        let (bytes, held) = (max(0, unflushedBytes), reservations)
        (unflushedBytes, reservations) = (0, [])
        (unreportedBytes, writtenBytes) = (unreportedBytes + writtenBytes, 0)
        context.flush()
        guard isCounting, reportProgress(of: context.channel) > 0, bytes > 0 || !held.isEmpty
        else { return }
        // A buffer stays in memory until its last byte is sent, so the whole flush counts.
        let reservation = account.forceReserve(response: bytes + Self.flushOverhead)
        let isSent = context.eventLoop.makePromise(of: Void.self)
        isSent.futureResult.whenComplete { _ in withExtendedLifetime((reservation, held)) {} }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: isSent)
    }

    /// Reports the socket's progress, now and once a second until it has drained; returns the pending bytes.
    private func reportProgress(of channel: any Channel) -> Int {
        let waiting = (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
        if unreportedBytes - waiting >= Self.reportBytes {
            account.sent(unreportedBytes - waiting)
            unreportedBytes = waiting
        }
        if waiting > 0, !isPolling, channel.isActive {
            isPolling = true
            channel.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) {
                self.isPolling = false
                _ = self.reportProgress(of: channel)
            }
        }
        return waiting
    }
}
