package import Essentials
package import NIOCore

/// One call to a broker service: its caller, its deadline, and the destination of its single response.
///
/// A protocol handler decodes a request, calls a service and encodes the response. Services are independent of the
/// protocol, and use protobuf only for requests that they may forward.
///
/// - A service responds with `succeed`, `fail` or `complete`, from any thread and without blocking one. The response
///   reaches the handler on the caller's event loop, and never after `cancel`.
/// - A service stops abandoned work in the closure that it passes to `whenCancelled`.
/// - Infrequent lookups are async functions instead, such as `MetadataService.describe`.
package final class ServiceCall<Response: Sendable>: @unchecked Sendable {
    // Sendable: `completion` and `onCancel` are used only on `eventLoop`, and everything else is constant.

    package let caller: Caller
    /// The event loop of the caller's connection.
    package let eventLoop: any EventLoop
    /// When the caller stops waiting; `nil` if it waits indefinitely.
    package let deadline: NIODeadline?
    /// False if the caller locates leaders itself, or is a broker that has already forwarded the call.
    package let mayBeForwarded: Bool
    /// The caller's W3C `traceparent`.
    let trace: String?
    /// `nil` once the call is finished.
    private var completion: ((Result<Response, Failure>) -> Void)?
    private var onCancel: (() -> Void)?

    /// - Parameter completion: called once on `eventLoop`, unless the call is cancelled.
    package init(
        from caller: Caller, on eventLoop: any EventLoop, deadline: NIODeadline? = nil,
        mayBeForwarded: Bool = false, trace: String? = nil,
        completion: @escaping (Result<Response, Failure>) -> Void
    ) {
        self.caller = caller
        self.eventLoop = eventLoop
        self.deadline = deadline
        self.mayBeForwarded = mayBeForwarded
        self.trace = trace
        self.completion = completion
    }

    /// Whether the call has been completed or cancelled; read on the caller's event loop.
    package var isFinished: Bool {
        eventLoop.preconditionInEventLoop()
        return completion == nil
    }

    // MARK: For the service, on any thread

    package func complete(_ result: Result<Response, Failure>) {
        guard eventLoop.inEventLoop else {
            return eventLoop.execute { [self] in complete(result) }
        }
        let completion = completion
        self.completion = nil
        onCancel = nil
        completion?(result)
    }

    package func succeed(_ response: Response) { complete(.success(response)) }

    package func fail(_ error: Failure) { complete(.failure(error)) }

    /// Calls `body` on the caller's event loop when the call is cancelled, or immediately if it is already finished.
    package func whenCancelled(_ body: @escaping @Sendable () -> Void) {
        guard eventLoop.inEventLoop else {
            return eventLoop.execute { [self] in whenCancelled(body) }
        }
        if completion == nil {
            body()
        } else {
            onCancel = body
        }
    }

    // MARK: For the handler, on the caller's event loop

    package func cancel() {
        eventLoop.preconditionInEventLoop()
        let onCancel = onCancel
        completion = nil
        self.onCancel = nil
        onCancel?()
    }

    /// Cancels the work, and completes the call with `error`.
    package func abort(_ error: Failure) {
        let completion = completion
        cancel()
        completion?(.failure(error))
    }
}

extension Duration {
    /// The longest that a request waits for records, replicas or a controller, whatever timeout it specifies.
    package static let maxRequestWait = Duration.seconds(300)
}

/// Child calls; cancelling a call cancels its most recent child.
extension ServiceCall {
    /// Returns a child call whose `completion` runs on the caller's event loop.
    package func childCall<Part>(
        as caller: Caller? = nil, mayBeForwarded: Bool? = nil,
        _ completion: @escaping (Result<Part, Failure>) -> Void
    ) -> ServiceCall<Part> {
        let part = ServiceCall<Part>(
            from: caller ?? self.caller, on: eventLoop, deadline: deadline,
            mayBeForwarded: mayBeForwarded ?? self.mayBeForwarded, trace: trace,
            completion: completion
        )
        whenCancelled { part.cancel() }
        return part
    }

    /// Returns a child call whose failure, or an error thrown by `next`, fails this call.
    package func chainedCall<Part>(_ next: @escaping (Part) throws(Failure) -> Void) -> ServiceCall<
        Part
    > {
        childCall { [self] result in
            do throws(Failure) {
                try next(try result.get())
            } catch {
                fail(error)
            }
        }
    }

    /// Returns a child call whose converted response completes this call.
    package func converting<Part>(_ convert: @escaping (Part) throws(Failure) -> Response)
        -> ServiceCall<
            Part
        >
    {
        chainedCall { [self] part throws(Failure) in succeed(try convert(part)) }
    }

    /// Runs one child call per source, and responds with all their items or the first failure.
    ///
    /// Must be called on the caller's event loop.
    package func gather<Source, Item>(
        _ sources: [Source], _ start: @escaping (Source, ServiceCall<[Item]>) -> Void
    ) where Response == [Item] {
        let parts: ServiceCall<[Result<[Item], Failure>]> = converting {
            responses throws(Failure) in
            var all: [Item] = []
            for response in responses { all += try response.get() }
            return all
        }
        parts.performParts(count: sources.count) { index, part in start(sources[index], part) }
    }
}

extension ServiceCall {
    /// Creates a forwardable call from a component of this broker.
    package convenience init(
        node component: AnyObject, on eventLoop: any EventLoop,
        _ completion: @escaping (Result<Response, Failure>) -> Void
    ) {
        self.init(
            from: .node(component), on: eventLoop, mayBeForwarded: true, completion: completion)
    }
}

extension Caller {
    /// The identity of a component of this broker that calls a service.
    package static func node(_ component: AnyObject) -> Caller {
        Caller(address: "this broker", listener: "", connection: ObjectIdentifier(component))
            .authenticated(as: .node, by: .node)
    }
}
