package import Essentials
import SwiftProtobuf

/// Validates bearer tokens: signed JSON Web Tokens issued for this cluster (RFC 7519, RFC 8725).
package struct TokenValidator: Sendable {
    private let issuer: String?
    private let audiences: [String]
    private let userClaim: String

    /// How far the issuer's clock may be from ours, in seconds.
    private static let clockSkew = 30.0
    /// Enough for a certificate chain; the header is all that is parsed before the signature is checked.
    private static let maxHeaderBytes = 8 << 10

    package init(issuer: String?, audiences: [String], userClaim: String = "sub") {
        self.issuer = issuer
        self.audiences = audiences
        self.userClaim = userClaim
    }

    /// Returns a token's user and expiry; times are milliseconds since 1970.
    ///
    /// - Throws: `SASL_AUTHENTICATION_FAILED`, with the reason.
    package func check(
        _ token: String, keys: SigningKeys, now: Int64
    ) throws(Failure) -> (user: Principal, end: Int64) {
        let parts = token.fields(separatedBy: ".")
        let decoded = parts.prefix(3).compactMap { [UInt8](base64: $0) }
        let malformed = Failure(.saslAuthenticationFailed, "the token is not a JSON Web Token")
        guard parts.count == 3, decoded.count == 3, decoded[0].count <= Self.maxHeaderBytes,
            let header = JSONObject(decoded[0]), header.fields["crit"] == nil
        else { throw malformed }
        try require(
            keys.verify(
                decoded[2], of: Array("\(parts[0]).\(parts[1])".utf8),
                algorithm: header["alg"].stringValue, id: header["kid"].stringValue),
            "is not signed with a key of the issuer")
        guard let claims = JSONObject(decoded[1]) else { throw malformed }
        return try check(claims, now: now)
    }

    /// Checks the claims of a token whose signature is valid; all names are compared by their bytes (X9).
    func check(_ claims: JSONObject, now: Int64) throws(Failure) -> (user: Principal, end: Int64) {
        let seconds = Double(now) / 1000
        let end = claims["exp"].numberValue + Self.clockSkew
        try require(seconds < end, "has expired or has no expiry time; get a new one")
        try require(claims["nbf"].numberValue <= seconds + Self.clockSkew, "is not valid yet")
        try require(
            issuer?.hasSameBytes(as: claims["iss"].stringValue) ?? true, "is from another issuer")
        let named = ([claims["aud"]] + claims["aud"].listValue.values).map(\.stringValue)
        try require(
            named.contains { audiences.contains(where: $0.hasSameBytes) }, "is for another audience"
        )
        let user = Principal(name: claims[userClaim].stringValue)
        try require(user.isValidUserName, "names no user in its claim '\(userClaim)'")
        // X7: as in Kafka, a session ends when its token expires; the clock skew applies only to a token presented later.
        let expiry = end - Self.clockSkew
        return (user, Int64(min(seconds < expiry ? expiry : end, 1e12) * 1000))
    }

    private func require(_ condition: Bool, _ problem: String) throws(Failure) {
        if !condition { throw Failure(.saslAuthenticationFailed, "the token \(problem)") }
    }
}
