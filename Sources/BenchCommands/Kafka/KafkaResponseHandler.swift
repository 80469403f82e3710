import CommandSupport
import Millrace
import NIOCore

/// Splits a connection's input into response frames, and matches them with the requests in order.
final class KafkaResponseHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private static let maxFrameBytes = 128 << 20

    private let address: BrokerAddress
    private var pending = CircularBuffer<(id: Int32, promise: EventLoopPromise<ByteBuffer>)>()
    private var nextID: Int32 = 0
    /// The received part of the length prefix or, once `length` is known, of the frame.
    private var partial = ByteBuffer()
    private var length: Int?
    /// Why the connection ended.
    private(set) var failure: CommandFailure?

    init(address: BrokerAddress) {
        self.address = address
    }

    /// Returns the correlation ID of the next request, and its future response without the length prefix.
    func expectResponse(on loop: any EventLoop) -> (id: Int32, frame: EventLoopFuture<ByteBuffer>) {
        nextID = (nextID &+ 1) & .max
        if let failure { return (nextID, loop.makeFailedFuture(failure)) }
        let promise = loop.makePromise(of: ByteBuffer.self)
        pending.append((nextID, promise))
        return (nextID, promise.futureResult)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var input = unwrapInboundIn(data)
        while failure == nil, input.readableBytes > 0 {
            let needed = length ?? 4
            let count = min(needed - partial.readableBytes, input.readableBytes)
            partial.writeImmutableBuffer(input.readSlice(length: count) ?? ByteBuffer())
            guard partial.readableBytes == needed else { return }
            let complete = partial
            partial = ByteBuffer()
            let first = complete.getInteger(at: complete.readerIndex, as: Int32.self) ?? -1
            if length == nil, !pending.isEmpty, (4...Self.maxFrameBytes).contains(Int(first)) {
                length = Int(first)
                partial.reserveCapacity(Int(first))
            } else if length != nil, pending.first?.id == first {
                length = nil
                pending.removeFirst().promise.succeed(complete)
            } else {
                fail(context, CommandFailure("\(address) sent an invalid or oversized response"))
            }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(
            context,
            error as? CommandFailure
                ?? CommandFailure("the connection to \(address) failed: \(error)"))
    }

    func channelInactive(context: ChannelHandlerContext) {
        fail(context, CommandFailure("\(address) closed the connection"))
    }

    private func fail(_ context: ChannelHandlerContext, _ error: CommandFailure) {
        guard failure == nil else { return }
        failure = error
        while let request = pending.popFirst() { request.promise.fail(error) }
        context.close(promise: nil)
    }
}
