package import Configuration
package import Essentials
package import Logging
package import NIOCore

/// Routes requests to the active controller, whichever node that is.
///
/// While no active controller is known, or the known one responds NOT_CONTROLLER, a request is retried until its deadline. It is
/// never resent if a controller may have processed it. The caller supplies the transport, so this holds for every
/// protocol.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
package final class ControllerRequestRouter: @unchecked Sendable {
    /// Sends a request to a controller, and completes once, on the event loop.
    package typealias Send<Response> =
        @Sendable (
            _ controller: Endpoint, _ timeout: Duration,
            _ completion: @escaping @Sendable (Result<Response, Failure>) -> Void
        ) -> Void

    /// The timeout for callers that set no deadline.
    private static let defaultTimeout = TimeAmount.seconds(10)
    private static let retryBackoff = TimeAmount.milliseconds(30)

    package let eventLoop: any EventLoop
    private let leader: () -> Endpoint?
    private let logger: Logger
    private var isStopped = false

    /// - Parameters:
    ///   - eventLoop: the control loop.
    ///   - leader: returns the quorum leader's address, unless that is this node; called on `eventLoop`.
    package init(eventLoop: any EventLoop, logger: Logger, leader: @escaping () -> Endpoint?) {
        self.eventLoop = eventLoop
        self.logger = logger
        self.leader = leader
    }

    /// The quorum leader's last known address; `nil` if it is unknown or this node leads.
    package var controller: Endpoint? {
        eventLoop.preconditionInEventLoop()
        return leader()
    }

    /// Returns a deadline slightly before the caller's, so that the caller gets the reason instead of a timeout.
    package func deadline(ofCaller deadline: NIODeadline?) -> NIODeadline {
        guard let deadline else { return eventLoop.now + Self.defaultTimeout }
        let left = max((deadline - eventLoop.now).nanoseconds, 0)
        return deadline - min(.milliseconds(200), .nanoseconds(left / 5))
    }

    /// Sends a request, with retries.
    ///
    /// - Parameters:
    ///   - serveLocally: called before each attempt. If this node is now the active controller, it serves the request,
    ///     responds and returns `true`.
    ///   - completion: called once on the event loop, unless the request was served here. After a failure that is not
    ///     `isUnprocessed`, the request may have taken effect.
    package func route<Response: Sendable>(
        by deadline: NIODeadline, serveLocally: (@Sendable () -> Bool)? = nil,
        send: @escaping Send<Response>,
        completion: @escaping @Sendable (Result<Response, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        if let serveLocally, serveLocally() { return }
        let left = deadline - eventLoop.now
        guard !isStopped, left > .zero else {
            return completion(
                .failure(
                    Failure(
                        .notController,
                        "there is no active controller; "
                            + "run `millrace quorum status` for details and next steps")))
        }
        let retry = { @Sendable [self] in
            _ = eventLoop.scheduleTask(in: Self.retryBackoff) {
                self.route(
                    by: deadline, serveLocally: serveLocally, send: send, completion: completion)
            }
        }
        guard let controller = leader() else { return retry() }
        send(controller, .nanoseconds(left.nanoseconds)) { [logger] result in
            guard case .failure(let error) = result,
                error.isUnprocessed || error.code == .notController
            else { return completion(result) }
            logger.debug(
                "controller request was not processed; retrying", metadata: ["error": "\(error)"])
            retry()
        }
    }

    /// Fails the requests that still wait for a controller.
    package func stop() {
        eventLoop.preconditionInEventLoop()
        isStopped = true
    }
}
