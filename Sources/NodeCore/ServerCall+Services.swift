package import Essentials
import NIOCore
package import RPC
package import SwiftProtobuf

extension ServerCall {
    /// Returns a service call that is cancelled together with this call.
    ///
    /// - Parameters:
    ///   - mayBeForwarded: whether the client relies on brokers to route the request to the leader.
    ///   - completion: must end this call with the service's result.
    package func forService<Output>(
        mayBeForwarded: Bool = false, completion: @escaping (Result<Output, Failure>) -> Void
    ) -> ServiceCall<Output> {
        let call = ServiceCall(
            from: origin, on: eventLoop, deadline: deadline,
            mayBeForwarded: mayBeForwarded && header(BrokerPeers.forwardedHeader) == nil,
            trace: trace?.text,
            completion: completion)
        onCancel = { call.cancel() }
        // The client may have disconnected while its request was being converted.
        if isClosed { call.cancel() }
        return call
    }

    /// Returns a service call whose converted result is the response to this call.
    package func responding<Output>(
        mayBeForwarded: Bool = true, _ convert: @escaping (Output) throws(Failure) -> some Message
    ) -> ServiceCall<Output> {
        forService(mayBeForwarded: mayBeForwarded) { [self] result in
            end(with: result) { output throws(Failure) in respond(try convert(output)) }
        }
    }

    /// Runs `respond` on success; fails this call if the result is a failure or `respond` throws.
    package func end<Output>(
        with result: Result<Output, Failure>, _ respond: (Output) throws(Failure) -> Void
    ) {
        do throws(Failure) {
            try respond(try result.get())
        } catch {
            fail(error)
        }
    }
}

extension Router {
    /// Registers `handler` for `path`; an error that it throws fails the call.
    package mutating func serve(
        _ path: String, streaming: Bool = false, maxRequestBytes: Int = Router.smallRequestBytes,
        _ handler: @escaping @Sendable (ServerCall) throws(Failure) -> Void
    ) {
        register(path, streaming: streaming, maxRequestBytes: maxRequestBytes) { call in
            do throws(Failure) {
                try handler(call)
            } catch {
                call.fail(error)
            }
        }
    }
}
