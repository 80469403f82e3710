package import Configuration
package import Essentials
package import Logging
package import NIOCore
import Quorum
package import RPC
package import SwiftProtobuf
import Synchronization

/// Forwards gRPC and JSON calls unchanged from any node to the active controller.
///
/// `ControllerRequestRouter` locates it and retries. `@unchecked Sendable`: all state is confined to `eventLoop`.
package final class ActiveControllerForwarder: @unchecked Sendable {
    /// Marks a forwarded call, which a standby controller rejects instead of forwarding it again.
    package static let header = "millrace-forwarded"

    private let router: ControllerRequestRouter
    private let credentials: CallCredentials
    private let logger: Logger
    private var client: RPCClient?
    private var eventLoop: any EventLoop { router.eventLoop }

    /// - Parameter leader: the quorum leader's address, or `nil` to wait; called on `eventLoop`, the control loop.
    package init(
        eventLoop: any EventLoop, credentials: CallCredentials = CallCredentials(), logger: Logger,
        leader: @escaping () -> Endpoint?
    ) {
        router = ControllerRequestRouter(eventLoop: eventLoop, logger: logger, leader: leader)
        self.credentials = credentials
        self.logger = logger
    }

    /// Forwards the call and relays the response; call this on the call's event loop.
    ///
    /// - Parameter serveLocally: runs on the control loop before each attempt. If this node is now the active controller,
    ///   it serves the call and returns `true`.
    package func forward(
        _ call: ServerCall, serveLocally: (@Sendable () -> Bool)? = nil,
        onSuccess: (@Sendable () -> Void)? = nil
    ) {
        let loop = call.eventLoop
        loop.preconditionInEventLoop()
        // Read here, since the call belongs to this loop.
        let send = send(
            call.path, call.request, encoding: call.encoding, trace: call.trace,
            principal: call.origin.principal)
        let deadline = min(
            router.deadline(ofCaller: call.deadline), loop.now + TimeAmount(Duration.maxRequestWait)
        )
        // X7: a cancelled or revoked call must not take effect when a controller becomes active later.
        let isCancelled = Atomic(false)
        call.onCancel = { isCancelled.store(true, ordering: .relaxed) }
        let isDone: @Sendable () -> Bool = {
            isCancelled.load(ordering: .relaxed) || serveLocally?() == true
        }
        Self.run(on: eventLoop) { [router] in
            router.route(by: deadline, serveLocally: isDone, send: send) { result in
                if case .success = result { onSuccess?() }
                Self.run(on: loop) {
                    switch result {
                    case .success(let response): call.respond([response])
                    case .failure(let error): call.fail(error)
                    }
                }
            }
        }
    }

    private static func run(on loop: any EventLoop, _ body: @escaping @Sendable () -> Void) {
        if loop.inEventLoop { body() } else { loop.execute(body) }
    }

    // MARK: This node's own calls

    /// Calls the active controller from the control loop, and completes there without a task or a thread hop.
    ///
    /// Unless the failure is `isUnprocessed`, the call may have taken effect.
    func call(
        _ path: String, _ request: ByteBuffer, for principal: Principal? = nil, timeout: Duration,
        completion: @escaping @Sendable (Result<ByteBuffer, Failure>) -> Void
    ) {
        router.route(
            by: eventLoop.now + .nanoseconds(timeout.nanoseconds),
            send: send(path, request, encoding: .protobuf, principal: principal),
            completion: completion)
    }

    /// Calls the active controller from any task.
    ///
    /// - Parameter principal: the client that is charged for what the call creates.
    /// - Throws: `Failure`. Unless it is `isUnprocessed`, the call may have taken effect.
    package func call<Request: Message & Sendable, Response: Message & Sendable>(
        _ path: String, _ request: Request, returning: Response.Type = Response.self,
        for principal: Principal? = nil, timeout: Duration
    ) async throws -> Response {
        let body = try PayloadEncoding.protobuf.encode(request)
        let response = await withCheckedContinuation { continuation in
            eventLoop.execute {
                self.call(path, body, for: principal, timeout: timeout) {
                    continuation.resume(returning: $0)
                }
            }
        }
        return try PayloadEncoding.protobuf.decode(Response.self, from: try response.get())
    }

    // MARK: The connection

    private func send(
        _ path: String, _ request: ByteBuffer, encoding: PayloadEncoding,
        trace: TraceContext? = nil, principal: Principal?
    ) -> ControllerRequestRouter.Send<ByteBuffer> {
        var headers = [(Self.header, "1")]
        if let trace { headers.append((TraceContext.header, trace.text)) }
        if let principal { headers.append(principal.forwardingHeader) }
        return { [headers] controller, timeout, completion in
            self.client(at: controller).unary(
                path, [request], encoding: encoding, headers: headers, timeout: timeout,
                completion: completion)
        }
    }

    private func client(at controller: Endpoint) -> RPCClient {
        if let client, client.isConnecting(to: controller) { return client }
        client?.close()
        let new = RPCClient(
            host: controller.host, port: controller.port, eventLoop: eventLoop,
            credentials: credentials, logger: logger)
        client = new
        return new
    }

    /// Fails the calls in flight to a replaced leader, whose process may be paused while its successor is ready.
    package func leaderChanged(isLocal: Bool = false) {
        guard let client else { return }
        // A resigning leader still responds where it can, so keep the connection until another leader is known.
        guard isLocal || router.controller.map({ !client.isConnecting(to: $0) }) ?? false else {
            return
        }
        self.client = nil
        client.close()
    }

    /// Closes the connection, which fails the calls in flight.
    package func stop() {
        router.stop()
        client?.close()
        client = nil
    }
}

extension RPCClient {
    func isConnecting(to endpoint: Endpoint) -> Bool {
        host == endpoint.host && port == endpoint.port
    }
}
