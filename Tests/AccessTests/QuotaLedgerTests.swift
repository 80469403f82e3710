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

    @Test mutating func anyNumberOfClientIDsTakesBoundedMemoryAndIsForgotten() {
        for id in 0..<2 * QuotaLedger.maxClients { write(1, "a", "\(id)") }
        #expect(ledger.totals.count == QuotaLedger.maxClients + 1)
        now = now + .seconds(61)
        write(1, "a")
        #expect(ledger.totals.count == 1)
    }
}
