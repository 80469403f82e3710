import Access
import AccessProtos
import Essentials
import Testing

@Suite struct AccessPolicyTests {
    private var image = AccessImage()
    private var policy = AccessPolicy(superUsers: [Principal(name: "root")])

    private mutating func add(
        _ principal: String, _ operation: AccessOperation, _ topic: String, isPrefix: Bool = false,
        host: String = "*", denies: Bool = false
    ) {
        let scope = ACL.Scope(.topic(topic), isPrefix: isPrefix)
        image.apply(
            .rule(ACL(principal, operation, scope, host: host, denies: denies), exists: true)
        )
    }

    private func isAllowed(
        _ user: String, _ operation: AccessOperation, _ topic: String, isPrefix: Bool = false
    ) -> Bool {
        policy.decide(
            operation, .init(.topic(topic), isPrefix: isPrefix), user: user, host: "10.0.0.1",
            in: image
        ).allows
    }

    @Test mutating func denyOverridesAllowExceptForSuperUsers() {
        add("User:a", .all, "shop-cards")
        add("User:*", .read, "shop-", isPrefix: true, denies: true)
        #expect(!isAllowed("a", .read, "shop-cards") && isAllowed("a", .write, "shop-cards"))
        #expect(isAllowed("root", .read, "shop-cards"))
    }

    @Test mutating func anIPv6HostMatchesInJavasSpelling() {
        add("User:a", .read, "t", host: "fd00:0:0:0:0:0:0:2")
        add("User:a", .read, "t", host: "0:0:0:0:0:0:0:1")
        let allowed = ["fd00::2", "::1", "fd00:2::", "::"].map {
            policy.decide(.read, .init(.topic("t")), user: "a", host: $0, in: image).allows
        }
        #expect(allowed == [true, true, false, false])
    }

    @Test mutating func allowImpliesDescribeAndDenyDoesNot() {
        add("User:a", .write, "t")
        add("User:a", .read, "t", denies: true)
        #expect(
            isAllowed("a", .describe, "t") && !isAllowed("a", .describeConfigs, "t")
                && !isAllowed("b", .describe, "t"))
    }

    @Test mutating func roleAndHostACLsMatchOnlyTheirOwn() {
        add("Role:r", .read, "*", host: "10.0.0.1")
        add("Role:r", .write, "*", host: "10.0.0.2")
        image.apply(.roles(user: "a", ["r"]))
        #expect(
            isAllowed("a", .read, "t") && !isAllowed("a", .write, "t")
                && !isAllowed("r", .read, "t"))
    }

    @Test mutating func prefixRequestNeedsACoveringACL() {
        add("User:a", .read, "shop")
        add("User:b", .read, "sh", isPrefix: true)
        #expect(
            !isAllowed("a", .read, "shop", isPrefix: true)
                && isAllowed("b", .read, "shop", isPrefix: true))
        #expect(!isAllowed("b", .read, "s"))
    }

    @Test mutating func prefixMatchesEverySpellingOfAName() {
        add("User:a", .read, "*")
        add("User:a", .read, "KYC-", isPrefix: true, denies: true)
        add("User:a", .read, "caf\u{e9}-", isPrefix: true, denies: true)
        add("User:b", .read, "cafe", isPrefix: true)
        #expect(!isAllowed("a", .read, "\u{212a}YC-files") && isAllowed("a", .read, "KY"))
        #expect(!isAllowed("a", .read, "cafe\u{301}-bills"))
        #expect(!isAllowed("b", .read, "cafe\u{301}s") && isAllowed("b", .read, "cafes"))
    }

    @Test mutating func principalsAreComparedByTheirBytes() {
        let kelvin = "\u{212a}ate"
        policy = AccessPolicy(superUsers: [Principal(name: "Kate")])
        #expect(isAllowed("Kate", .read, "t") && !isAllowed(kelvin, .read, "t"))
        policy = AccessPolicy()
        add("User:Kate", .write, "t")
        add("Role:Kate", .read, "t")
        image.apply(.roles(user: "Kate", ["Kate"]))
        image.apply(.roles(user: "bob", [kelvin]))
        #expect(
            isAllowed("Kate", .write, "t") && isAllowed("Kate", .read, "t")
                && !isAllowed("bob", .read, "t"))
        #expect(!isAllowed(kelvin, .write, "t") && !isAllowed(kelvin, .read, "t"))
        #expect(!image.rules.allowsAnyWrite(["User:" + kelvin]))
        add("User:" + kelvin, .write, "t")
        #expect(isAllowed(kelvin, .write, "t") && image.rules.count == 3)
    }

    @Test mutating func quotaAppliesToOneSpellingOfAUser() {
        image.apply(.quota(QuotaKey(.produce, user: "Kate"), perSecond: 1))
        var ledger = QuotaLedger()
        let clients = ["Kate", "\u{212a}ate"].map { ClientName(user: $0, id: "") }
        for client in clients { ledger.charge(9, .produce, to: client, in: image, now: .zero) }
        let throttled = clients.map {
            ledger.throttle(.produce, of: $0, in: image, now: .zero) != nil
        }
        #expect(throttled == [true, false] && ledger.totals.count == 2)
    }

    private func hides(_ user: String, under prefix: String, but unwanted: String = "") -> Bool {
        let denial = policy.denial(
            of: .describe, onTopicsUnder: prefix, user: user, host: "10.0.0.1", in: image,
            where: { $0 != unwanted })
        return denial != nil
    }

    @Test mutating func aNarrowerDenialHidesSomeOfTheNamesWithAPrefix() {
        add("User:*", .read, "shop-", isPrefix: true)
        add("User:a", .describe, "shop-cards", denies: true)
        #expect(hides("a", under: "shop-") && !hides("b", under: "shop-"))
        #expect(!hides("a", under: "shop-o") && !hides("a", under: "shop-", but: "shop-cards"))
    }

    @Test mutating func anotherUsersACLHidesPartOfAnUnprotectedPrefix() {
        policy = AccessPolicy(allowsUnprotected: true)
        add("User:b", .read, "shop-", isPrefix: true)
        #expect(hides("a", under: "") && !hides("b", under: "") && !hides("a", under: "t"))
    }

    @Test mutating func anyACLProtectsAResource() {
        policy = AccessPolicy(allowsUnprotected: true)
        add("User:b", .read, "t")
        #expect(!isAllowed("a", .write, "t") && isAllowed("a", .write, "u"))
    }

    @Test mutating func removedACLsLeaveNoState() {
        for _ in 1...2 { add("User:a", .write, "t", isPrefix: true) }
        #expect(image.count == 1 && image.rules.allowsAnyWrite(["User:a"]))
        for rule in image.rules.all { image.apply(.rule(rule, exists: false)) }
        #expect(image == AccessImage())
    }

    @Test func suggestedCommandIsShellQuoted() {
        let rule = ACL("User:-a", .read, .init(.group("x'; rm -r $HOME")))
        #expect(rule.arguments == #"--user=-a --allow read --group 'x'\''; rm -r $HOME'"#)
    }

    @Test mutating func responsesContainNoSecrets() {
        let credential = ScramCredential(
            salt: [1], iterations: 4096, storedKey: [2], serverKey: [3])
        image.apply(.credential(user: "a", .sha256, credential))
        var wireCredential = WireUserCredential()
        (wireCredential.user, wireCredential.mechanism, wireCredential.iterations) = (
            "a", "SCRAM-SHA-256", 4096
        )
        #expect(WireDescribeAccessResponse(image).credentials == [wireCredential])
    }
}
