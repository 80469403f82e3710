package import Coordination
package import Essentials

/// The transactional ids of one partition of `__transaction_state` (KIP-98, KIP-360, KIP-890).
///
/// A broker that begins to coordinate makes a new value, gives it all committed records by `replay`, and then `loaded`.
/// The value runs ahead of the log: what it tells is true only when its records so far are committed.
///
/// A request for the next transaction that comes while the last one is ending waits here until that is done, which takes
/// milliseconds, where Kafka has its client come again.
package struct TransactionCoordinator: Sendable {
    private enum Due: Hashable, Sendable {
        /// An open transaction's time is up; or an id without one is forgotten.
        case timeout(String)
        case patience(String)
    }

    private struct Waiting: Sendable {
        var request: TransactionRequest
        var call: CallNumber
        var caller: Principal?
    }

    package private(set) var transactions: [String: Transaction] = [:]
    private let settings: TransactionSettings
    private var accounts: StateAccounts
    /// Participants are charged apart from the ids, so that idle ids never block a transaction.
    private var participantAccounts: StateAccounts
    private var waiting: [String: [Waiting]] = [:]
    /// When each principal's ids were last searched for idle ones, if that was within `evictionInterval`.
    private var lastEvictions: [Principal: MonotonicTime] = [:]
    private var deadlines = Deadlines<Due>()
    private var output = TransactionOutput()
    private var time = Moment(now: .zero, wallClock: 0)

    /// The most partitions and groups of one transaction, which are written down together.
    static let maxParticipants = 50_000
    /// How long requests wait for a transaction that is ending.
    static let patience = Duration.seconds(5)
    /// How long an id must have been unused to expire early: far longer than a client retries a commit.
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

    /// Frees what is charged to the quotas, before the value is thrown away.
    package mutating func close() {
        accounts.close()
        participantAccounts.close()
    }

    // MARK: Loading

    /// Takes a committed record into account, before `loaded`.
    ///
    /// - Throws: if the record can't be read.
    package mutating func replay(_ record: StoredRecord) throws(Failure) {
        guard let (id, transaction) = try Transaction.read(record) else { return }
        transactions[id] = transaction
        accounts.setOwner(record.owner, of: id)
        participantAccounts.setOwner(record.owner, of: id)
        charge(id)
    }

    /// All records are here: what the last coordinator has decided is carried out (T7).
    package mutating func loaded(at time: Moment) -> TransactionOutput {
        step(at: time) { coordinator in
            for (id, transaction) in coordinator.transactions.sorted(by: { $0.key < $1.key }) {
                coordinator.proceed(with: transaction, of: id)
            }
        }
    }

    // MARK: Steps

    /// - Parameter caller: who is charged for what the request adds; without one, the owner of the id.
    package mutating func perform(
        _ request: TransactionRequest, for id: String, by caller: Principal? = nil,
        _ call: CallNumber, at time: Moment
    ) -> TransactionOutput {
        step(at: time) { $0.serve(Waiting(request: request, call: call, caller: caller), for: id) }
    }

    /// All participants have the marker of the transaction with this number.
    package mutating func markersWritten(
        of id: String, number: Int64, at time: Moment
    ) -> TransactionOutput {
        step(at: time) { coordinator in
            guard var transaction = coordinator.transactions[id], transaction.number == number,
                case .ending(let decision) = transaction.phase
            else { return }
            transaction.phase = .ended(decision)
            transaction.participants = []
            coordinator.store(transaction, of: id)
            coordinator.deadlines.cancel(.patience(id))
            for next in coordinator.waiting.removeValue(forKey: id) ?? [] {
                coordinator.serve(next, for: id)
            }
        }
    }

    /// When `tick` is due; `nil` while nothing runs out.
    package var nextDeadline: MonotonicTime? { deadlines.next }

    package mutating func tick(at time: Moment) -> TransactionOutput {
        step(at: time) { coordinator in
            while let due = coordinator.deadlines.removeFirst(until: time.now) {
                switch due {
                case .timeout(let id): coordinator.timedOut(id)
                case .patience(let id): coordinator.dismissWaiting(for: id)
                }
            }
        }
    }

    private mutating func step(at time: Moment, _ body: (inout Self) -> Void) -> TransactionOutput {
        self.time = time
        body(&self)
        deadlines.settle()
        defer { output = TransactionOutput() }
        return output
    }

    // MARK: Requests

    private mutating func serve(_ next: Waiting, for id: String) {
        do throws(Failure) {
            try checkTransactionalID(id)
            if let done = try decide(next.request, for: id, by: next.caller) {
                let answer = TransactionAnswer(producer: done.producer, number: done.number)
                return output.answers.append((next.call, .success(answer)))
            }
            if waiting[id] == nil { deadlines.set(.patience(id), to: time.now + Self.patience) }
            waiting[id, default: []].append(next)
        } catch {
            output.answers.append((next.call, .failure(error)))
        }
    }

    /// - Returns: the state after the request; `nil` if that has to wait for a transaction that is ending.
    private mutating func decide(
        _ request: TransactionRequest, for id: String, by caller: Principal?
    ) throws(Failure) -> Transaction? {
        switch request {
        case .initialize(let timeout, let resuming, let spareID):
            return try initialize(
                id, by: caller, timeout: timeout, resuming: resuming, spareID: spareID)
        case .add(let participants, let producer):
            return try add(participants, to: try transaction(id, of: producer), of: id)
        case .verify(let participant, let producer):
            let transaction = try transaction(id, of: producer)
            guard transaction.phase == .open, transaction.participants.contains(participant) else {
                throw Failure(
                    .invalidTransactionState,
                    "'\(id)' has no open transaction that this was added to; add it first")
            }
            return transaction
        case .end(let commits, let producer, let spareID):
            return try end(id, commits: commits, by: producer, spareID: spareID)
        case .endInSameEpoch(let commits, let producer):
            return try endInSameEpoch(try transaction(id, of: producer), of: id, commits: commits)
        case .abort:
            guard let transaction = transactions[id] else {
                throw Failure(.transactionalIDNotFound, "there is no transactional id '\(id)'")
            }
            guard transaction.phase == .open else { throw Self.notOpen(id, transaction) }
            return abort(transaction, of: id, recoverableBy: transaction.producer)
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
        spareID: Int64
    ) throws(Failure) -> Transaction? {
        guard timeout >= .milliseconds(1), timeout <= settings.maxTimeout else {
            throw Failure(
                .invalidTransactionTimeout,
                "a transaction may take 1 to \(settings.maxTimeout.milliseconds) ms"
                    + " (transaction.max.timeout.ms), not \(timeout.milliseconds)")
        }
        let spare = ProducerEpoch(id: spareID, epoch: 0)
        guard var transaction = transactions[id] else {
            evictIdleIDs(of: caller?.asOwner ?? .anonymous)
            try accounts.admit(Self.footprint(ofID: id), to: id, by: caller, else: .policyViolation)
            var first = Transaction(producer: spare, timeout: timeout)
            first.previous = resuming.map { .init(producer: $0, end: .unused, isRenewed: true) }
            return store(first, of: id)
        }
        if let resuming, resuming != transaction.producer {
            guard let previous = transaction.previous, previous.producer == resuming else {
                throw .fenced(id)
            }
            // The answer was lost.
            if previous.isRenewed { return transaction }
            // T8: whoever has opened the next transaction knows the next epoch, so this request is a late one.
            guard transaction.phase != .open else { throw .fenced(id) }
        }
        switch transaction.phase {
        case .open:
            abort(transaction, of: id, recoverableBy: resuming)
            return nil
        case .ending:
            return nil
        case .empty, .ended:
            transaction.producer =
                transaction.producer.isExhausted ? spare : transaction.producer.raised
            // T14: a commit whose answer was lost may be sent again also after this.
            let end = transaction.previous.flatMap { $0.producer == resuming ? $0.end : nil }
            transaction.previous = resuming.map {
                .init(producer: $0, end: end ?? .unused, isRenewed: true)
            }
            transaction.timeout = timeout
            transaction.phase = .empty
            // An id whose owner was not stored passes to its producer.
            if let caller, accounts.owner(of: id) == .anonymous {
                accounts.setOwner(caller.asOwner, of: id)
            }
            return store(transaction, of: id)
        }
    }

    private mutating func add(
        _ participants: [Participant], to known: Transaction, of id: String
    ) throws(Failure) -> Transaction? {
        var transaction = known
        switch transaction.phase {
        case .ending: return nil
        case .open: if participants.allSatisfy(known.participants.contains) { return known }
        case .empty, .ended: begin(&transaction)
        }
        transaction.participants.formUnion(participants)
        guard transaction.participants.count <= Self.maxParticipants else {
            throw Failure(
                .invalidRequest,
                "a transaction has at most \(Self.maxParticipants) partitions and groups; make several"
            )
        }
        try participantAccounts.admit(
            transaction.participantBytes - known.participantBytes, to: id,
            by: accounts.owner(of: id), else: .throttlingQuotaExceeded)
        return store(transaction, of: id)
    }

    private func begin(_ transaction: inout Transaction) {
        transaction.phase = .open
        transaction.number += 1
        transaction.startedAt = time.wallClock
    }

    private mutating func end(
        _ id: String, commits: Bool, by producer: ProducerEpoch, spareID: Int64?
    ) throws(Failure) -> Transaction? {
        let end: Transaction.EpochEnd = commits ? .committed : .aborted
        if let known = transactions[id], let previous = known.previous,
            previous.producer == producer
        {
            // T8: the answer was lost, and the next transaction, which may be open, is not meant.
            if previous.end == end { return known }
            // A producer that aborts what was aborted for it goes on in the epoch of the markers, as in Kafka.
            if !commits, previous.end == .abortedForIt, !producer.isExhausted { return known }
            if previous.end == .committed || previous.end == .aborted {
                throw Self.endedOtherwise(id, commits: !commits)
            }
        }
        var transaction = try transaction(id, of: producer)
        switch transaction.phase {
        case .ending: return nil
        case .open: break
        case .empty, .ended:
            guard !commits else { throw Self.notOpen(id, transaction) }
            // A write that would have begun the transaction may be on its way: the next epoch keeps it out.
            begin(&transaction)
        }
        if producer.isExhausted {
            guard let spareID else {
                throw Failure(.coordinatorNotAvailable, "there is no new producer id; try again")
            }
            transaction.producer = ProducerEpoch(id: spareID, epoch: 0)
        } else {
            transaction.producer = producer.raised
        }
        transaction.previous = .init(producer: producer, end: end)
        transaction.phase = .ending(
            Decision(commits: commits, producer: producer.raised, keepsEpoch: false))
        return store(transaction, of: id)
    }

    private mutating func endInSameEpoch(
        _ known: Transaction, of id: String, commits: Bool
    ) throws(Failure) -> Transaction {
        var transaction = known
        switch transaction.phase {
        case .empty:
            throw Self.notOpen(id, transaction)
        case .ending(let decision), .ended(let decision):
            guard decision.commits == commits else {
                throw Self.endedOtherwise(id, commits: decision.commits)
            }
            return transaction
        case .open:
            transaction.phase = .ending(
                Decision(commits: commits, producer: transaction.producer, keepsEpoch: true))
            return store(transaction, of: id)
        }
    }

    /// Aborts an open transaction that its producer has not ended, and ends its epoch (T12).
    ///
    /// - Parameter producer: who may start over as the same producer.
    @discardableResult
    private mutating func abort(
        _ open: Transaction, of id: String, recoverableBy producer: ProducerEpoch?
    ) -> Transaction {
        var transaction = open
        transaction.producer = open.producer.raised
        transaction.previous = producer.map { .init(producer: $0, end: .abortedForIt) }
        transaction.phase = .ending(
            Decision(commits: false, producer: transaction.producer, keepsEpoch: false))
        return store(transaction, of: id)
    }

    private static func notOpen(_ id: String, _ transaction: Transaction) -> Failure {
        Failure(
            .invalidTransactionState,
            "'\(id)' has no open transaction: its state is \(transaction.stateName), and one begins with its"
                + " first write")
    }

    private static func endedOtherwise(_ id: String, commits: Bool) -> Failure {
        Failure(
            .invalidTransactionState,
            "this transaction of '\(id)' is \(commits ? "committed" : "aborted") already")
    }

    // MARK: What follows

    @discardableResult
    private mutating func store(_ changed: Transaction, of id: String) -> Transaction {
        var transaction = changed
        transaction.changedAt = time.wallClock
        let last = transactions.updateValue(transaction, forKey: id)
        charge(id)
        output.records.append(
            Transaction.record(transaction, of: id).owned(by: accounts.owner(of: id)))
        // The time of an open transaction is counted once, so that a clock that steps does not change it.
        if last?.phase != .open || transaction.phase != .open { proceed(with: transaction, of: id) }
        return transaction
    }

    /// About the memory for an id without participants, in all tables that name it (X5).
    private static func footprint(ofID id: String) -> Int { 512 + id.footprint }

    private mutating func charge(_ id: String) {
        accounts.charge(transactions[id] == nil ? 0 : Self.footprint(ofID: id), for: id)
        participantAccounts.charge(transactions[id]?.participantBytes ?? 0, for: id)
    }

    /// Begins what a transaction's phase asks for.
    private mutating func proceed(with transaction: Transaction, of id: String) {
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
    /// It begins before the quota is full, because other coordinators share the quota and may have no idle ids.
    private mutating func evictIdleIDs(of owner: Principal) {
        guard accounts.fill(for: owner) >= 0.8 else { return }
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

    private mutating func dismissWaiting(for id: String) {
        let failure = Failure(
            .concurrentTransactions,
            "the last transaction of '\(id)' is still ending, as a partition of it takes no writes; try again"
        )
        for next in waiting.removeValue(forKey: id) ?? [] {
            output.answers.append((next.call, .failure(failure)))
        }
    }
}
