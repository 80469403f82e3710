internal import Essentials
internal import Logging
internal import NIOCore

/// Keeps what a connection receives until it is clear which protocol its client speaks, then hands the
/// connection to that protocol's door and leaves the pipeline.
///
/// States: *waiting* for the bytes that tell; *refused*, when the client has its answer and is given a moment
/// to read it; *handed over*.
final class FirstBytesHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum State {
        case waiting(ByteBuffer)
        case refused
        case handedOver
    }

    private let connection: PortConnection
    private let reception: Reception
    private let timeout: Duration
    private let logger: Logger
    private var state = State.waiting(ByteBuffer())
    /// Closes a connection that stays too long in one state.
    private var timer: Scheduled<Void>?

    /// - Parameter timeout: how long the client may take to say what it speaks.
    init(
        _ connection: PortConnection, reception: Reception, timeout: Duration, logger: Logger
    ) {
        self.connection = connection
        self.reception = reception
        self.timeout = timeout
        self.logger = logger
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let logger = logger
        let connection = connection
        timer = context.eventLoop.scheduleTask(in: TimeAmount(timeout)) {
            logger.debug(
                "closed a connection that did not say what it speaks",
                metadata: ["peer": "\(connection.caller.address)"])
            connection.channel.close(promise: nil)
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        timer = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        timer = nil
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // What comes after a refusal is read only to be dropped.
        guard case .waiting(var received) = state else { return }
        var buffer = unwrapInboundIn(data)
        received.writeBuffer(&buffer)
        switch reception.judge(received.readableBytesView) {
        case .undecided: state = .waiting(received)
        case .admitted(let door): handOver(received, to: door, context)
        case .refused(let refusal): refuse(refusal, context)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed? = event as? ChannelEvent { context.close(promise: nil) }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    private func handOver(
        _ received: ByteBuffer, to door: any Door, _ context: ChannelHandlerContext
    ) {
        state = .handedOver
        do {
            try connection.enter(door)
        } catch {
            logger.warning(
                "closed a connection that could not be served",
                metadata: ["peer": "\(connection.caller.address)", "reason": "\(error)"])
            context.close(promise: nil)
            return
        }
        context.fireChannelRead(wrapInboundOut(received))
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    /// Answers, then waits for the client to close: if the port closed first, with bytes unread, the system
    /// would send a reset, which can overtake the answer.
    private func refuse(_ refusal: Refusal, _ context: ChannelHandlerContext) {
        state = .refused
        logger.debug(
            "refused a connection that speaks \(refusal.clientProtocol)",
            metadata: ["peer": "\(connection.caller.address)"])
        for door in reception.doors { door.reportUnrecognized(connection) }
        guard let answer = refusal.answer else {
            context.close(promise: nil)
            return
        }
        let channel = context.channel
        timer?.cancel()
        timer = context.eventLoop.scheduleTask(in: .seconds(1)) { channel.close(promise: nil) }
        context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
        context.close(mode: .output, promise: nil)
    }
}
