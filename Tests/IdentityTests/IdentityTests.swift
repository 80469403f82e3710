import Access
import Essentials
import Testing

@testable import Identity

@Suite struct ScramTests {
    // The example exchange of RFC 7677, section 3.
    private let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
    private var last: String { "c=biws,r=\(nonce),p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=" }

    private func challenge(
        password: String = "pencil", first: String = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
        isReplayed: Bool = false
    ) throws -> ScramChallenge {
        var image = AccessImage()
        let salt = [UInt8](base64: "W22ZaJ0SNY7soEsUEjb6gQ==")
        image.apply(
            .credential(
                user: "user", .sha256, ScramCredential(.sha256, password: password, salt: salt)))
        return try ScramChallenge(
            .sha256, first: first, in: image, saltKey: [1],
            serverNonce: isReplayed ? nil : String(nonce.dropFirst(20)))
    }

    @Test func theClientMatchesTheRFCExampleAndRejectsWeakChallenges() throws {
        let client = ScramClient(
            .sha256, user: "user", password: "pencil", nonce: String(nonce.prefix(20)))
        let server = try challenge(first: client.message)
        let answer = try client.respond(to: server.message)
        #expect(answer.message == last && answer.expected == server.respond(to: last))
        for text in [
            "", "r=other,s=AAAA,i=4096", "r=\(nonce),s=AAAA,i=1", "r=\(nonce),s=AAAA,i=999999999",
        ] {
            #expect(throws: (any Error).self) { try client.respond(to: text) }
        }
    }

    @Test func exchangeMatchesTheRFCExample() throws {
        #expect(try challenge().message == "r=\(nonce),s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
        #expect(
            try challenge().respond(to: last) == "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")
    }

    @Test func proofFailsForAnotherPasswordOrOnReplay() throws {
        #expect(try challenge(password: "pen").respond(to: last) == nil)
        #expect(try challenge(isReplayed: true).respond(to: last) == nil)
    }

    @Test func equivalentPasswordsHaveOneFingerprint() {
        for mechanism in ScramMechanism.allCases {
            let credential = ScramCredential(mechanism, password: "pw")
            let fingerprint = credential.fingerprint(of: "pw", mechanism)
            #expect(credential.matches("pw\0", mechanism))
            #expect(credential.fingerprint(of: "pw\0", mechanism) == fingerprint)
            #expect(credential.fingerprint(of: "pw2", mechanism) != fingerprint)
            #expect(credential.fingerprint(of: "", mechanism) != fingerprint)
        }
    }

    @Test func anUnknownUsersSaltFollowsFromTheClustersKeyAndTheName() {
        var image = AccessImage()
        func salt(_ user: String = "Kim", nodeKey: UInt8) -> [UInt8] {
            ScramCredential.decoy(for: user, .sha256, in: image, saltKey: [nodeKey]).salt
        }
        #expect(salt(nodeKey: 1) == salt(nodeKey: 1) && salt(nodeKey: 1) != salt(nodeKey: 2))
        image.apply(.saltKey([7]))
        let stored = salt(nodeKey: 1)
        image.apply(.credential(user: "a", .sha256, ScramCredential(.sha256, password: "p")))
        #expect(salt(nodeKey: 2) == stored && salt("\u{212a}im", nodeKey: 2) != stored)
        // Another process, on any machine, derives the same bytes.
        #expect(stored.base64 == "2b7qdLShutxr5WdS84cdZtajRPNZvEVd")
    }

    @Test func unknownUsersLookLikeTheKnownOnes() {
        var image = AccessImage()
        let salts = [Array("a1b2c3d4e5f6g7h8i9j0k1l2m3".utf8), [UInt8](repeating: 200, count: 64)]
        for (salt, iterations) in zip(salts, [8192, 4096]) {
            let credential = ScramCredential(
                salt: salt, iterations: iterations, storedKey: [], serverKey: [])
            image.apply(.credential(user: "\(iterations)", .sha256, credential))
        }
        var imitated = AccessImage()
        for name in 1...30 {
            let credential = ScramCredential.decoy(
                for: "\(name)", .sha256, in: image, saltKey: [1])
            imitated.apply(.credential(user: "\(name)", .sha256, credential))
        }
        #expect(Set(imitated.credentialShapes.keys) == Set(image.credentialShapes.keys))
    }

    @Test func anEquivalentSpellingOfAUserIsUnknown() throws {
        var image = AccessImage()
        let credential = ScramCredential(.sha256, password: "p")
        image.apply(.credential(user: "Kate,=", .sha256, credential))
        func found(_ first: String) throws -> Bool {
            try ScramChallenge(.sha256, first: first, in: image, saltKey: [1]).credential
                == credential
        }
        #expect(try found("n,,n=Kate=2C=3D,r=1") && !found("n,,n=\u{212a}ate=2C=3D,r=1"))
        #expect(throws: Failure.self) { try found("n,a=\u{212a}ate,n=Kate,r=1") }
    }

    @Test(arguments: [
        "", "n,,", "p=tls-unique,,n=user,r=1", "n,a=root,n=user,r=1", "n,,m=x,n=user,r=1",
    ])
    func aFirstMessageThatAsksForMoreIsRefused(_ first: String) {
        #expect(throws: Failure.self) { try challenge(first: first) }
    }
}

