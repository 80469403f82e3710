package import Essentials
internal import SwiftProtobuf

/// Which bearer tokens are taken: signed JSON Web Tokens that are meant for this cluster (RFC 7519, RFC 8725).
package struct TokenRules: Sendable {
    private let issuer: String?
    private let audience: String
    private let userClaim: String

    /// How far the issuer's clock may be from ours, in seconds.
    private static let clockSkew = 30.0

    package init(issuer: String?, audience: String, userClaim: String = "sub") {
        self.issuer = issuer
        self.audience = audience
        self.userClaim = userClaim
    }

    /// Tells whose token it is, and until when it is taken; times are milliseconds since 1970.
    ///
    /// - Throws: `SASL_AUTHENTICATION_FAILED`, with what is wrong with the token.
    package func check(
        _ token: String, keys: SigningKeys, now: Int64
    ) throws(Failure) -> (user: Principal, end: Int64) {
        func require(_ condition: Bool, _ problem: String) throws(Failure) {
            if !condition { throw Failure(.saslAuthenticationFailed, "the token \(problem)") }
        }
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        let decoded = parts.prefix(3).compactMap { [UInt8](base64: $0) }
        guard parts.count == 3, decoded.count == 3, let header = JSONObject(decoded[0]),
            let claims = JSONObject(decoded[1]), header.fields["crit"] == nil
        else { throw Failure(.saslAuthenticationFailed, "the token is no JSON Web Token") }
        try require(
            keys.verify(
                decoded[2], of: Array("\(parts[0]).\(parts[1])".utf8),
                algorithm: header["alg"].stringValue, id: header["kid"].stringValue),
            "is not signed with a key of the issuer")
        let seconds = Double(now) / 1000
        let end = claims["exp"].numberValue + Self.clockSkew
        try require(seconds < end, "has expired, or does not say when it will; get a new one")
        try require(claims["nbf"].numberValue <= seconds + Self.clockSkew, "is not valid yet")
        try require(issuer == nil || issuer == claims["iss"].stringValue, "is of another issuer")
        let audiences = [claims["aud"]] + claims["aud"].listValue.values
        try require(audiences.contains { $0.stringValue == audience }, "is for another audience")
        let user = Principal(name: claims[userClaim].stringValue)
        try require(user.isOrdinary, "names no user in its claim '\(userClaim)'")
        // X7: what is opened before the token expires ends when it does, as in Kafka; the tolerance is for late arrivals.
        let expiry = end - Self.clockSkew
        return (user, Int64(min(seconds < expiry ? expiry : end, 1e12) * 1000))
    }
}
