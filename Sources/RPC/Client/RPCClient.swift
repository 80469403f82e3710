package import Essentials
package import Logging
package import NIOCore
package import SwiftProtobuf
import Synchronization

/// An RPC client for one address, whose HTTP/2 connection is opened by the first call.
///
/// Thread-safe; callbacks run on `eventLoop`. Calls made together from another thread reach the loop in one hop.
package final class RPCClient: Sendable {
    private enum Command {
        case start(ClientCall)
        case cancel(ClientCall)
        case consume(ClientCall, Int)
        case send(ClientCall, [ByteBuffer])
        case resetBackoff
        case sendPings(Duration)
        case abandon
        case close
    }

    /// Commands from other threads for the event loop; locked, because they append while the loop drains.
    private final class Mailbox: Sendable {
        let commands = Mutex<[Command]>([])
    }

    package let eventLoop: any EventLoop
    package let host: String
    package let port: Int
    private let transport: ClientTransport
    private let mailbox = Mailbox()
    private let disconnectHandler: DisconnectHandler
    private let isClosed = Atomic(false)

    package init(
        host: String, port: Int, eventLoop: any EventLoop, limits: RPCLimits = RPCLimits(),
        credentials: CallCredentials = CallCredentials(), logger: Logger
    ) {
        let disconnectHandler = DisconnectHandler()
        self.host = host
        self.port = port
        self.eventLoop = eventLoop
        self.disconnectHandler = disconnectHandler
        transport = ClientTransport(
            host: host, port: port, eventLoop: eventLoop, limits: limits, credentials: credentials,
            logger: logger,
            onDisconnect: { disconnectHandler.body.withLock { $0 }?() })
    }

    deinit {
        // After `close` there is nothing to do, and perhaps no event loop to do it on.
        if !isClosed.load(ordering: .relaxed) { perform(.abandon) }
    }

    private final class DisconnectHandler: Sendable {
        let body = Mutex<(@Sendable () -> Void)?>(nil)
    }

    /// Called on the loop when a connection that was established ends without `close`.
    package var onDisconnect: (@Sendable () -> Void)? {
        get { disconnectHandler.body.withLock { $0 } }
        set { disconnectHandler.body.withLock { $0 = newValue } }
    }

    /// Calls a unary method with one message, whose `buffers` are sent without being joined.
    ///
    /// - Parameters:
    ///   - encoding: `json` sends a JSON body, and returns the response's JSON.
    ///   - headers: additional request headers, with lower-case names.
    ///   - completion: called once, on the loop; if this method is called on the loop, never before it returns.
    @discardableResult
    package func unary(
        _ path: String, _ buffers: [ByteBuffer], encoding: PayloadEncoding = .protobuf,
        headers: [(String, String)] = [], timeout: Duration,
        completion: @escaping @Sendable (Result<ByteBuffer, Failure>) -> Void
    ) -> CallToken {
        let call = ClientCall(
            path: path, buffers: buffers, encoding: encoding, headers: headers, timeout: timeout,
            now: eventLoop.now, sink: .unary(completion))
        perform(.start(call))
        return CallToken { self.perform(.cancel(call)) }
    }

    /// Calls a unary method and decodes its response; cancelling the task cancels the call.
    package func call<Request: Message, Response: Message>(
        _ path: String, _ request: Request, returning: Response.Type = Response.self,
        timeout: Duration, headers: [(String, String)] = []
    ) async throws(Failure) -> Response {
        let body = try PayloadEncoding.protobuf.encode(request)
        let token = Mutex<CallToken?>(nil)
        let result = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let started = unary(path, [body], headers: headers, timeout: timeout) { result in
                    continuation.resume(returning: result)
                }
                token.withLock { $0 = started }
                // If the task was cancelled before there was a token, the handler below had nothing to cancel.
                if Task.isCancelled { started.cancel() }
            }
        } onCancel: {
            token.withLock { $0 }?.cancel()
        }
        let response = try result.get()
        do {
            return try Response(serializedBytes: ProtobufBytes(response))
        } catch {
            throw Failure(
                status: .internalError,
                "the response from \(host):\(port) is not a \(Response.protoMessageName): \(error)")
        }
    }

    /// Calls a server-streaming method with one message made of `buffers`.
    ///
    /// - Parameters:
    ///   - isBidirectional: whether `ClientStream.send` may send more messages.
    ///   - timeout: the limit for the whole stream; `nil` for none.
    ///   - onMessage: called for each message. Its bytes count against the stream's window until `ClientStream.consume`
    ///     returns them, so a slow reader applies backpressure to the server.
    ///   - onEnd: called once, with `nil` on success.
    package func serverStream(
        _ path: String, _ buffers: [ByteBuffer], headers: [(String, String)] = [],
        timeout: Duration? = nil, isBidirectional: Bool = false,
        onMessage: @escaping @Sendable (ByteBuffer) -> Void,
        onEnd: @escaping @Sendable (Failure?) -> Void
    ) -> ClientStream {
        let call = ClientCall(
            path: path, buffers: buffers, encoding: .protobuf, headers: headers, timeout: timeout,
            now: eventLoop.now, isBidirectional: isBidirectional,
            sink: .stream(onMessage: onMessage, onEnd: onEnd))
        perform(.start(call))
        return ClientStream(
            onCancel: { self.perform(.cancel(call)) },
            onConsume: { self.perform(.consume(call, $0)) },
            onSend: { self.perform(.send(call, $0)) })
    }

    /// Resets the reconnect backoff, so that the next call connects at once.
    package func resetBackoff() {
        perform(.resetBackoff)
    }

    /// Sends a PING every `interval` while there is a connection, regardless of other traffic.
    package func sendPings(every interval: Duration) {
        perform(.sendPings(interval))
    }

    /// Sends a PING if there is a connection, unless one was sent less than `interval` ago.
    ///
    /// On the event loop only.
    package func pingUnlessSent(within interval: Duration) {
        eventLoop.preconditionInEventLoop()
        transport.pingUnlessSent(within: interval)
    }

    /// Since when the peer has been silent with a PING outstanding; `nil` if none is outstanding.
    ///
    /// On the event loop only.
    package var silentSince: NIODeadline? {
        eventLoop.preconditionInEventLoop()
        return transport.silentSince
    }

    /// The send time of the newest acknowledged PING; `nil` without a connection or an acknowledgement.
    ///
    /// The peer has certainly received data from this client since then. While a replaced connection still has open
    /// streams, the older of the two times is returned. On the event loop only.
    package var lastContact: NIODeadline? {
        eventLoop.preconditionInEventLoop()
        return transport.lastContact
    }

    /// The recent PING round-trip time; `nil` without a connection or an acknowledgement.
    ///
    /// On the event loop only.
    package var roundTripTime: Duration? {
        eventLoop.preconditionInEventLoop()
        return transport.roundTripTime
    }

    /// Fails all calls and closes the connection permanently.
    package func close() {
        isClosed.store(true, ordering: .relaxed)
        perform(.close)
    }

    private func perform(_ command: Command) {
        if eventLoop.inEventLoop {
            Self.perform(command, transport)
            return
        }
        let isFirst = mailbox.commands.withLock { commands in
            commands.append(command)
            return commands.count == 1
        }
        guard isFirst else { return }
        eventLoop.execute { [mailbox, transport] in
            let commands = mailbox.commands.withLock { commands in
                let taken = commands
                commands = []
                return taken
            }
            for command in commands {
                Self.perform(command, transport)
            }
        }
    }

    private static func perform(_ command: Command, _ transport: ClientTransport) {
        switch command {
        case .start(let call): transport.start(call)
        case .cancel(let call): call.cancel()
        case .consume(let call, let count): call.consume(count)
        case .send(let call, let buffers): call.send(buffers)
        case .resetBackoff: transport.resetBackoff()
        case .sendPings(let interval): transport.sendPings(every: interval)
        case .abandon: transport.abandon()
        case .close: transport.close()
        }
    }
}

