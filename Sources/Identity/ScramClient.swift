package import Access
package import Essentials

/// The client's side of one SCRAM exchange (RFC 5802, RFC 7677).
package struct ScramClient: Sendable {
    /// No channel binding and no authorization identity.
    private static let header = "n,,"

    private let mechanism: ScramMechanism
    private let password: String
    private let nonce: String
    private let bareMessage: String

    /// - Parameter nonce: random unless given.
    package init(_ mechanism: ScramMechanism, user: String, password: String, nonce: String? = nil)
    {
        self.mechanism = mechanism
        self.password = password
        self.nonce = nonce ?? [UInt8].random(count: 18).base64
        let name = Array(user.utf8).replacing("=".utf8, with: "=3D".utf8).replacing(
            ",".utf8, with: "=2C".utf8)
        bareMessage = "n=\(String(decoding: name, as: UTF8.self)),r=\(self.nonce)"
    }

    /// The client-first message.
    package var message: String { Self.header + bareMessage }

    /// Returns the client-final message, and the server-final message of a server that has the user's credential.
    ///
    /// - Throws: `SASL_AUTHENTICATION_FAILED` for an invalid challenge, such as one that would make the proof cheap to crack.
    package func respond(to challenge: String) throws(Failure) -> (
        message: String, expected: String
    ) {
        let fields = challenge.fields(separatedBy: ",")
        guard fields.count >= 3, fields[0].removingBytes(ofPrefix: "r=" + nonce) != nil,
            let salt = fields[1].removingBytes(ofPrefix: "s=").flatMap({ [UInt8](base64: $0) }),
            let iterations = fields[2].removingBytes(ofPrefix: "i=").flatMap({ Int($0) }),
            !salt.isEmpty, ScramCredential.allowedIterations.contains(iterations)
        else {
            throw Failure(
                .saslAuthenticationFailed,
                "the node sent no valid SCRAM challenge; check its address and security.protocol")
        }
        let digest = mechanism.digest
        let salted = digest.pbkdf2(password, salt: salt, iterations: iterations)
        let credential = ScramCredential(
            mechanism, saltedPassword: salted, salt: salt, iterations: iterations)
        let start = "c=\(Array(Self.header.utf8).base64),\(fields[0])"
        let authMessage = "\(bareMessage),\(challenge),\(start)"
        let signature = digest.hmac(authMessage, key: credential.storedKey)
        let proof: [UInt8] = zip(digest.hmac("Client Key", key: salted), signature).map { $0 ^ $1 }
        return (
            "\(start),p=\(proof.base64)",
            "v=" + digest.hmac(authMessage, key: credential.serverKey).base64
        )
    }
}
