package import Coordination
package import Essentials

/// The state machine for the transactional ids of one `__transaction_state` partition (KIP-98, KIP-360, KIP-890).
///
/// A new coordinator passes all committed records to `replay`, then calls `finishLoading`. The state runs ahead of the
/// log: its output is valid only once all records so far are committed.
///
/// A request for the next transaction is parked while the previous one is ending, which takes milliseconds. Kafka makes
/// the client retry instead.
package struct TransactionCoordinator: Sendable {
    private enum Deadline: Hashable, Sendable {
        /// An open transaction times out, or an idle id expires.
        case timeout(String)
        case parkedRequests(String)
    }

    private struct ParkedRequest: Sendable {
        var request: TransactionRequest
        var call: PendingRequestID
        var caller: Principal?
    }

    package private(set) var transactions: [String: Transaction] = [:]
    private let settings: TransactionSettings
    private var accounts: StateAccounts
    /// Participants are charged separately from ids, so that idle ids never block a transaction.
    private var participantAccounts: StateAccounts
    private var parked: [String: [ParkedRequest]] = [:]
    /// When each principal's ids were last scanned for idle ones, if within `evictionInterval`.
    private var lastEvictions: [Principal: MonotonicTime] = [:]
    private var deadlines = Deadlines<Deadline>()
    private var output = TransactionOutput()
    private var time = CoordinatorTime(now: .zero, wallClock: 0)

    /// The maximum number of partitions and groups per transaction, which are stored in one record.
    static let maxParticipants = 50_000
    /// How long requests stay parked behind an ending transaction.
    static let parkTimeout = Duration.seconds(5)
    /// How long an id must be idle to be evicted early: far longer than a client retries a commit.
    private static let minIdleTime = Duration.seconds(86_400)
    private static let evictionInterval = Duration.seconds(60)
    private static let maxEvictions = 1_000

    /// - Parameters:
    ///   - quota: limits the transactional ids.
    ///   - transactionQuota: limits the participants of unfinished transactions.
    package init(
        settings: TransactionSettings = TransactionSettings(), quota: StateQuota? = nil,
        transactionQuota: StateQuota? = nil
    ) {
        self.settings = settings
        accounts = StateAccounts(quota)
        participantAccounts = StateAccounts(transactionQuota)
    }

    /// Releases the quota charges; call it before discarding the value.
    package mutating func close() {
        accounts.close()
        participantAccounts.close()
    }

    // MARK: Loading

    /// Applies a committed record, before `finishLoading`.
    ///
    /// - Throws: if the record is malformed.
    package mutating func replay(_ record: StoredRecord) throws(Failure) {
        guard let (id, transaction) = try Transaction.read(record) else { return }
        transactions[id] = transaction
        accounts.setOwner(record.owner, of: id)
        participantAccounts.setOwner(record.owner, of: id)
        charge(id)
    }

    /// Restarts the timers and resends the markers of decided transactions, so all participants get the outcome (T7).
    package mutating func finishLoading(at time: CoordinatorTime) -> TransactionOutput {
        step(at: time) { coordinator in
            for (id, transaction) in coordinator.transactions.sorted(by: { $0.key < $1.key }) {
                coordinator.enterPhase(with: transaction, of: id)
            }
        }
    }

    // MARK: Steps

    /// - Parameter caller: the principal charged for growth; defaults to the owner of the id.
    package mutating func perform(
        _ request: TransactionRequest, for id: String, by caller: Principal? = nil,
        _ call: PendingRequestID, at time: CoordinatorTime
    ) -> TransactionOutput {
        step(at: time) {
            $0.serve(ParkedRequest(request: request, call: call, caller: caller), for: id)
        }
    }

    /// Completes transaction `number` once all participants have its marker.
    package mutating func markersWritten(
        of id: String, number: Int64, at time: CoordinatorTime
    ) -> TransactionOutput {
        step(at: time) { coordinator in
            guard var transaction = coordinator.transactions[id], transaction.number == number,
                case .ending(let decision) = transaction.phase
            else { return }
            transaction.phase = .ended(decision)
            transaction.participants = []
            coordinator.store(transaction, of: id)
            coordinator.deadlines.cancel(.parkedRequests(id))
            for next in coordinator.parked.removeValue(forKey: id) ?? [] {
                coordinator.serve(next, for: id)
            }
        }
    }

    /// When `tick` is due; `nil` without deadlines.
    package var nextDeadline: MonotonicTime? { deadlines.next }

    package mutating func tick(at time: CoordinatorTime) -> TransactionOutput {
        step(at: time) { coordinator in
            while let due = coordinator.deadlines.removeFirst(until: time.now) {
                switch due {
                case .timeout(let id): coordinator.timedOut(id)
                case .parkedRequests(let id): coordinator.failParkedRequests(for: id)
                }
            }
        }
    }

    private mutating func step(at time: CoordinatorTime, _ body: (inout Self) -> Void)
        -> TransactionOutput
    {
        self.time = time
        body(&self)
        deadlines.normalize()
        defer { output = TransactionOutput() }
        return output
    }

    // MARK: Requests

    private mutating func serve(_ next: ParkedRequest, for id: String) {
        do throws(Failure) {
            try checkTransactionalID(id)
            if let done = try handleRequest(next.request, for: id, by: next.caller) {
                let response = TransactionResponse(producer: done.producer, number: done.number)
                return output.responses.append((next.call, .success(response)))
            }
            if parked[id] == nil {
                deadlines.set(.parkedRequests(id), to: time.now + Self.parkTimeout)
            }
            parked[id, default: []].append(next)
        } catch {
            output.responses.append((next.call, .failure(error)))
        }
    }

    /// - Returns: the state after the request; `nil` if it must wait for an ending transaction.
    private mutating func handleRequest(
        _ request: TransactionRequest, for id: String, by caller: Principal?
    ) throws(Failure) -> Transaction? {
        switch request {
        case .initialize(let timeout, let resuming, let spareProducerID):
            return try initialize(
                id, by: caller, timeout: timeout, resuming: resuming,
                spareProducerID: spareProducerID)
        case .add(let participants, let producer):
            return try add(participants, to: try transaction(id, of: producer), of: id)
        case .verify(let participant, let producer):
            let transaction = try transaction(id, of: producer)
            // T9: a participant accepts writes only for an open transaction that includes it.
            guard transaction.phase == .open, transaction.participants.contains(participant) else {
                throw Failure(
                    .invalidTransactionState,
                    "'\(id)' has no open transaction that includes this partition or group; add it first"
                )
            }
            return transaction
        case .end(let commits, let producer, let spareProducerID):
            return try end(id, commits: commits, by: producer, spareProducerID: spareProducerID)
        case .endInSameEpoch(let commits, let producer):
            return try endInSameEpoch(try transaction(id, of: producer), of: id, commits: commits)
        case .abort:
            guard let transaction = transactions[id] else {
                throw Failure(.transactionalIDNotFound, "there is no transactional id '\(id)'")
            }
            guard transaction.phase == .open else { throw .notOpen(id, transaction) }
            return abort(transaction, of: id, recoverableBy: transaction.producer)
        case .fence(let producer, let abortsOngoing):
            return try fence(producer, of: id, abortsOngoing: abortsOngoing)
        }
    }

    private func transaction(_ id: String, of producer: ProducerEpoch) throws(Failure)
        -> Transaction
    {
        guard let transaction = transactions[id] else { throw .unknownProducer(producer, of: id) }
        try transaction.check(producer, of: id)
        return transaction
    }

    private mutating func initialize(
        _ id: String, by caller: Principal?, timeout: Duration, resuming: ProducerEpoch?,
        spareProducerID: Int64
    ) throws(Failure) -> Transaction? {
        guard timeout >= .milliseconds(1), timeout <= settings.maxTimeout else {
            throw Failure(
                .invalidTransactionTimeout,
                "the transaction timeout must be 1 to \(settings.maxTimeout.milliseconds) ms"
                    + " (transaction.max.timeout.ms), not \(timeout.milliseconds)")
        }
        let spare = ProducerEpoch(id: spareProducerID, epoch: 0)
        guard var transaction = transactions[id] else {
            evictIdleIDs(of: caller?.asQuotaOwner ?? .anonymous)
            try accounts.admit(Self.footprint(ofID: id), to: id, by: caller, else: .policyViolation)
            var first = Transaction(producer: spare, timeout: timeout)
            first.previous = resuming.map {
                .init(producer: $0, outcome: .unused, isReinitialized: true)
            }
            return store(first, of: id)
        }
        if let resuming, resuming != transaction.producer {
            guard let previous = transaction.previous, previous.producer == resuming else {
                throw .fenced(id)
            }
            // A retry after a lost response.
            if previous.isReinitialized { return transaction }
            // T8: the next transaction was opened with the next epoch, so this request is stale and must not end it.
            guard transaction.phase != .open else { throw .fenced(id) }
        }
        switch transaction.phase {
        case .open:
            // T5: fence the previous producer, and respond only after its transaction has ended.
            abort(transaction, of: id, recoverableBy: resuming)
            return nil
        case .ending:
            return nil
        case .empty, .ended:
            transaction.producer =
                transaction.producer.isExhausted ? spare : transaction.producer.bumped
            // T14: keep the outcome, because a commit whose response was lost may still be retried after this.
            let outcome = transaction.previous.flatMap {
                $0.producer == resuming ? $0.outcome : nil
            }
            transaction.previous = resuming.map {
                .init(producer: $0, outcome: outcome ?? .unused, isReinitialized: true)
            }
            transaction.timeout = timeout
            transaction.phase = .empty
            // An id without a stored owner is transferred to its producer.
            if let caller, accounts.owner(of: id) == .anonymous {
                accounts.setOwner(caller.asQuotaOwner, of: id)
            }
            return store(transaction, of: id)
        }
    }

    private mutating func add(
        _ participants: [Participant], to current: Transaction, of id: String
    ) throws(Failure) -> Transaction? {
        var transaction = current
        switch transaction.phase {
        case .ending: return nil
        case .open: if participants.allSatisfy(current.participants.contains) { return current }
        case .empty, .ended: begin(&transaction)
        }
        transaction.participants.formUnion(participants)
        guard transaction.participants.count <= Self.maxParticipants else {
            throw Failure(
                .invalidRequest,
                "a transaction may have at most \(Self.maxParticipants) partitions and groups; split it"
            )
        }
        // X4: the transaction's record, which each new participant rewrites, has the names of all its groups.
        for case .group(let name) in participants {
            let count = transaction.participants.count {
                if case .group = $0 { true } else { false }
            }
            try name.checkRepetitions(count, of: "groups in a transaction", else: .invalidRequest)
        }
        try participantAccounts.admit(
            transaction.participantBytes(id: id) - current.participantBytes(id: id), to: id,
            by: accounts.owner(of: id), else: .throttlingQuotaExceeded)
        return store(transaction, of: id)
    }

    private func begin(_ transaction: inout Transaction) {
        transaction.phase = .open
        transaction.number += 1
        transaction.startedAt = time.wallClock
    }

    private mutating func end(
        _ id: String, commits: Bool, by producer: ProducerEpoch, spareProducerID: Int64?
    ) throws(Failure) -> Transaction? {
        let outcome: Transaction.EpochOutcome = commits ? .committed : .aborted
        if let current = transactions[id], let previous = current.previous,
            previous.producer == producer
        {
            // T8: a retry after a lost response must not end the next transaction, which may be open.
            if previous.outcome == outcome { return current }
            // As in Kafka, a producer whose transaction the coordinator aborted continues in the markers' epoch.
            if !commits, previous.outcome == .abortedByCoordinator, !producer.isExhausted {
                return current
            }
            if previous.outcome == .committed || previous.outcome == .aborted {
                throw .conflictingOutcome(id, commits: !commits)
            }
        }
        var transaction = try transaction(id, of: producer)
        switch transaction.phase {
        case .ending: return nil
        case .open: break
        case .empty, .ended:
            guard !commits else { throw .notOpen(id, transaction) }
            // A write that would have started the transaction may be in flight; the epoch bump fences it.
            begin(&transaction)
        }
        if producer.isExhausted {
            guard let spareProducerID else {
                throw Failure(.coordinatorNotAvailable, "there is no new producer id; try again")
            }
            transaction.producer = ProducerEpoch(id: spareProducerID, epoch: 0)
        } else {
            transaction.producer = producer.bumped
        }
        transaction.previous = .init(producer: producer, outcome: outcome)
        transaction.phase = .ending(
            Decision(commits: commits, producer: producer.bumped, keepsEpoch: false))
        return store(transaction, of: id)
    }

    private mutating func endInSameEpoch(
        _ current: Transaction, of id: String, commits: Bool
    ) throws(Failure) -> Transaction {
        var transaction = current
        switch transaction.phase {
        case .empty:
            throw .notOpen(id, transaction)
        case .ending(let decision), .ended(let decision):
            guard decision.commits == commits else {
                throw .conflictingOutcome(id, commits: decision.commits)
            }
            return transaction
        case .open:
            transaction.phase = .ending(
                Decision(commits: commits, producer: transaction.producer, keepsEpoch: true))
            return store(transaction, of: id)
        }
    }

    /// Aborts an open transaction on the coordinator's initiative, and bumps the epoch to fence its producer (T12).
    ///
    /// - Parameter producer: the producer that may reinitialize without being fenced (KIP-360).
    @discardableResult
    private mutating func abort(
        _ open: Transaction, of id: String, recoverableBy producer: ProducerEpoch?
    ) -> Transaction {
        var transaction = open
        transaction.producer = open.producer.bumped
        transaction.previous = producer.map { .init(producer: $0, outcome: .abortedByCoordinator) }
        transaction.phase = .ending(
            Decision(commits: false, producer: transaction.producer, keepsEpoch: false))
        return store(transaction, of: id)
    }

    /// Returns the transactional id that has a producer id, or is writing its markers; scans all ids.
    package func transactionalID(ofProducer producerID: Int64) -> String? {
        transactions.first { _, transaction in
            // A producer that has exhausted its epochs has its next id before the markers are written.
            if case .ending(let decision) = transaction.phase, decision.producer.id == producerID {
                return true
            }
            return transaction.producer.id == producerID
        }?.key
    }

    private mutating func fence(
        _ producer: ProducerEpoch, of id: String, abortsOngoing: Bool
    ) throws(Failure) -> Transaction? {
        guard var transaction = transactions[id] else { throw .unknownProducer(producer, of: id) }
        // T7: a coordinator that has lost records may be behind the epoch, and would reach it again.
        let isUnfenced =
            transaction.producer.id == producer.id && transaction.producer.epoch <= producer.epoch
        // The errors omit the transactional id, which the operator may not be allowed to see (X8).
        switch transaction.phase {
        case .ending(let decision):
            guard isUnfenced, decision.commits else { return nil }
            throw Failure(
                .invalidTransactionState,
                "producer \(producer.id) is committing its transaction; wait for the markers")
        case .open:
            guard isUnfenced else { return transaction }
            guard abortsOngoing else {
                throw Failure(
                    .invalidTransactionState,
                    "the transaction is not hanging; find the transactional id of producer \(producer.id) with"
                        + " `millrace transaction list`, and abort all of it: millrace transaction abort ID"
                )
            }
            abort(transaction, of: id, recoverableBy: transaction.producer)
            return nil
        case .empty, .ended:
            guard isUnfenced else { return transaction }
            // T7: if the start of the transaction was lost here, its producer could otherwise commit the rest of it.
            transaction.producer = producer.bumped
            transaction.previous = nil
            transaction.phase = .empty
            return store(transaction, of: id)
        }
    }

    // MARK: State changes

    @discardableResult
    private mutating func store(_ changed: Transaction, of id: String) -> Transaction {
        var transaction = changed
        transaction.changedAt = time.wallClock
        let last = transactions.updateValue(transaction, forKey: id)
        charge(id)
        output.records.append(
            Transaction.record(transaction, of: id).owned(by: accounts.owner(of: id)))
        // Set an open transaction's deadline only once, so that wall clock jumps do not move it.
        if last?.phase != .open || transaction.phase != .open {
            enterPhase(with: transaction, of: id)
        }
        return transaction
    }

    /// The estimated memory of an id without participants, in all tables (X5).
    private static func footprint(ofID id: String) -> Int { 512 + id.footprint }

    private mutating func charge(_ id: String) {
        accounts.charge(transactions[id] == nil ? 0 : Self.footprint(ofID: id), for: id)
        participantAccounts.charge(transactions[id]?.participantBytes(id: id) ?? 0, for: id)
    }

    /// Sets the deadline or emits the markers that the transaction's phase requires.
    private mutating func enterPhase(with transaction: Transaction, of id: String) {
        func end(of duration: Duration, since start: Int64) -> MonotonicTime {
            time.now + (duration - min(duration, .milliseconds(max(0, time.wallClock - start))))
        }
        switch transaction.phase {
        case .open:
            deadlines.set(
                .timeout(id), to: end(of: transaction.timeout, since: transaction.startedAt))
        case .ending(let decision):
            deadlines.cancel(.timeout(id))
            output.markers.append(
                Markers(
                    transactionalID: id, number: transaction.number, decision: decision,
                    participants: transaction.participants.sorted()))
        case .empty, .ended:
            deadlines.set(
                .timeout(id), to: end(of: settings.expiration, since: transaction.changedAt))
        }
    }

    private mutating func timedOut(_ id: String) {
        guard let transaction = transactions[id] else { return }
        switch transaction.phase {
        case .open:
            abort(transaction, of: id, recoverableBy: transaction.producer)
        case .ending:
            break
        case .empty, .ended:
            expire(id)
        }
    }

    private mutating func expire(_ id: String) {
        transactions[id] = nil
        deadlines.cancel(.timeout(id))
        charge(id)
        output.records.append(Transaction.record(nil, of: id))
    }

    /// Expires a principal's oldest idle ids if its quota is nearly full, for clients that use each id once (X5).
    ///
    /// Eviction starts early because other coordinators share the quota and may have no idle ids.
    private mutating func evictIdleIDs(of owner: Principal) {
        guard accounts.utilization(for: owner) >= 0.8 else { return }
        lastEvictions = lastEvictions.filter { [time] in time.now - $1 < Self.evictionInterval }
        guard lastEvictions[owner] == nil else { return }
        lastEvictions[owner] = time.now
        let cutoff = time.wallClock - Self.minIdleTime.milliseconds
        let idle = transactions.compactMap { id, transaction in
            !transaction.isUnfinished && transaction.changedAt <= cutoff
                && accounts.owner(of: id) == owner
                ? (transaction.changedAt, id) : nil
        }
        for (_, id) in idle.sorted(by: <).prefix(Self.maxEvictions) { expire(id) }
    }

    private mutating func failParkedRequests(for id: String) {
        let failure = Failure(
            .concurrentTransactions,
            "the last transaction of '\(id)' is still ending, because one of its partitions is unavailable; try again"
        )
        for next in parked.removeValue(forKey: id) ?? [] {
            output.responses.append((next.call, .failure(failure)))
        }
    }
}
