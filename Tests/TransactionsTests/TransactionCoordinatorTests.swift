import Coordination
import Essentials
import Testing

@testable import Transactions

/// A coordinator of the transactional id "t", whose records are committed immediately.
private struct Fixture {
    var coordinator = TransactionCoordinator()
    var time = CoordinatorTime(now: .zero, wallClock: 1_000)
    var log: [StoredRecord] = []
    var markers: [Markers] = []
    var responses: [UInt64: Result<TransactionResponse, Failure>] = [:]
    var calls: UInt64 = 0
    var spareProducerID: Int64 = 100

    mutating func take(_ output: TransactionOutput) {
        log += output.records
        markers += output.markers
        for (call, result) in output.responses { responses[call.number] = result }
    }

    /// `nil` while the request waits.
    mutating func sendRequest(_ request: TransactionRequest) -> Result<
        TransactionResponse, Failure
    >? {
        calls += 1
        take(coordinator.perform(request, for: "t", PendingRequestID(calls), at: time))
        return responses[calls]
    }

    @discardableResult
    mutating func perform(_ request: TransactionRequest) throws -> ProducerEpoch {
        let response = sendRequest(request)
        return try #require(response).get().producer
    }

    mutating func rejection(_ request: TransactionRequest) -> ErrorCode? {
        if case .failure(let error)? = sendRequest(request) { error.code } else { nil }
    }

    mutating func initialization(resuming producer: ProducerEpoch? = nil) -> TransactionRequest {
        spareProducerID += 1
        return .initialize(
            timeout: .seconds(60), resuming: producer, spareProducerID: spareProducerID)
    }

    /// A new producer with an open transaction.
    mutating func open() throws -> ProducerEpoch {
        let producer = try perform(initialization())
        return try perform(.add([first], by: producer))
    }

    mutating func writeMarkers() {
        while let next = markers.popLast() {
            take(coordinator.markersWritten(of: "t", number: next.number, at: time))
        }
    }

    mutating func wait(_ duration: Duration) {
        time = CoordinatorTime(
            now: time.now + duration, wallClock: time.wallClock + duration.milliseconds)
        take(coordinator.tick(at: time))
    }

    mutating func takeOver() throws {
        (coordinator, markers) = (TransactionCoordinator(), [])
        for record in log { try coordinator.replay(record) }
        take(coordinator.finishLoading(at: time))
    }

    var state: String? { coordinator.transactions["t"]?.stateName }
}

private let first = Participant.partition(
    TopicPartition(topic: TopicID(high: 0, low: 1), partition: 0))

private func commit(_ producer: ProducerEpoch) -> TransactionRequest {
    .end(commits: true, by: producer, spareProducerID: nil)
}

