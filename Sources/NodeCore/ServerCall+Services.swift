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
    package func forService<Answer>(
        mayBePassedOn: Bool = false, completion: @escaping (Result<Answer, Failure>) -> Void
    ) -> ServiceCall<Answer> {
        let call = ServiceCall(
            from: origin, on: eventLoop, deadline: deadline,
            mayBePassedOn: mayBePassedOn && header(BrokerPeers.passedOnHeader) == nil,
            trace: trace?.text,
            completion: completion)
        onCancel = { call.cancel() }
        // The client may have disconnected while its request was being converted.
        if isClosed { call.cancel() }
        return call
    }

    /// Returns a service call whose converted result is the response to this call.
    package func answering<Answer>(
        mayBePassedOn: Bool = true, _ convert: @escaping (Answer) throws(Failure) -> some Message
    ) -> ServiceCall<Answer> {
        forService(mayBePassedOn: mayBePassedOn) { [self] result in
            end(with: result) { answer throws(Failure) in respond(try convert(answer)) }
        }
    }

    /// Runs `respond` on success; fails this call if the result is a failure or `respond` throws.
    package func end<Answer>(
        with result: Result<Answer, Failure>, _ answer: (Answer) throws(Failure) -> Void
    ) {
        do throws(Failure) {
            try answer(try result.get())
        } catch {
            fail(error)
        }
    }
}

extension Router {
    /// Registers `handler` for `path`; an error that it throws fails the call.
    package mutating func serve(
        _ path: String, streaming: Bool = false, maxRequestBytes: Int = Router.smallRequest,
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
