import Coordination
import Essentials
import Testing
import Transactions

private let alice = Principal(name: "alice")
private let mallory = Principal(name: "mallory")

private func makeQuota(_ bytes: Int) -> StateQuota {
    StateQuota("things", setting: "limit", limit: .init(bytes: bytes, percentPerPrincipal: 50))
}

private func code(of body: () throws -> Void) -> ErrorCode? {
    do {
        try body()
        return nil
    } catch {
        return (error as? Failure)?.code
    }
}

/// X5.
@Suite("Transactional ids and producer ids stay within their limits")
struct TransactionLimitTests {
    private let ids = makeQuota(20_000)
    private let open = makeQuota(20_000)
    private var coordinator: TransactionCoordinator
    private var log: [StoredRecord] = []
    private var time = CoordinatorTime(now: .zero, wallClock: 1_000)

    init() {
        coordinator = TransactionCoordinator(quota: ids, transactionQuota: open)
    }

    @discardableResult
    private mutating func perform(
        _ request: TransactionRequest, for id: String, by caller: Principal
    ) throws -> TransactionResponse {
        let output = coordinator.perform(
            request, for: id, by: caller, PendingRequestID(1), at: time)
        log += output.records
        return try #require(output.responses.first).result.get()
    }

    @discardableResult
    private mutating func initialize(_ id: String, by caller: Principal) throws -> ProducerEpoch {
        let request = TransactionRequest.initialize(
            timeout: .seconds(60), resuming: nil, spareProducerID: Int64(log.count))
        return try perform(request, for: id, by: caller).producer
    }

    private func partitions(_ count: Int32) -> [Participant] {
        (0..<count).map {
            .partition(TopicPartition(topic: TopicID(high: 0, low: 1), partition: $0))
        }
    }

    @Test mutating func newIDsAreRefusedAlsoByTheNextCoordinatorUntilOldOnesExpire() throws {
        let flood = code { for number in 0..<100 { try initialize("t\(number)", by: mallory) } }
        #expect(flood == .policyViolation && ids.usedBytes <= 10_000)
        let used = ids.usedBytes
        coordinator.close()
        #expect(ids.usedBytes == 0)
        coordinator = TransactionCoordinator(quota: ids, transactionQuota: open)
        for record in log { try coordinator.replay(record) }
        _ = coordinator.finishLoading(at: time)
        #expect(ids.usedBytes(of: mallory) == used)
        let another = code { try initialize("another", by: mallory) }
        #expect(another == .policyViolation)

        try initialize("alice's", by: alice)
        let producer = try initialize("t0", by: mallory)
        try perform(.add(partitions(10), by: producer), for: "t0", by: .node)
        #expect(open.usedBytes(of: mallory) > 0)
        let ended = try perform(
            .endInSameEpoch(commits: true, by: producer), for: "t0", by: mallory)
        _ = coordinator.markersWritten(of: "t0", number: ended.number, at: time)
        #expect(open.usedBytes == 0)

        _ = coordinator.tick(
            at: CoordinatorTime(now: .zero + .seconds(8 * 86_400), wallClock: 1_000))
        #expect(ids.usedBytes == 0)
    }

    @Test mutating func idsIdleForADayAreEvictedForTheirOwner() throws {
        try initialize("alice's", by: alice)
        let producer = try initialize("open", by: mallory)
        try perform(.add(partitions(1), by: producer), for: "open", by: mallory)
        let flood = code { for number in 0..<100 { try initialize("t\(number)", by: mallory) } }
        time = CoordinatorTime(now: .zero + .seconds(80_000), wallClock: 80_001_000)
        try initialize("t0", by: mallory)
        let early = code { try initialize("new", by: mallory) }
        #expect(flood == .policyViolation && early == .policyViolation)

        time = CoordinatorTime(now: .zero + .seconds(86_400), wallClock: 86_401_000)
        try initialize("new", by: mallory)
        #expect(coordinator.transactions.keys.sorted() == ["alice's", "new", "open", "t0"])
        var next = TransactionCoordinator()
        for record in log { try next.replay(record) }
        #expect(next.transactions == coordinator.transactions)
    }

    @Test func transactionalProducersFitBesideThoseOfAFailedBroker() throws {
        var producers = ActiveProducers(makeQuota(20 * ActiveProducers.footprint))
        for id in 0..<Int64(15) { producers.recordWrite(id, as: alice, now: .zero) }
        #expect(code { try producers.check(new: 1, of: alice) } == .notEnoughReplicas)
        try producers.check(new: 5, areTransactional: true, of: alice)
        let flood = code { try producers.check(new: 6, areTransactional: true, of: alice) }
        #expect(flood == .notEnoughReplicas)
    }

    @Test mutating func participantsThatDoNotFitAreRefusedWithARetriableError() throws {
        let producer = try initialize("t", by: mallory)
        let request = TransactionRequest.add(partitions(1_000), by: producer)
        let rejection = code { try perform(request, for: "t", by: mallory) }
        #expect(rejection == .throttlingQuotaExceeded && open.usedBytes == 0)
        #expect(coordinator.transactions["t"]?.phase == .empty)
    }

    @Test func producerIDsCountInEveryPartitionWhileTheyAreActive() throws {
        let quota = makeQuota(20 * ActiveProducers.footprint)
        var (first, second) = (ActiveProducers(quota), ActiveProducers(quota))
        for id in 0..<Int64(5) {
            try first.check(new: 2, of: mallory)
            first.recordWrite(id, as: mallory, now: .zero)
            second.recordWrite(id, as: mallory, now: .zero)
        }
        #expect(code { try first.check(new: 1, of: mallory) } == .notEnoughReplicas)
        try first.check(new: 0, of: mallory)
        try first.check(new: 10, of: alice)

        first.recordWrite(0, as: mallory, now: .zero + .seconds(1))
        first.expire(now: .zero + ActiveProducers.idleTime)
        #expect(first.contains(0) && !first.contains(1))
        try first.check(new: 4, of: mallory)
        second.removeAll()
        #expect(quota.usedBytes == ActiveProducers.footprint)
    }
}
