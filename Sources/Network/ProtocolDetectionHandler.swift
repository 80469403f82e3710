import Essentials
import Logging
import NIOCore

/// Buffers a connection's input until its protocol is detected, then passes it to the protocol handler and leaves the
/// pipeline.
///
/// States: *waiting* for enough bytes; *refused*, while the client reads the rejection; *handed over*.
final class ProtocolDetectionHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum State {
        case waiting(ByteBuffer)
        case refused
        case handedOver
    }

    private let connection: PortConnection
    private let detector: ProtocolDetector
    private let timeout: Duration
    private let logger: Logger
    private var state = State.waiting(ByteBuffer())
    /// Closes a connection that stays too long in one state.
    private var timer: Scheduled<Void>?

    /// - Parameter timeout: how long the client may take to send enough bytes for detection.
    init(
        _ connection: PortConnection, detector: ProtocolDetector, timeout: Duration, logger: Logger
    ) {
        self.connection = connection
        self.detector = detector
        self.timeout = timeout
        self.logger = logger
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let logger = logger
        let connection = connection
        timer = context.eventLoop.scheduleTask(in: TimeAmount(timeout)) {
            logger.debug(
                "closed a connection: protocol detection timed out",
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
        // Input after a rejection is discarded.
        guard case .waiting(var received) = state else { return }
        var buffer = unwrapInboundIn(data)
        received.writeBuffer(&buffer)
        switch detector.detect(received.readableBytesView) {
        case .undecided: state = .waiting(received)
        case .admitted(let handler): handOver(received, to: handler, context)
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
        _ received: ByteBuffer, to handler: any ProtocolHandler, _ context: ChannelHandlerContext
    ) {
        state = .handedOver
        do {
            try connection.attach(handler)
        } catch {
            logger.warning(
                "closed a connection: its protocol handler could not be set up",
                metadata: ["peer": "\(connection.caller.address)", "reason": "\(error)"])
            context.close(promise: nil)
            return
        }
        context.fireChannelRead(wrapInboundOut(received))
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    /// Sends the rejection and waits for the client to close.
    ///
    /// Closing first with unread input would send a TCP reset, which can overtake the response.
    private func refuse(_ refusal: ProtocolRejection, _ context: ChannelHandlerContext) {
        state = .refused
        logger.debug(
            "rejected a connection with an unsupported protocol: \(refusal.clientProtocol)",
            metadata: ["peer": "\(connection.caller.address)"])
        for handler in detector.handlers { handler.reportUnrecognized(connection) }
        guard let response = refusal.response else {
            context.close(promise: nil)
            return
        }
        let channel = context.channel
        timer?.cancel()
        timer = context.eventLoop.scheduleTask(in: .seconds(1)) { channel.close(promise: nil) }
        context.writeAndFlush(wrapOutboundOut(response), promise: nil)
        context.close(mode: .output, promise: nil)
    }
}
