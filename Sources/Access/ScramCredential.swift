/// A hash function that SCRAM is used with; the numbers are those of Kafka's protocol (KIP-554).
package enum ScramMechanism: Int8, Sendable, CaseIterable, NamedChoice {
    case sha256 = 1
    case sha512

    package var name: String { self == .sha256 ? "SCRAM-SHA-256" : "SCRAM-SHA-512" }
    package var hashBytes: Int { self == .sha256 ? 32 : 64 }
}

/// A stored SCRAM credential, which can verify a password but not authenticate with it (RFC 5802, section 3).
package struct ScramCredential: Equatable, Sendable {
    /// The properties of a credential that the SCRAM challenge reveals to any client.
    package struct Shape: Hashable, Sendable {
        package var mechanism: ScramMechanism
        package var iterations: Int
        package var saltBytes: Int
        /// The salt consists of `textSaltCharacters`, as those of Kafka's Java tools do.
        package var isSaltText: Bool
    }

    package static let textSaltCharacters = Array("0123456789abcdefghijklmnopqrstuvwxyz".utf8)
    package static let allowedIterations = 4096...16384

    package var salt: [UInt8]
    package var iterations: Int
    package var storedKey: [UInt8]
    package var serverKey: [UInt8]

    package init(salt: [UInt8], iterations: Int, storedKey: [UInt8], serverKey: [UInt8]) {
        self.salt = salt
        self.iterations = iterations
        self.storedKey = storedKey
        self.serverKey = serverKey
    }

    func shape(_ mechanism: ScramMechanism) -> Shape {
        Shape(
            mechanism: mechanism, iterations: iterations, saltBytes: salt.count,
            isSaltText: salt.allSatisfy(Self.textSaltCharacters.contains))
    }
}
