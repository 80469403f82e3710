package import Essentials
import HashTreeCollections
import Metadata
import NIOCore
package import NodeCore
import RPC
package import SwiftProtobuf

/// An RPC method that any broker accepts and routes to a group or transaction coordinator.
package struct CoordinatorMethod<
    State: CoordinatedState, Request: Message & Sendable, Response: Message & Sendable
>: Sendable {
    package let path: String
    package let coordinators: Coordinators<State>
    package let peers: BrokerPeers
    /// Authorizes the request, and returns the name that selects the coordinator.
    package var authorize: @Sendable (Request, Caller) throws(Failure) -> String
    /// Serves the request if this broker is the coordinator; on the caller's event loop.
    package let ifLocal:
        @Sendable (Request, CoordinatorPartition<State>, ServiceCall<Response>) throws(Failure) ->
            Void
    /// The long-poll time that a request asks for, which does not count as latency.
    package var maxWait: @Sendable (Request) -> Duration = { _ in .zero }
    /// Removes from a response what the caller may not describe (X8).
    ///
    /// Runs on the broker that the client called, because the coordinator may see only that broker.
    package var filter: @Sendable (inout Response, Caller) -> Void = { _, _ in }
    package var maxRequestBytes = Router.largeRequestBytes

    package init(
        path: String, coordinators: Coordinators<State>, peers: BrokerPeers,
        authorize: @escaping @Sendable (Request, Caller) throws(Failure) -> String,
        ifLocal:
            @escaping @Sendable (Request, CoordinatorPartition<State>, ServiceCall<Response>)
            throws(Failure) -> Void,
        maxWait: @escaping @Sendable (Request) -> Duration = { _ in .zero },
        filter: @escaping @Sendable (inout Response, Caller) -> Void = { _, _ in },
        maxRequestBytes: Int = Router.largeRequestBytes
    ) {
        self.path = path
        self.coordinators = coordinators
        self.peers = peers
        self.authorize = authorize
        self.ifLocal = ifLocal
        self.maxWait = maxWait
        self.filter = filter
        self.maxRequestBytes = maxRequestBytes
    }

    /// Exceeds the longest time that a coordinator parks a request.
    private static var forwardingTimeout: Duration { .seconds(70) }

    func filtered(by filter: @escaping @Sendable (inout Response, Caller) -> Void) -> Self {
        var method = self
        method.filter = filter
        return method
    }

    /// Must be called on the caller's event loop.
    package func callAsFunction(_ request: Request, _ whole: ServiceCall<Response>) {
        let call: ServiceCall<Response> = whole.converting { response in
            var response = response
            filter(&response, whole.caller)
            return response
        }
        do throws(Failure) {
            coordinators.route(try authorize(request, call.caller), call) {
                partition throws(Failure) in
                try ifLocal(request, partition, call)
            } ifRemote: { broker, call in
                peers.send(
                    request, to: broker, path, timeout: Self.forwardingTimeout, over: .fetches,
                    for: call
                ) { $0 }
            }
        } catch {
            call.fail(error)
        }
    }
}

extension Coordinators {
    /// Responds with the items of all coordinators, or only the local ones if the call may not be forwarded.
    ///
    /// `ifLocal` returns the items of a local coordinator; `items` extracts those of another broker's response.
    package func collect<Response: Message, Item: Sendable>(
        _ path: String, _ request: some Message, by peers: BrokerPeers, _ call: ServiceCall<[Item]>,
        ifLocal: @escaping @Sendable (State) -> [Item],
        items: @escaping @Sendable (Response) -> [Item]
    ) {
        guard call.mayBeForwarded else { return readLocal(call, ifLocal) }
        let image = metadata.current
        call.gather(Set(leaders).sorted { $0 ?? local < $1 ?? local }) { [self] leader, part in
            if leader == local { return readLocal(part, ifLocal) }
            guard let leader, let broker = image.brokers[leader] else {
                return part.fail(
                    Failure(
                        .coordinatorNotAvailable,
                        "a partition of \(State.topic) has no leader; retry when one of its replicas is online"
                    ))
            }
            peers.send(request, to: broker, path, timeout: .seconds(10), for: part) { items($0) }
        }
    }
}