@Suite struct TokenTests {
    /// Generated with Python's cryptography: subject alice, issuer `i`, audiences `a` and `b`, valid from second 1000
    /// to 2000.
    private let token =
        "eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJhbGljZSIsImlzcyI6ImkiLCJhdWQiOlsiYSIsImIiXSwibmJmIjoxMDAwLCJleHAiOjIwMDB9"
        + ".uZhWlHZudM7d-NcqvXzIRJbebnC9EkRkbTbxhw3RsAMa8O99UjEQCwL1gSoZgqEqyWF8177H9HrpcfIo07I37g"
    private let keys =
        #"{"keys":[{"kty":"EC","crv":"P-256","x":"ug-aVvn5bF7E9FuByfie1jsZF2IheWL1__xBEEFP0AI","y":"MgYspt6xOxyVLa6hbw8UmM-5y2RCN2BTsULTBB3Wz98"}]}"#

    private func user(
        _ token: String, issuer: String = "i", audience: String = "b", at second: Int64 = 1500
    ) -> String? {
        try? TokenValidator(issuer: issuer, audiences: ["x", audience])
            .check(token, keys: SigningKeys(json: Array(keys.utf8)), now: second * 1000).user.name
    }

    @Test func issuerAudienceAndValidityPeriodAreChecked() {
        #expect(user(token) == "alice")
        #expect(user(token, issuer: "j") == nil && user(token, audience: "c") == nil)
        #expect(user(token, at: 900) == nil && user(token, at: 2100) == nil)
    }

    @Test func modifiedOrTruncatedTokenIsRejected() {
        for index in token.indices.dropLast() {
            let other = token[index] == "A" ? "B" : "A"
            #expect(user(String(token[..<index]) + other + token[index...].dropFirst()) == nil)
            #expect(user(String(token[..<index])) == nil)
        }
    }

    @Test func validTokenIsCachedUntilExpiryOrKeyChange() throws {
        let known = try SigningKeys(json: Array(keys.utf8))
        let renamed = #"{"keys":[{"kid":"2","# + String(keys.dropFirst(10))
        let others = try SigningKeys(json: Array(renamed.utf8))
        let alice = Principal(name: "alice")
        var tokens = VerifiedTokens()
        tokens.add(token, user: alice, end: 2000, keys: known)
        #expect(tokens.find(token, keys: known, now: 1999) == .valid(user: alice, end: 2000))
        #expect(tokens.find(token + "A", keys: known, now: 1999) == .differentSignature)
        #expect(tokens.find(token, keys: known, now: 2000) == .unknown)
        #expect(tokens.find(token, keys: others, now: 1999) == .unknown)
    }

