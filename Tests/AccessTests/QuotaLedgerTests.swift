import Access
import Essentials
import Testing

@Suite struct UsageLedgerTests {
    private var image = AccessImage()
    private var ledger = QuotaLedger()
    private var now = MonotonicTime.zero

    private mutating func write(_ bytes: Int, _ user: String, _ id: String = "") {
        ledger.charge(bytes, .produce, to: ClientName(user: user, id: id), in: image, now: now)
    }

    private func wait(_ user: String, _ id: String = "") -> Duration? {
        ledger.throttle(.produce, of: ClientName(user: user, id: id), in: image, now: now)?.wait
    }

    @Test mutating func throttledClientGetsItsRate() {
        image.apply(.quota(QuotaKey(.produce, user: "a"), perSecond: 1000))
        for _ in 1...400 {
            write(250, "a")
            now = now + (wait("a") ?? .zero)
        }
        #expect(now == .zero + .seconds(99))
    }

    @Test mutating func requestQuotaThrottlesAllRequests() {
        image.apply(.quota(QuotaKey(.requests, user: "a"), perSecond: 4))
        let client = ClientName(user: "a", id: "")
        for _ in 1...4 { ledger.charge(1, .requests, to: client, in: image, now: now) }
        #expect(wait("a") == nil)
        ledger.charge(1, .requests, to: client, in: image, now: now)
        #expect(wait("a") == .milliseconds(250) && wait("b") == nil)
    }

    @Test mutating func aUsersClientsShareItsQuotaAndUsersDoNotShareTheDefault() {
        image.apply(.quota(QuotaKey(.produce, user: "*"), perSecond: 1000))
        write(3000, "a", "one")
        #expect(wait("a", "two") == .seconds(2) && wait("b", "one") == nil)
    }

    @Test mutating func mostSpecificQuotaAppliesAndANewLimitResetsUsage() {
        image.apply(.quota(QuotaKey(.produce, clientID: "c"), perSecond: 1))
        image.apply(.quota(QuotaKey(.produce, user: "a"), perSecond: 1000))
        write(2000, "a", "c")
        #expect(wait("a", "c") == .seconds(1))
        image.apply(.quota(QuotaKey(.produce, user: "a"), perSecond: 5000))
        #expect(wait("a", "c") == nil)
    }

    @Test mutating func requestTimeThrottlesAllRequestsAndMutationsOnlyThemselves() {
        let client = ClientName(user: "a", id: "")
        image.apply(.quota(QuotaKey(.mutations, user: "a"), perSecond: QuotaLimit(0.5)))
        ledger.charge(10, .mutations, to: client, in: image, now: now)
        #expect(ledger.throttle(.mutations, of: client, in: image, now: now)?.wait == .seconds(9))
        #expect(wait("a") == nil)
        image.apply(.quota(QuotaKey(.requestTime, user: "a"), perSecond: 10))
        for _ in 1...3 { ledger.charge(50_000_000, .requestTime, to: client, in: image, now: now) }
        #expect(wait("a") == .milliseconds(500))
    }

    @Test mutating func anAddressHasItsConnectionQuotaInAnySpelling() {
        for (ip, limit): (String, QuotaLimit) in [
            ("*", 1), ("0:0:0:0:0:0:0:A", 2), ("::ffff:a00:1", 4),
        ] {
            image.apply(.quota(QuotaKey(.connections, ip: ip), perSecond: limit))
        }
        for (host, burst) in [("10.0.0.2", 2), ("10.0.0.3", 2), ("::a", 3), ("10.0.0.1", 5)] {
            let admitted = (1...10).filter { _ in
                ledger.admitConnection(from: host, in: image, now: now)
            }
            #expect(admitted.count == burst, "\(host)")
        }
    }

    @Test func aConnectionQuotaNeedsAnAddress() {
        let valid = ["::", "1::", "1::2", "::1.2.3.4", "1:2:3:4:5:6:7:8", "255.0.0.1"]
        let invalid = [
            "", ":", ":1", "1:", ":::", "1::2::3", "1.2.3", "1.2.3.256", "host", "ab", "12345::",
        ]
        let accepted = (valid + invalid).filter {
            (try? AccessChange.quota(QuotaKey(.connections, ip: $0), perSecond: 1).validate())
                != nil
        }
        #expect(accepted == valid)
    }

    @Test mutating func anyNumberOfClientIDsTakesBoundedMemoryAndIsForgotten() {
        for id in 0..<2 * QuotaLedger.maxClients { write(1, "a", "\(id)") }
        #expect(ledger.totals.count == QuotaLedger.maxClients + 1)
        now = now + .seconds(61)
        write(1, "a")
        #expect(ledger.totals.count == 1)
    }
}