@Suite struct TransactionCoordinatorTests {
    @Test("T6, T7: a decision outlives its coordinator, and reaches all participants")
    func decision() throws {
        var bench = Fixture()
        let producer = try bench.open()
        try bench.perform(.add([.group("g")], by: producer))
        let next = try bench.perform(commit(producer))
        let before = bench.markers
        try bench.takeOver()
        #expect(bench.markers == before && before.map(\.participants) == [[first, .group("g")]])
        #expect(
            before.first?.decision == Decision(commits: true, producer: next, keepsEpoch: false))
        bench.writeMarkers()
        #expect(bench.state == "CompleteCommit" && next.epoch == producer.epoch + 1)
    }

    @Test("T7: fencing aborts an ongoing transaction everywhere, and responds after the markers")
    func fenceOngoing() throws {
        var bench = Fixture()
        let producer = try bench.open()
        let rejection = bench.rejection(.fence(producer, abortsOngoing: false))
        #expect(rejection == .invalidTransactionState && bench.state == "Ongoing")
        let early = bench.sendRequest(.fence(producer, abortsOngoing: true))
        #expect(early == nil && bench.state == "PrepareAbort")
        bench.writeMarkers()
        _ = try #require(bench.responses[bench.calls]).get()
        let late = bench.rejection(commit(producer))
        #expect(late == .invalidProducerEpoch)
    }

    @Test("T7: fencing does not succeed while commit markers are due", arguments: [false, true])
    func fenceCommitting(keepsEpoch: Bool) throws {
        var bench = Fixture()
        let producer = try bench.open()
        try bench.perform(
            keepsEpoch ? .endInSameEpoch(commits: true, by: producer) : commit(producer))
        let response = try? bench.sendRequest(.fence(producer, abortsOngoing: true))?.get()
        #expect(response == nil && bench.state == "PrepareCommit")
    }

    @Test("T7: a fenced epoch cannot continue a lost transaction, and later epochs are unaffected")
    func fenceLost() throws {
        var bench = Fixture()
        let producer = try bench.perform(bench.initialization())
        try bench.perform(.fence(producer, abortsOngoing: false))
        try bench.takeOver()
        let rejection = bench.rejection(.add([first], by: producer))
        #expect(rejection == .producerFenced)
        let next = try bench.open()
        try bench.perform(.fence(producer, abortsOngoing: true))
        try bench.perform(commit(next))
    }

    @Test("T7: a coordinator that has lost an epoch fences it too", arguments: [false, true])
    func fenceLostEpoch(isOpen: Bool) throws {
        var bench = Fixture()
        let known = try bench.perform(bench.initialization())
        if isOpen { try bench.perform(.add([first], by: known)) }
        let lost = known.bumped
        _ = bench.sendRequest(.fence(lost, abortsOngoing: true))
        bench.writeMarkers()
        let current = try #require(bench.responses[bench.calls]).get().producer
        #expect(current.epoch > lost.epoch)
        // The timeout of an open transaction bumps the epoch.
        bench.wait(.seconds(61))
        bench.writeMarkers()
        let rejection = bench.rejection(.add([first], by: lost))
        #expect(rejection == .producerFenced)
    }

    @Test("T7: an exhausted producer id is found until its markers are written")
    func exhaustedProducerIsFound() throws {
        var bench = Fixture()
        let producer = ProducerEpoch(id: 7, epoch: .max - 1)
        bench.log = [
            Transaction.record(Transaction(producer: producer, timeout: .seconds(60)), of: "t")
        ]
        try bench.takeOver()
        try bench.perform(.add([first], by: producer))
        try bench.perform(.end(commits: true, by: producer, spareProducerID: 8))
        #expect(bench.coordinator.transactionalID(ofProducer: 7) == "t")
        bench.writeMarkers()
        #expect(bench.coordinator.transactionalID(ofProducer: 7) == nil)
    }

    @Test("T8: a retried commit succeeds and leaves the next transaction open")
    func lateCommit() throws {
        var bench = Fixture()
        let producer = try bench.open()
        let next = try bench.perform(commit(producer))
        bench.writeMarkers()
        try bench.perform(.add([first], by: next))
        let again = try bench.perform(commit(producer))
        let rejections = [
            bench.rejection(.end(commits: false, by: producer, spareProducerID: nil)),
            bench.rejection(.add([first], by: producer)),
            bench.rejection(bench.initialization(resuming: producer)),
        ]
        #expect(
            again == next
                && rejections == [.invalidTransactionState, .invalidProducerEpoch, .producerFenced])
        #expect(bench.state == "Ongoing" && bench.markers.isEmpty)
    }

    @Test(
        "T14: a reinitialized producer still learns that its last transaction committed")
    func commitAfterRenewal() throws {
        var bench = Fixture()
        let producer = try bench.open()
        try bench.perform(commit(producer))
        bench.writeMarkers()
        let renewed = try bench.perform(bench.initialization(resuming: producer))
        try bench.takeOver()
        let again = try bench.perform(commit(producer))
        #expect(again == renewed)
    }

    @Test("T5, E5: a second producer initializes only after the first one's transaction aborts")
    func fencing() throws {
        var bench = Fixture()
        let zombie = try bench.open()
        let early = bench.sendRequest(bench.initialization())
        #expect(early == nil && bench.markers.map(\.decision.commits) == [false])
        bench.writeMarkers()
        let successor = try #require(bench.responses[bench.calls]).get().producer
        let rejections = [
            bench.rejection(commit(zombie)),
            bench.rejection(bench.initialization(resuming: zombie)),
        ]
        #expect(successor.epoch > zombie.epoch && rejections == [.producerFenced, .producerFenced])
    }

    @Test("T12, E8: a transaction is aborted at its timeout, also after a failover")
    func timeout() throws {
        var bench = Fixture()
        let producer = try bench.open()
        bench.wait(.seconds(59))
        try bench.takeOver()
        #expect(bench.state == "Ongoing")
        bench.wait(.seconds(1))
        bench.writeMarkers()
        let rejection = bench.rejection(commit(producer))
        #expect(bench.state == "CompleteAbort" && rejection == .invalidProducerEpoch)
        let next = try bench.perform(.end(commits: false, by: producer, spareProducerID: nil))
        #expect(next.epoch == producer.epoch + 1)
        // It may reinitialize, and a retry gets the same response.
        let renewed = try bench.perform(bench.initialization(resuming: producer))
        let again = try bench.perform(bench.initialization(resuming: producer))
        #expect(renewed == again && renewed.epoch > producer.epoch)
    }

    @Test func theNextTransactionWaitsForTheLastOneButNotForEver() throws {
        var bench = Fixture()
        let next = try bench.perform(commit(try bench.open()))
        let early = bench.sendRequest(.add([first], by: next))
        bench.wait(TransactionCoordinator.parkTimeout)
        guard case .failure(let error)? = bench.responses[bench.calls] else {
            throw CancellationError()
        }
        #expect(early == nil && error.code == .concurrentTransactions)
        _ = bench.sendRequest(.add([first], by: next))
        bench.writeMarkers()
        #expect(bench.state == "Ongoing" && bench.responses[bench.calls] != nil)
    }

    @Test func transactionVersion1KeepsTheEpoch() throws {
        var bench = Fixture()
        let producer = try bench.open()
        try bench.perform(.verify(first, by: producer))
        let unregisteredError = bench.rejection(.verify(.group("g"), by: producer))
        let same = try bench.perform(.endInSameEpoch(commits: true, by: producer))
        #expect(same == producer && bench.markers.map(\.decision.keepsEpoch) == [true])
        bench.writeMarkers()
        try bench.perform(.endInSameEpoch(commits: true, by: producer))
        let rejections = [
            unregisteredError, bench.rejection(.endInSameEpoch(commits: false, by: producer)),
            bench.rejection(.verify(first, by: producer)),
        ]
        #expect(rejections.allSatisfy { $0 == .invalidTransactionState })
    }

    @Test func aProducerGetsAnotherIDWhenItsEpochsAreUsedUp() throws {
        var bench = Fixture()
        let old = ProducerEpoch(id: 7, epoch: .max - 1)
        bench.log = [Transaction.record(Transaction(producer: old, timeout: .seconds(60)), of: "t")]
        bench.time.wallClock = 0
        try bench.takeOver()
        try bench.perform(.add([first], by: old))
        let new = try bench.perform(.end(commits: true, by: old, spareProducerID: 8))
        let again = try bench.perform(.end(commits: true, by: old, spareProducerID: 9))
        #expect(new == ProducerEpoch(id: 8, epoch: 0) && again == new)
        #expect(bench.markers.map(\.decision.producer) == [ProducerEpoch(id: 7, epoch: .max)])
    }

    @Test func invalidRequestsAreRejectedAndChangeNothing() throws {
        var bench = Fixture()
        var rejections = [
            bench.rejection(commit(ProducerEpoch(id: 1, epoch: 0))), bench.rejection(.abort),
            bench.rejection(.initialize(timeout: .seconds(901), resuming: nil, spareProducerID: 1)),
        ]
        #expect(bench.log.isEmpty)
        let producer = try bench.perform(bench.initialization())
        rejections += [bench.rejection(commit(producer)), bench.rejection(.abort)]
        #expect(
            rejections == [
                .invalidProducerIDMapping, .transactionalIDNotFound, .invalidTransactionTimeout,
                .invalidTransactionState,
                .invalidTransactionState,
            ])
        #expect(bench.log.count == 1)
    }

    @Test func anIDThatIsNotUsedIsForgotten() throws {
        var bench = Fixture()
        try bench.perform(bench.initialization())
        bench.wait(TransactionSettings().expiration)
        try bench.takeOver()
        #expect(bench.state == nil && bench.coordinator.nextDeadline == nil)
    }

    @Test func corruptRecordsNeverTrap() throws {
        var bench = Fixture()
        try bench.perform(commit(try bench.open()))
        var generator = SeededGenerator(seed: 1)
        var refused = 0
        for _ in 0..<5_000 {
            var record = bench.log[Int.random(in: bench.log.indices, using: &generator)]
            let index = Int.random(in: 0..<(record.value?.count ?? 1), using: &generator)
            record.value?[index] = .random(in: 0...255, using: &generator)
            var coordinator = TransactionCoordinator()
            do { try coordinator.replay(record) } catch { refused += 1 }
            _ = coordinator.finishLoading(at: bench.time)
        }
        #expect(refused > 0)
    }
}