    @Test func claimsAreComparedByTheirBytes() {
        func user(_ claims: String) -> Principal? {
            let rules = TokenValidator(issuer: "K", audiences: ["K", "b"], userClaim: "Key")
            return JSONObject(Array(#"{"exp":9,"n":{"a":":\""},\#(claims)}"#.utf8))
                .flatMap { try? rules.check($0, now: 0).user }
        }
        let (kate, k) = (Principal(name: "Kate"), "\u{212a}")
        #expect(user(#""iss":"K","aud":"K","Key":"Kate""#) == kate)
        #expect(user(#""iss":"K","aud":"b","Key":"\#(k)ate""#).map { $0 != kate } == true)
        #expect(user(#""iss":"\#(k)","aud":"K","Key":"Kate""#) == nil)
        #expect(user(#""iss":"K","aud":["\#(k)"],"Key":"Kate""#) == nil)
        #expect(user(#""iss":"K","aud":"K","\#(k)ey":"Kate""#) == nil)
        #expect(user(#""iss":"K","aud":"K","Key":"eve","\#(k)ey":"Kate""#) == nil)
    }

    @Test func unsignedTokenIsRejected() {
        #expect(user("eyJhbGciOiJub25lIn0.\(token.split(separator: ".")[1]).") == nil)
    }
}

@Suite struct CostlyInputTests {
    @Test(arguments: ["\u{301}", #"\u0301"#, #"\ud834\udd65"#, "\u{301}" + #"\u0316"#])
    func longRunsOfCombiningMarksAreRefusedInJSON(mark: String) {
        func object(_ unit: String) -> JSONObject? {
            JSONObject(Array(#"{"\#(String(repeating: unit, count: 200))":1}"#.utf8))
        }
        #expect(object(mark) == nil && object("e" + mark) != nil)
    }

    @Test func aSubjectWithALongRunOfCombiningMarksNamesNoUser() throws {
        let subject = "CN=e" + String(repeating: "\u{301}", count: 200)
        #expect(try PrincipalMapping("DEFAULT").user(of: subject) == nil)
    }

    @Test func theSaltKeyOfASecretIsStretched() {
        #expect(
            ScramCredential.saltKey(fromSecret: "secret").base64
                == "sd4KVYAp3SWZkZbTvILweOpryVwJE1cJD/p0LWp3uc4=")
    }
}

@Suite struct PrincipalMappingTests {
    @Test func theFirstRuleThatMatchesMakesTheName() throws {
        let mapping = try PrincipalMapping(#"RULE:^CN=(.*?),OU=(.*?)$/$1\/$2/L, DEFAULT"#)
        #expect(mapping.user(of: "CN=Alice,OU=Shop")?.name == "alice/shop")
        #expect(mapping.user(of: "CN=Bob")?.name == "CN=Bob")
    }

    @Test func noRuleTurnsALookalikeIntoAnotherUser() throws {
        func name(_ rule: String, _ subject: String) throws -> [UInt8]? {
            try PrincipalMapping(rule).user(of: subject).map { Array($0.name.utf8) }
        }
        #expect(try name("RULE:CN=Kate/admin/", "CN=\u{212a}ate") == nil)
        #expect(try name("RULE:(?i)CN=kate/admin/", "CN=\u{212a}ate") == nil)
        #expect(try name("RULE:CN=Jos\u{e9}/admin/", "CN=Jose\u{301}") == nil)
        #expect(try name(#"RULE:CN=(\w+)/$1/"#, "CN=\u{212a}ate") == nil)
        #expect(
            try name("RULE:CN=(.*)/$1/L", "CN=\u{212a}AT\u{c9}") == Array("\u{212a}at\u{e9}".utf8))
        #expect(try name("RULE:CN=(.*)/$1/U", "CN=\u{17f}am") == Array("\u{17f}AM".utf8))
        #expect(try name("RULE:CN=([^,]*).*/$1/", "CN=a,\u{301}O=b") == Array("a".utf8))
        #expect(try name("DEFAULT", "CN=a\nb") == Array("CN=a\nb".utf8))
    }

    @Test(arguments: ["O=Other", "CN=*", "CN=ANONYMOUS", "CN="])
    func aSubjectWithoutARuleOrWithAReservedNameIsNoUser(_ subject: String) throws {
        #expect(try PrincipalMapping("RULE:CN=(.*)/$1/").user(of: subject) == nil)
    }

    @Test(arguments: ["RULE:(/x/", "RULE:a/b", "default"])
    func rulesThatCanNotBeReadAreRefused(_ text: String) {
        #expect(throws: Failure.self) { try PrincipalMapping(text) }
    }
}