/// Cancels one call, from any thread.
package struct CallToken: Sendable {
    private let onCancel: @Sendable () -> Void

    init(onCancel: @escaping @Sendable () -> Void) {
        self.onCancel = onCancel
    }

    /// Cancels the call, unless it has already completed.
    package func cancel() { onCancel() }
}

/// The caller's end of a server-streaming call; usable from any thread.
package struct ClientStream: Sendable {
    private let onCancel: @Sendable () -> Void
    private let onConsume: @Sendable (Int) -> Void
    private let onSend: @Sendable ([ByteBuffer]) -> Void

    init(
        onCancel: @escaping @Sendable () -> Void, onConsume: @escaping @Sendable (Int) -> Void,
        onSend: @escaping @Sendable ([ByteBuffer]) -> Void
    ) {
        self.onCancel = onCancel
        self.onConsume = onConsume
        self.onSend = onSend
    }

    /// Cancels the call; `onEnd` is called unless it was already.
    package func cancel() { onCancel() }

    /// Lets the server send `bytes` more: call it with the size of each message once it is used.
    package func consume(_ bytes: Int) { onConsume(bytes) }

    /// Sends another message, if the call is a bidirectional stream and still open.
    package func send(_ buffers: [ByteBuffer]) { onSend(buffers) }
}
