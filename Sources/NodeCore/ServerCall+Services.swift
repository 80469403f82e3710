package import Essentials
import NIOCore
package import RPC
package import SwiftProtobuf

extension ServerCall {
    /// This call for a service: whoever gives up this one cancels that.
    ///
    /// - Parameters:
    ///   - mayBePassedOn: the caller leaves it to brokers to find the leader.
    ///   - completion: gets the service's answer, to end this call with it.
    package func forService<Answer>(
        mayBePassedOn: Bool = false, completion: @escaping (Result<Answer, Failure>) -> Void
    ) -> ServiceCall<Answer> {
        let call = ServiceCall(
            from: origin, on: eventLoop, deadline: deadline,
            mayBePassedOn: mayBePassedOn && header(BrokerPeers.passedOnHeader) == nil,
            trace: trace?.text,
            completion: completion)
        onCancel = { call.cancel() }
        // The caller may have left while its request was converted.
        if isClosed { call.cancel() }
        return call
    }

    /// Returns a service call whose result, converted, is the response to this call.
    package func answering<Answer>(
        mayBePassedOn: Bool = true, _ convert: @escaping (Answer) throws(Failure) -> some Message
    ) -> ServiceCall<Answer> {
        forService(mayBePassedOn: mayBePassedOn) { [self] result in
            end(with: result) { answer throws(Failure) in respond(try convert(answer)) }
        }
    }

    /// Ends this call with what `answer` does, or with the error.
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
    /// Has `handler` decode each request to `path` and call a service.
    ///
    /// What it throws is the answer.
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
