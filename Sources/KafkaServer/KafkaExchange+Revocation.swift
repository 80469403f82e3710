import Essentials
import NIOCore
import NodeCore

/// Ends requests whose credential or permissions were revoked (X7).
///
/// No error fits every response, so by default the connection is closed. The client's retry is then denied as usual.
extension KafkaExchange {
    func checkRevocation() {
        onRevocationCheck?()
        guard outcome == nil, !isDenialPending,
            let failure = grants?.revocation(isResponding: false)
        else { return }
        let onCancel = onCancel
        end(.disconnect(reason: failure.message))
        onCancel?()
    }
}

extension KafkaCall {
    /// Returns a call for a long-waiting service, which fails if a permission is revoked meanwhile.
    func forWaitingService<Response>(
        completion: @escaping (Result<Response, Failure>) -> Void
    ) -> ServiceCall<Response> {
        let call = forService(completion: completion)
        // The call of a large request lives on another event loop than its exchange.
        exchange.eventLoop.executeInlineOrEnqueue { [exchange] in
            guard exchange.outcome == nil else { return }
            exchange.onRevocationCheck = { [unowned exchange] in
                guard !exchange.isDenialPending, let grants = exchange.grants,
                    let denial = grants.revocation(isResponding: false),
                    denial.status == .permissionDenied
                else { return }
                exchange.isDenialPending = true
                call.eventLoop.executeInlineOrEnqueue {
                    // A response that is already on its way must still fail the check.
                    guard !call.isFinished else { return }
                    grants.removeAll()
                    call.abort(denial)
                }
            }
        }
        return call
    }
}
