package import Access
package import Essentials

/// The server's side of SCRAM between the client's first message and its last (RFC 5802, RFC 7677).
package struct ScramChallenge: Sendable {
    package let user: String
    /// A decoy for an unknown user, so that responses do not reveal which users exist.
    package let credential: ScramCredential
    /// The server-first message.
    package let message: String
    private let mechanism: ScramMechanism
    private let header: String
    private let firstMessage: String
    private let clientNonce: String
    private let nonce: String

    /// - Parameters:
    ///   - saltKey: see `ScramCredential.decoy`.
    ///   - serverNonce: random unless given.
    /// - Throws: `SASL_AUTHENTICATION_FAILED` unless `text` is a client-first message.
    package init(
        _ mechanism: ScramMechanism, first text: String, in image: AccessImage, saltKey: [UInt8],
        serverNonce: String? = nil
    ) throws(Failure) {
        let fields = text.fields(separatedBy: ",")
        guard fields.count >= 4, ["n", "y"].contains(where: fields[0].hasSameBytes),
            let name = fields[2].removingBytes(ofPrefix: "n="),
            let clientNonce = fields[3].removingBytes(ofPrefix: "r="),
            fields[1].isEmpty || fields[1].hasSameBytes(as: "a=" + name)
        else {
            throw Failure(
                .saslAuthenticationFailed,
                "expected a SCRAM client-first message without channel binding")
        }
        self.mechanism = mechanism
        let unescaped = Array(name.utf8).replacing("=2C".utf8, with: ",".utf8)
            .replacing("=3D".utf8, with: "=".utf8)
        user = String(decoding: unescaped, as: UTF8.self)
        // Computed for known users too, so that the response takes the same time.
        let decoy = ScramCredential.decoy(for: user, mechanism, in: image, saltKey: saltKey)
        credential = image.credentials[user]?[mechanism] ?? decoy
        header = "\(fields[0]),\(fields[1]),"
        firstMessage = fields[2...].joined(separator: ",")
        self.clientNonce = clientNonce
        nonce = clientNonce + (serverNonce ?? [UInt8].random(count: 18).base64)
        message = "r=\(nonce),s=\(credential.salt.base64),i=\(credential.iterations)"
    }

    /// Returns the server-final message; `nil` if the client-final message does not prove the password.
    package func respond(to text: String) -> String? {
        let fields = text.fields(separatedBy: ",")
        guard fields.count >= 3, fields[0].hasSameBytes(as: "c=" + Array(header.utf8).base64),
            // librdkafka before 2.6.1 sends the client nonce twice.
            ["r=\(nonce)", "r=\(clientNonce)\(nonce)"].contains(where: fields[1].hasSameBytes),
            let last = fields.last, last.hasPrefix("p="),
            let proof = [UInt8](base64: last.dropFirst(2)), proof.count == mechanism.hashBytes
        else { return nil }
        let authMessage = "\(firstMessage),\(message),\(fields.dropLast().joined(separator: ","))"
        let digest = mechanism.digest
        let clientKey = zip(proof, digest.hmac(authMessage, key: credential.storedKey)).map {
            $0 ^ $1
        }
        guard digest.hash(clientKey).constantTimeEquals(credential.storedKey) else { return nil }
        return "v=" + digest.hmac(authMessage, key: credential.serverKey).base64
    }
}

extension ScramMechanism {
    var digest: Digest { self == .sha256 ? .sha256 : .sha512 }
}

extension ScramCredential {
    private static let saltBytes = 24
    private static let processKey = [UInt8].random(count: 32)

    /// - Parameter salt: random unless given.
    package init(
        _ mechanism: ScramMechanism, password: String, salt: [UInt8]? = nil,
        iterations: Int = allowedIterations.lowerBound
    ) {
        let salt = salt ?? .random(count: Self.saltBytes)
        self.init(
            mechanism,
            saltedPassword: mechanism.digest.pbkdf2(password, salt: salt, iterations: iterations),
            salt: salt, iterations: iterations)
    }

    package init(
        _ mechanism: ScramMechanism, saltedPassword: [UInt8], salt: [UInt8], iterations: Int
    ) {
        let digest = mechanism.digest
        self.init(
            salt: salt, iterations: iterations,
            storedKey: digest.hash(digest.hmac("Client Key", key: saltedPassword)),
            serverKey: digest.hmac("Server Key", key: saltedPassword))
    }

    /// Derives a key for `decoy` from the cluster secret; slow, because an attacker can test guesses against a decoy's
    /// salt.
    package static func saltKey(fromSecret secret: String) -> [UInt8] {
        Digest.sha256.pbkdf2(secret, salt: Array("millrace salt key".utf8), iterations: 100_000)
    }

    /// Returns a credential that no password matches, with the shape of a real one in `image`.
    ///
    /// Its salt and iteration count are the same on all nodes and after a restart, and can't be computed without the
    /// key.
    /// - Parameter saltKey: a secret of all nodes, which is used while the image has none.
    package static func decoy(
        for user: String, _ mechanism: ScramMechanism, in image: AccessImage, saltKey: [UInt8]
    ) -> ScramCredential {
        let digest = mechanism.digest
        let key = digest.hmac(user, key: image.saltKey ?? saltKey)
        let seed = digest.hmac("shape", key: key).prefix(8).reduce(0 as UInt64) {
            $0 << 8 | UInt64($1)
        }
        // Rendezvous hashing: a new shape takes over some names, and the others keep theirs.
        func rank(_ shape: Shape) -> UInt64 {
            let number = shape.iterations << 16 | shape.saltBytes << 1 | (shape.isSaltText ? 1 : 0)
            var generator = SeededGenerator(seed: seed ^ UInt64(truncatingIfNeeded: number))
            return generator.next()
        }
        let shape = image.credentialShapes.keys.filter { $0.mechanism == mechanism }
            .max { rank($0) < rank($1) }
        let count = shape?.saltBytes ?? saltBytes
        var salt = (0...count / mechanism.hashBytes).flatMap { digest.hmac("salt \($0)", key: key) }
        if shape?.isSaltText == true {
            salt = salt.map { textSaltCharacters[Int($0) % textSaltCharacters.count] }
        }
        return ScramCredential(
            mechanism, saltedPassword: digest.hmac(user, key: processKey),
            salt: Array(salt.prefix(count)),
            iterations: shape?.iterations ?? allowedIterations.lowerBound)
    }

    /// Verifies a password, which takes a millisecond or more.
    package func matches(_ password: String, _ mechanism: ScramMechanism) -> Bool {
        ScramCredential(mechanism, password: password, salt: salt, iterations: iterations)
            .storedKey.constantTimeEquals(storedKey)
    }

    /// Returns a fast hash by which this process can recognize a password that it has already verified.
    ///
    /// The password is an HMAC key, as in PBKDF2, so all variants that match, such as those with trailing zero bytes,
    /// have the same fingerprint.
    package func fingerprint(of password: String, _ mechanism: ScramMechanism) -> [UInt8] {
        mechanism.digest.hmac((Self.processKey + storedKey).base64, key: Array(password.utf8))
    }
}
