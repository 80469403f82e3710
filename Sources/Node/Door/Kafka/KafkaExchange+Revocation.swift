internal import Essentials
internal import KafkaWire

/// Ends requests whose credential or permissions were revoked (X7).
///
/// The protocol has no error that fits every response, so by default the connection is closed. The client then repeats
/// the request, and is denied in the usual way.
extension KafkaExchange {
    func checkRevocation() {
        onRevocationCheck?()
        guard ending == nil, let failure = grants?.revocation(isResponding: false) else { return }
        let onCancel = onCancel
        end(.hangUp(reason: failure.message))
        onCancel?()
    }
}

extension KafkaCall {
    /// Returns a call for a service that waits, which fails with the denial if a permission is revoked meanwhile.
    func forWaitingService<Answer>(
        completion: @escaping (Result<Answer, Failure>) -> Void
    ) -> ServiceCall<Answer> {
        let call = forService(completion: completion)
        exchange.onRevocationCheck = { [grants = exchange.grants] in
            guard let denial = grants?.revocation(isResponding: false),
                denial.status == .permissionDenied
            else { return }
            grants?.removeAll()
            call.abort(denial)
        }
        return call
    }
}
