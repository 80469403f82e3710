package import Essentials

/// A cache of validated tokens, so that a signature is verified once and not for every request.
package struct VerifiedTokens: Sendable {
    package enum Lookup: Equatable, Sendable {
        /// `end` is in milliseconds since 1970.
        case valid(user: Principal, end: Int64)
        /// The same header and claims were valid with another signature.
        ///
        /// One signature has many encodings, each of which must be verified.
        case differentSignature
        case unknown
    }

    private struct Entry: Sendable {
        /// The hash of the whole token.
        var hash: [UInt8]
        var user: Principal
        var end: Int64
    }

    private static let maxCount = 10_000

    /// The keys with which all entries were checked.
    private var keys: SigningKeys?
    /// Keyed by the hash of the token's signed part.
    private var entries: [[UInt8]: Entry] = [:]

    package init() {}

    /// - Parameter now: milliseconds since 1970.
    package func find(_ token: String, keys: SigningKeys, now: Int64) -> Lookup {
        guard keys == self.keys, let entry = entries[Self.signedHash(of: token)], now < entry.end
        else { return .unknown }
        guard entry.hash.constantTimeEquals(Digest.sha256.hash(Array(token.utf8))) else {
            return .differentSignature
        }
        return .valid(user: entry.user, end: entry.end)
    }

    /// Caches a token that has passed `TokenValidator.check` with these keys.
    package mutating func add(_ token: String, user: Principal, end: Int64, keys: SigningKeys) {
        if keys != self.keys || entries.count >= Self.maxCount { entries = [:] }
        self.keys = keys
        entries[Self.signedHash(of: token)] = Entry(
            hash: Digest.sha256.hash(Array(token.utf8)), user: user, end: end)
    }

    private static func signedHash(of token: String) -> [UInt8] {
        let bytes = Array(token.utf8)
        let end = bytes.lastIndex(of: UInt8(ascii: ".")) ?? bytes.count
        return Digest.sha256.hash(Array(bytes[..<end]))
    }
}
