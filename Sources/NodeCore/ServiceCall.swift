package import Essentials
package import NIOCore

/// One call to a service of this broker: who asks, until when, and where the one answer goes.
///
/// Services are what a broker does for clients and other brokers, in any protocol. A protocol handler decodes a
/// request, calls a service and encodes the response. Services use protobuf only for requests that they may forward.
///
/// - What partitions do is a value: a `PartitionRequest`, handed to `PartitionService.perform` with a
///   `ServiceCall`. It is served here or passed on to the partition's leader, or its caller hears who leads.
///   Requests to any number of partitions are one call to `performAll`.
/// - The service answers with `succeed`, `fail` or `complete`, from any thread and at any time. No thread waits
///   meanwhile. The answer reaches the door on the caller's event loop, and not at all after `cancel`.
/// - What would go on for nobody is ended by what the service hands to `whenCancelled`.
/// - What only looks things up, and rarely, is an async function instead, such as `MetadataService.describe`.
package final class ServiceCall<Answer: Sendable>: @unchecked Sendable {
    // Sendable: `completion` and `onCancel` are touched on `eventLoop` only, and all else is constant.

    package let caller: Caller
    /// The loop of the caller's connection.
    package let eventLoop: any EventLoop
    /// When the caller stops waiting; `nil` if it waits as long as it takes.
    package let deadline: NIODeadline?
    /// Another broker may be asked to serve this call: not if the caller looks for leaders itself, or is a
    /// broker that has passed the call on already.
    package let mayBePassedOn: Bool
    /// By what the caller knows the call in its own traces, in the words of W3C's `traceparent`.
    let trace: String?
    /// `nil` once the call is over.
    private var completion: ((Result<Answer, Failure>) -> Void)?
    private var onCancel: (() -> Void)?

    /// - Parameter completion: called once on `eventLoop`, unless the call is cancelled.
    package init(
        from caller: Caller, on eventLoop: any EventLoop, deadline: NIODeadline? = nil,
        mayBePassedOn: Bool = false, trace: String? = nil,
        completion: @escaping (Result<Answer, Failure>) -> Void
    ) {
        self.caller = caller
        self.eventLoop = eventLoop
        self.deadline = deadline
        self.mayBePassedOn = mayBePassedOn
        self.trace = trace
        self.completion = completion
    }

    /// It was answered or given up; read on the caller's event loop.
    package var isOver: Bool {
        eventLoop.preconditionInEventLoop()
        return completion == nil
    }

    // MARK: For the service, on any thread

    package func complete(_ result: Result<Answer, Failure>) {
        guard eventLoop.inEventLoop else {
            return eventLoop.execute { [self] in complete(result) }
        }
        let completion = completion
        self.completion = nil
        onCancel = nil
        completion?(result)
    }

    package func succeed(_ answer: Answer) { complete(.success(answer)) }

    package func fail(_ error: Failure) { complete(.failure(error)) }

    /// Has `body` called on the caller's event loop if nobody wants the answer any more; at once if that is
    /// so already.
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

    // MARK: For the door, on the caller's event loop

    /// Nobody wants the answer any more.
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

/// Calls that a service makes to answer one; each is cancelled with it, until the next one is made.
extension ServiceCall {
    /// - Parameter completion: called on the caller's event loop.
    package func part<Part>(
        as caller: Caller? = nil, mayBePassedOn: Bool? = nil,
        _ completion: @escaping (Result<Part, Failure>) -> Void
    ) -> ServiceCall<Part> {
        let part = ServiceCall<Part>(
            from: caller ?? self.caller, on: eventLoop, deadline: deadline,
            mayBePassedOn: mayBePassedOn ?? self.mayBePassedOn, trace: trace, completion: completion
        )
        whenCancelled { part.cancel() }
        return part
    }

    /// A part whose failure, or what `next` throws, is the answer to this call.
    package func step<Part>(_ next: @escaping (Part) throws(Failure) -> Void) -> ServiceCall<Part> {
        part { [self] result in
            do throws(Failure) {
                try next(try result.get())
            } catch {
                fail(error)
            }
        }
    }

    /// A part whose answer, converted, is the answer to this call.
    package func converting<Part>(_ convert: @escaping (Part) throws(Failure) -> Answer) -> ServiceCall<
        Part
    > {
        step { [self] part throws(Failure) in succeed(try convert(part)) }
    }

    /// Has `ask` make one part for each source, and answers with all that they bring; fails if any of them does.
    ///
    /// On the caller's event loop.
    package func gather<Source, Item>(
        _ sources: [Source], _ ask: @escaping (Source, ServiceCall<[Item]>) -> Void
    ) where Answer == [Item] {
        let parts: ServiceCall<[Result<[Item], Failure>]> = converting { answers throws(Failure) in
            var all: [Item] = []
            for answer in answers { all += try answer.get() }
            return all
        }
        parts.performParts(count: sources.count) { index, part in ask(sources[index], part) }
    }
}

extension ServiceCall {
    /// A call of a part of this broker, which may be passed on.
    package convenience init(
        node part: AnyObject, on eventLoop: any EventLoop,
        _ completion: @escaping (Result<Answer, Failure>) -> Void
    ) {
        self.init(from: .node(part), on: eventLoop, mayBePassedOn: true, completion: completion)
    }
}

extension Caller {
    /// This broker, when a part of it calls a service.
    package static func node(_ part: AnyObject) -> Caller {
        Caller(address: "this broker", listener: "", connection: ObjectIdentifier(part))
            .known(as: .node, by: .node)
    }
}
