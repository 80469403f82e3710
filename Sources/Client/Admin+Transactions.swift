internal import Protocol
internal import SwiftProtobuf

/// A transactional id, and its newest transaction.
public struct TransactionDescription: Sendable, Hashable {
    public var transactionalID: String
    public var producerID: Int64
    public var epoch: Int32
    /// In Kafka's words: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort.
    public var state: String
    public var timeoutMilliseconds: Int32
    /// Milliseconds since 1970; `nil` unless it is open, or about to end.
    public var startedAt: Int64?
    public var partitions: [TopicPartition]
    /// The groups whose offsets the transaction commits.
    public var groups: [String]
    public var coordinator: Int32
}

/// Transactions from outside.
extension Admin {
    /// - Parameters:
    ///   - id: only this transactional id.
    ///   - openOnly: only those whose transaction is open, or about to end.
    ///   - timeout: how long to try.
    public func listTransactions(
        id: String = "", openOnly: Bool = false, timeout: Duration? = nil
    ) async throws(MillraceError) -> [TransactionDescription] {
        let request = WireListTransactionsRequest.with {
            ($0.transactionalID, $0.openOnly) = (id, openOnly)
        }
        let answer: WireListTransactionsResponse = try await core.callTransactions(
            "List", request, timeout: timeout)
        return answer.transactions.map { wire in
            TransactionDescription(
                transactionalID: wire.producer.transactionalID,
                producerID: wire.producer.producerID,
                epoch: wire.producer.producerEpoch, state: wire.state,
                timeoutMilliseconds: wire.timeoutMs,
                startedAt: wire.hasStartedAt ? wire.startedAt : nil,
                partitions: wire.partitions.flatMap(\.names),
                groups: wire.groups, coordinator: wire.coordinator)
        }
    }

    /// Aborts the open transaction of a transactional id; its producer hears of it at its next call.
    ///
    /// - Throws: `TRANSACTIONAL_ID_NOT_FOUND`, or `INVALID_TXN_STATE` if none is open.
    public func abortTransaction(_ id: String) async throws(MillraceError) {
        let _: WireAbortTransactionResponse = try await core.callTransactions(
            "Abort", WireAbortTransactionRequest.with { $0.transactionalID = id })
    }

    /// Where the transactions begin that are open in a partition, the oldest first.
    public func openTransactions(
        in partition: TopicPartition
    ) async throws(MillraceError) -> [(producerID: Int64, start: Int64)] {
        let answer: WireDescribeProducersResponse = try await core.callTransactions(
            "DescribeProducers",
            WireDescribeProducersRequest.with {
                ($0.topic, $0.partition, $0.openOnly) = (partition.topic, partition.partition, true)
            })
        return answer.producers.map { ($0.producerID, $0.transactionStart) }.sorted {
            $0.start < $1.start
        }
    }

    /// Aborts in one partition a transaction that its coordinator has forgotten.
    public func abortTransaction(in partition: TopicPartition, startingAt start: Int64)
        async throws(MillraceError)
    {
        let _: WireAbortTransactionResponse = try await core.callTransactions(
            "AbortInPartition",
            WireAbortInPartitionRequest.with {
                ($0.topic, $0.partition, $0.transactionStart) = (
                    partition.topic, partition.partition, start
                )
            })
    }
}
