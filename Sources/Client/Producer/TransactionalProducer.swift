import DataProtos
import Essentials
import RPC
import SwiftProtobuf
import Synchronization

/// Identifies one transaction, so that any process can commit or abort it.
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

/// Writes records to multiple partitions and commits group offsets atomically (KIP-98, KIP-890).
///
/// Consumers with `Isolation.readCommitted` receive only the records of committed transactions. A producer runs one
/// transaction at a time; for concurrency, use producers with different transactional ids.
///
/// The first transaction fences any previous producer with the same id and aborts its open transaction. The id should
/// therefore identify the task rather than the process, such as `billing-3`.
public final class TransactionalProducer: Sendable {
    private enum State {
        /// A new epoch must be requested, passing the previous token if there is one.
        case uninitialized(TransactionToken?)
        case ready(TransactionToken)
        /// A transaction is running or prepared, with its token once that is known.
        case busy(TransactionToken?)
    }

    public let transactionalID: String
    private let client: MillraceClient
    private let timeout: Duration
    private let configuration: ProducerConfiguration
    private let state = Mutex(State.uninitialized(nil))

    /// Creates a transactional producer, without contacting the coordinator yet.
    ///
    /// - Parameter timeout: The time after which an open transaction is aborted, because it blocks consumers.
    /// - Throws: `INVALID_ARGUMENT` if the id is empty, the timeout is below 1 ms, or the configuration is invalid or
    ///   lacks `Acks.all` and `isIdempotent`.
    public init(
        client: MillraceClient, transactionalID: String, timeout: Duration = .seconds(60),
        configuration: ProducerConfiguration = .init()
    ) throws(MillraceError) {
        try configuration.validate()
        guard configuration.usesIdempotence, !transactionalID.isEmpty, timeout >= .milliseconds(1)
        else {
            throw .invalidArgument("transactions need an id, a timeout, Acks.all and isIdempotent")
        }
        self.client = client
        self.transactionalID = transactionalID
        self.timeout = timeout
        self.configuration = configuration
    }

    /// Runs `body` in a transaction, which commits if `body` returns and aborts if it throws.
    ///
    /// After an error the transaction has had no effect, unless `isOutcomeUnknown` is set. The producer remains usable
    /// after any error except `PRODUCER_FENCED`.
    /// - Throws: The error of `body`, of the first failed record, or of `commit`. Also `INVALID_TRANSACTION_TIMEOUT`,
    ///   `TRANSACTIONAL_ID_AUTHORIZATION_FAILED`, or `INVALID_ARGUMENT` if another transaction is running or prepared.
    public func transaction<Result>(_ body: (Transaction) async throws -> Result) async throws
        -> Result
    {
        let (result, transaction) = try await run(body)
        if transaction.isEmpty {
            state.withLock { $0 = .ready(transaction.token) }
        } else {
            try await commit(transaction.token)
        }
        return result
    }

    /// Runs `body` as the first phase of a two-phase commit, leaving the transaction open with durable records.
    ///
    /// Store the token with your own state, and `commit` it within the timeout. After a crash, a new producer must
    /// commit it before starting a transaction, which would abort this one.
    /// - Returns: `nil` if `body` wrote nothing, so that there is nothing to commit.
    /// - Throws: The same errors as `transaction`, such as the error of `body` or `PRODUCER_FENCED`.
    public func prepare(_ body: (Transaction) async throws -> Void) async throws
        -> TransactionToken?
    {
        let transaction = try await run(body).1
        guard transaction.isEmpty else { return transaction.token }
        state.withLock { $0 = .ready(transaction.token) }
        return nil
    }

    /// Commits a prepared transaction.
    ///
    /// This is safe to retry until the next transaction has ended or another producer has taken over.
    /// - Throws: `INVALID_PRODUCER_EPOCH` if it timed out or an operator aborted it, or `INVALID_TXN_STATE` if it is
    ///   unknown or aborted. All other errors, such as `PRODUCER_FENCED` or `NETWORK_EXCEPTION`, have
    ///   `isOutcomeUnknown` set.
    public func commit(_ token: TransactionToken) async throws(MillraceError) {
        try await end(token, .commit)
    }

    /// Aborts a prepared transaction.
    ///
    /// - Throws: `INVALID_TXN_STATE` if it is unknown or committed, `INVALID_PRODUCER_EPOCH`, `PRODUCER_FENCED`,
    ///   `NETWORK_EXCEPTION`, `CLIENT_CLOSED` or `CANCELLED`.
    public func abort(_ token: TransactionToken) async throws(MillraceError) {
        try await end(token, .abort)
    }

    // MARK: Lifecycle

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
            await transaction?.closeImmediately()
            // Use a new task, because this one may be cancelled. If the abort fails, the next transaction aborts.
            let abortError = await Task { () -> MillraceError? in
                do throws(MillraceError) { try await abort(token) } catch { return error }
                return nil
            }.value
            // Prefer the coordinator's error, because a partition reports only an outdated epoch.
            if let abortError, abortError.code == .producerFenced, error is MillraceError {
                throw abortError
            }
            throw error
        }
    }

    private func begin() async throws(MillraceError) -> TransactionToken {
        let last = state.withLock { state in
            let last = state
            switch last {
            case .uninitialized: state = .busy(nil)
            case .ready(let token): state = .busy(token)
            case .busy: break
            }
            return last
        }
        switch last {
        case .ready(let token):
            return token
        case .busy:
            throw .invalidArgument(
                "this producer already has a running or prepared transaction; end it first")
        case .uninitialized(let previous):
            var request = WireInitializeTransactionsRequest()
            request.transactionalID = transactionalID
            request.timeoutMs = Int32(clamping: timeout.milliseconds)
            if let previous {
                (request.producerID, request.producerEpoch) = (
                    previous.producerID, Int32(previous.epoch)
                )
            }
            do throws(MillraceError) {
                let token = TransactionToken(
                    try await client.core.callTransactions("Initialize", request))
                state.withLock { $0 = .busy(token) }
                return token
            } catch {
                state.withLock { $0 = last }
                throw error
            }
        }
    }

    private func end(_ token: TransactionToken, _ outcome: WireTransactionOutcome)
        async throws(MillraceError)
    {
        func transition(_ next: State) {
            state.withLock { if case .busy(token) = $0 { $0 = next } }
        }
        let request = WireEndTransactionRequest.with {
            ($0.producer, $0.outcome) = (token.wire, outcome)
        }
        do throws(MillraceError) {
            transition(
                .ready(TransactionToken(try await client.core.callTransactions("End", request))))
        } catch {
            transition(.uninitialized(token))
            // Only these errors prove that the transaction did not commit.
            let isCertain = [ErrorCode.invalidProducerEpoch, .invalidTransactionState].contains {
                MillraceError.Code($0) == error.code
            }
            throw isCertain || outcome == .abort ? error : error.withUnknownOutcome
        }
    }
}

extension ClientCore {
    /// Sends a `millrace.v1.Transactions` request to any broker, with retries.
    func callTransactions<Response: Message & Sendable>(
        _ method: String, _ request: some Message & Sendable, timeout: Duration? = nil
    ) async throws(MillraceError) -> Response {
        try await callAnyBroker(
            MethodPath.transactions + method, request, timeout: timeout,
            attemptTimeout: .seconds(6))
    }
}
