internal import Essentials
internal import Protocol
internal import SwiftProtobuf
internal import Synchronization

/// Names one transaction: with it any process can commit or abort that one, and no other.
public struct TransactionToken: Sendable, Hashable, Codable {
    public let transactionalID: String
    public let producerID: Int64
    public let epoch: Int16

    init(_ wire: WireTransactionProducer) {
        (transactionalID, producerID, epoch) = (
            wire.transactionalID, wire.producerID, Int16(clamping: wire.producerEpoch)
        )
    }

    var wire: WireTransactionProducer {
        .with {
            ($0.transactionalID, $0.producerID, $0.producerEpoch) = (
                transactionalID, producerID, Int32(epoch)
            )
        }
    }
}

/// Writes records to any partitions, and commits offsets of groups, all together or not at all (KIP-98, KIP-890).
///
/// Consumers with `Isolation.readCommitted` get the records of a transaction when it has committed, and never those of one
/// that was aborted. One transaction runs at a time; for more, use producers with different ids.
///
/// The first transaction fences the producer that had the same id before, wherever it runs, and aborts what that one has
/// left open. So give the id to the task, and not to the process: `billing-3`.
public final class TransactionalProducer: Sendable {
    private enum Standing {
        /// The coordinator has to be asked for an epoch; by a producer that was this one before, if any.
        case unsure(TransactionToken?)
        case ready(TransactionToken)
        /// A transaction runs, or is prepared; its token, once it has one.
        case busy(TransactionToken?)
    }

    public let transactionalID: String
    private let client: MillraceClient
    private let timeout: Duration
    private let configuration: ProducerConfiguration
    private let standing = Mutex(Standing.unsure(nil))

    /// - Parameter timeout: a transaction that is open for longer is aborted, since readers wait for it.
    /// - Throws: `INVALID_ARGUMENT` when the configuration contradicts itself, or turns off what transactions need.
    public init(
        client: MillraceClient, transactionalID: String, timeout: Duration = .seconds(60),
        configuration: ProducerConfiguration = .init()
    ) throws(MillraceError) {
        try configuration.validate()
        guard configuration.numbersBatches, !transactionalID.isEmpty, timeout >= .milliseconds(1)
        else {
            throw .invalidArgument("transactions need an id, a timeout, Acks.all and isIdempotent")
        }
        self.client = client
        self.transactionalID = transactionalID
        self.timeout = timeout
        self.configuration = configuration
    }

    /// Runs `body` in a transaction, which is committed if it returns and aborted if it throws.
    ///
    /// - Throws: what `body` throws, or why a record or the commit failed. Nothing of the transaction counts then, unless
    ///   the error `isOutcomeUnknown`. After any error but `PRODUCER_FENCED` the next transaction may be tried.
    public func transaction<Result>(_ body: (Transaction) async throws -> Result) async throws
        -> Result
    {
        let (result, transaction) = try await run(body)
        if transaction.isEmpty {
            standing.withLock { $0 = .ready(transaction.token) }
        } else {
            try await commit(transaction.token)
        }
        return result
    }

    /// The first half of a commit in two phases: runs `body`, and leaves the transaction open with all its records durable.
    ///
    /// Store the token with your own state, and `commit` it within the timeout. After a crash a new producer does that
    /// before its first transaction, which would abort this one.
    /// - Returns: `nil` if `body` has written nothing, so that there is nothing to commit.
    public func prepare(_ body: (Transaction) async throws -> Void) async throws
        -> TransactionToken?
    {
        let transaction = try await run(body).1
        guard transaction.isEmpty else { return transaction.token }
        standing.withLock { $0 = .ready(transaction.token) }
        return nil
    }

    /// Commits a prepared transaction; once more does no harm, until the next one has ended or another producer has begun.
    public func commit(_ token: TransactionToken) async throws(MillraceError) {
        try await end(token, .commit)
    }

    /// Aborts a prepared transaction.
    public func abort(_ token: TransactionToken) async throws(MillraceError) {
        try await end(token, .abort)
    }

    // MARK: One transaction

    private func run<Result>(_ body: (Transaction) async throws -> Result) async throws -> (
        Result, Transaction
    ) {
        let token = try await begin()
        var transaction: Transaction?
        do {
            let open = try Transaction(token, client: client, configuration: configuration)
            transaction = open
            let result = try await body(open)
            try await open.finish()
            return (result, open)
        } catch {
            await transaction?.abandon()
            // In a task of its own, since this one may be cancelled. If it fails, the next transaction aborts this one.
            let refusal = await Task { () -> MillraceError? in
                do throws(MillraceError) { try await abort(token) } catch { return error }
                return nil
            }.value
            // A partition says only that the epoch is over.
            if let refusal, refusal.code == .producerFenced, error is MillraceError {
                throw refusal
            }
            throw error
        }
    }

    private func begin() async throws(MillraceError) -> TransactionToken {
        let last = standing.withLock { standing in
            let last = standing
            switch last {
            case .unsure: standing = .busy(nil)
            case .ready(let token): standing = .busy(token)
            case .busy: break
            }
            return last
        }
        switch last {
        case .ready(let token):
            return token
        case .busy:
            throw .invalidArgument(
                "a transaction of this producer is running, or is prepared; end it first")
        case .unsure(let earlier):
            var request = WireInitializeTransactionsRequest()
            request.transactionalID = transactionalID
            request.timeoutMs = Int32(clamping: timeout.milliseconds)
            if let earlier {
                (request.producerID, request.producerEpoch) = (
                    earlier.producerID, Int32(earlier.epoch)
                )
            }
            do throws(MillraceError) {
                let token = TransactionToken(
                    try await client.core.callTransactions("Initialize", request))
                standing.withLock { $0 = .busy(token) }
                return token
            } catch {
                standing.withLock { $0 = last }
                throw error
            }
        }
    }

    private func end(_ token: TransactionToken, _ outcome: WireTransactionOutcome)
        async throws(MillraceError)
    {
        func goOn(_ next: Standing) {
            standing.withLock { if case .busy(token) = $0 { $0 = next } }
        }
        let request = WireEndTransactionRequest.with {
            ($0.producer, $0.outcome) = (token.wire, outcome)
        }
        do throws(MillraceError) {
            goOn(.ready(TransactionToken(try await client.core.callTransactions("End", request))))
        } catch {
            goOn(.unsure(token))
            // The coordinator knows how the transaction has ended, until another producer has taken over.
            let isCertain = [ErrorCode.invalidProducerEpoch, .invalidTransactionState].contains {
                MillraceError.Code($0) == error.code
            }
            throw isCertain || outcome == .abort ? error : error.withUnknownOutcome
        }
    }
}

extension ClientCore {
    /// Calls a method of `millrace.v1.Transactions` at any broker, again while that may help.
    func callTransactions<Answer: Message & Sendable>(
        _ method: String, _ request: some Message & Sendable, timeout: Duration? = nil
    ) async throws(MillraceError) -> Answer {
        try await callAny(
            MethodPath.transactions + method, request, timeout: timeout,
            attemptTimeout: .seconds(6))
    }
}
