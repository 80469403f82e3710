package import Configuration
package import Essentials
package import Logging
package import NIOCore
import Quorum
package import RPC
package import SwiftProtobuf
import Synchronization

/// Passes gRPC and JSON calls on to the active controller, byte for byte, from any node.
///
/// `ActiveControllerCalls` says who that is, and for how long a call is tried.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
package final class ActiveControllerForwarder: @unchecked Sendable {
    /// Marks a call that was passed on: a node that is not active refuses it instead of passing it
    /// on again.
    package static let header = "millrace-forwarded"

    private let calls: ActiveControllerCalls
    private let credentials: CallCredentials
    private let logger: Logger
    private var client: RPCClient?
    private var eventLoop: any EventLoop { calls.eventLoop }

    /// - Parameters:
    ///   - eventLoop: the control loop.
    ///   - leader: where the quorum's leader listens, unless that is this node; called on `eventLoop`.
    package init(
        eventLoop: any EventLoop, credentials: CallCredentials = CallCredentials(), logger: Logger,
        leader: @escaping () -> Endpoint?
    ) {
        calls = ActiveControllerCalls(eventLoop: eventLoop, logger: logger, leader: leader)
        self.credentials = credentials
        self.logger = logger
    }

    /// Passes the call on and answers it; called on the call's event loop.
    ///
    /// - Parameter serveHere: called on the control loop before each try; ends the call itself and
    ///   returns `true` if this node is the active controller now.
    package func forward(_ call: ServerCall, orServe serveHere: (@Sendable () -> Bool)? = nil) {
        let loop = call.eventLoop
        loop.preconditionInEventLoop()
        // Read here, since the call belongs to this loop.
        let send = send(
            call.path, call.request, encoding: call.encoding, trace: call.trace,
            principal: call.origin.principal)
        let deadline = min(
            calls.deadline(ofCaller: call.deadline), loop.now + TimeAmount(Duration.maxRequestWait))
        // A call that was cancelled or revoked must not take effect when a controller becomes active later.
        let isCancelled = Atomic(false)
        call.onCancel = { isCancelled.store(true, ordering: .relaxed) }
        let isDone: @Sendable () -> Bool = {
            isCancelled.load(ordering: .relaxed) || serveHere?() == true
        }
        Self.run(on: eventLoop) { [calls] in
            calls.make(by: deadline, orServe: isDone, send: send) { result in
                Self.run(on: loop) {
                    switch result {
                    case .success(let answer): call.respond([answer])
                    case .failure(let error): call.fail(error)
                    }
                }
            }
        }
    }

    private static func run(on loop: any EventLoop, _ body: @escaping @Sendable () -> Void) {
        if loop.inEventLoop { body() } else { loop.execute(body) }
    }

    // MARK: Calls of this node

    /// Calls the active controller, whichever that is by then, and answers on the control loop.
    ///
    /// For whoever lives on the control loop already: no task and no other thread is needed. Unless
    /// the failure is `isUnprocessed`, the call may have had its effect.
    func call(
        _ path: String, _ request: ByteBuffer, for principal: Principal? = nil, timeout: Duration,
        completion: @escaping @Sendable (Result<ByteBuffer, Failure>) -> Void
    ) {
        calls.make(
            by: eventLoop.now + .nanoseconds(timeout.nanoseconds),
            send: send(path, request, encoding: .protobuf, principal: principal),
            completion: completion)
    }

    /// Calls the active controller, whichever that is by then, over the same connection.
    ///
    /// - Parameter principal: the client that is charged for what the call creates.
    /// - Throws: `Failure`. Unless it is `isUnprocessed`, the call may have had its effect.
    package func call<Request: Message & Sendable, Answer: Message & Sendable>(
        _ path: String, _ request: Request, returning: Answer.Type = Answer.self,
        for principal: Principal? = nil, timeout: Duration
    ) async throws -> Answer {
        let body = try PayloadEncoding.protobuf.encode(request)
        let answer = await withCheckedContinuation { continuation in
            eventLoop.execute {
                self.call(path, body, for: principal, timeout: timeout) {
                    continuation.resume(returning: $0)
                }
            }
        }
        return try PayloadEncoding.protobuf.decode(Answer.self, from: try answer.get())
    }

    // MARK: The connection

    private func send(
        _ path: String, _ request: ByteBuffer, encoding: PayloadEncoding,
        trace: TraceContext? = nil, principal: Principal?
    ) -> ActiveControllerCalls.Send<ByteBuffer> {
        var headers = [(Self.header, "1")]
        if let trace { headers.append((TraceContext.header, trace.text)) }
        if let principal { headers.append(principal.forwardingHeader) }
        return { [headers] controller, timeout, answered in
            self.client(at: controller).unary(
                path, [request], encoding: encoding, headers: headers, timeout: timeout,
                completion: answered)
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

    /// Ends what still waits for an answer of a leader that has been replaced: its process may be paused, and
    /// its successor would answer at once.
    ///
    /// - Parameter isHere: whether this node leads now.
    package func leaderChanged(isHere: Bool = false) {
        guard let client else { return }
        // A leader that steps down answers what it can, so it is given up only when another one is known.
        guard isHere || calls.controller.map({ !client.isConnecting(to: $0) }) ?? false else {
            return
        }
        self.client = nil
        client.close()
    }

    /// Closes the connection; calls under way fail.
    package func stop() {
        calls.stop()
        client?.close()
        client = nil
    }
}

extension RPCClient {
    /// Whether this client's calls go to that address.
    func isConnecting(to endpoint: Endpoint) -> Bool {
        host == endpoint.host && port == endpoint.port
    }
}
