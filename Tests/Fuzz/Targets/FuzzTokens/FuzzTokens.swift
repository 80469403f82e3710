import CLibFuzzer
import Essentials
@testable internal import Identity

@main
enum FuzzTokens {
    static func main() {
        var count = CommandLine.argc
        var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv
        _ = LLVMFuzzerRunDriver(&count, &arguments, fuzz)
    }
}

/// The issuer's key, which has signed one token: alice's in the corpus.
private let issuerKeys = try? SigningKeys(
    json: Array(
        #"{"keys":[{"kty":"EC","crv":"P-256","x":"ug-aVvn5bF7E9FuByfie1jsZF2IheWL1__xBEEFP0AI","y":"MgYspt6xOxyVLa6hbw8UmM-5y2RCN2BTsULTBB3Wz98"}]}"#
            .utf8))

/// Checks a token as a node does.
///
/// The first line of the input is the token. The rest is read as a key set, and as claims whose signature was valid.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = [UInt8](UnsafeRawBufferPointer(start: data, count: count))
    let line = input.prefix { $0 != UInt8(ascii: "\n") }
    let (token, json) = (
        String(decoding: line, as: UTF8.self), Array(input.dropFirst(line.count + 1))
    )
    let (rules, now) = (TokenValidator(issuer: "i", audiences: ["a", "K"]), 1_500_000 as Int64)
    if let issuerKeys, let (user, end) = try? rules.check(token, keys: issuerKeys, now: now) {
        invariant(
            user == Principal(name: "alice") && end == 2_000_000, "a forged token is accepted")
    }
    if let keys = try? SigningKeys(json: json) { _ = try? rules.check(token, keys: keys, now: now) }
    if let claims = JSONObject(json), let (user, end) = try? rules.check(claims, now: now) {
        invariant(user.isValidUserName && end >= now, "expired or userless claims are accepted")
    }
    return 0
}
