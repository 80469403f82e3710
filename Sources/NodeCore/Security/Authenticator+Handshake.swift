import Access
import Configuration
import Essentials
import Identity
import RPC

/// SCRAM for Millrace's own client, which must not send its password without TLS.
extension Authenticator {
    func challenge(_ caller: Caller, authorization: String) throws(Failure) -> CallChallenge? {
        guard
            let mechanism = ScramMechanism.allCases.first(where: {
                authorization.hasPrefix($0.headerPrefix)
            })
        else { return nil }
        guard mechanisms(for: caller).contains(where: { $0.rawValue == mechanism.name }) else {
            let failure = Failure(
                status: .unauthenticated, code: .unsupportedSaslMechanism,
                "this listener does not offer \(mechanism.name); check security.protocol, and choose a "
                    + "sasl.mechanism from the listener's sasl.enabled.mechanisms")
            throw audited(failure, of: caller, by: "none")
        }
        let first = mechanism.message(in: authorization)
        guard !first.hasPrefix("c=") else {
            let failure = Failure(
                .illegalSaslState,
                "the SCRAM proof is for another connection or an earlier password; authenticate again"
            )
            throw audited(failure, of: caller, by: "password")
        }
        let scram = try challenge(caller, mechanism, first: first)
        return CallChallenge(
            message: mechanism.header(with: scram.message), responsePrefix: mechanism.headerPrefix
        ) {
            (response: String) throws(Failure) -> (Caller, String) in
            let (known, proof) = try self.identify(
                caller, challenge: scram, last: mechanism.message(in: response))
            return (known, mechanism.header(with: proof))
        }
    }
}
