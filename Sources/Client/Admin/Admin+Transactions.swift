import DataProtos
import SwiftProtobuf

/// A transactional id and its latest transaction.
public struct TransactionDescription: Sendable, Hashable {
    public var transactionalID: String
    public var producerID: Int64
    public var epoch: Int32
    /// Kafka's state name: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort.
    public var state: String
    public var timeoutMilliseconds: Int32
    /// Milliseconds since the Unix epoch; `nil` unless the transaction is ongoing or completing.
    public var startedAt: Int64?
    public var partitions: [TopicPartition]
    /// The groups whose offsets the transaction commits.
    public var groups: [String]
    public var coordinator: Int32
}

/// Transaction administration.
extension Admin {
    /// Lists transactions.
    ///
    /// - Parameters:
    ///   - id: If not empty, lists only this transactional id.
    ///   - openOnly: Lists only transactions that are ongoing or completing.
    ///   - timeout: How long to retry; `metadataTimeout` if `nil`.
    /// - Throws: `COORDINATOR_NOT_AVAILABLE`, or a common error (see `Admin`).
    public func listTransactions(
        id: String = "", openOnly: Bool = false, timeout: Duration? = nil
    ) async throws(MillraceError) -> [TransactionDescription] {
        let request = WireListTransactionsRequest.with {
            ($0.transactionalID, $0.openOnly) = (id, openOnly)
        }
        let response: WireListTransactionsResponse = try await core.callTransactions(
            "List", request, timeout: timeout)
        return response.transactions.map { wire in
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

    /// Aborts the open transaction of a transactional id, which fails its producer's next request.
    ///
    /// - Throws: `TRANSACTIONAL_ID_NOT_FOUND`, `INVALID_TXN_STATE` if none is open, or a common error (see `Admin`).
    public func abortTransaction(_ id: String) async throws(MillraceError) {
        let _: WireAbortTransactionResponse = try await core.callTransactions(
            "Abort", WireAbortTransactionRequest.with { $0.transactionalID = id })
    }

    /// Returns the first offsets of the open transactions in a partition, oldest first.
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, or a common error (see `Admin`).
    public func openTransactions(
        in partition: TopicPartition
    ) async throws(MillraceError) -> [(producerID: Int64, start: Int64)] {
        let response: WireDescribeProducersResponse = try await core.callTransactions(
            "DescribeProducers",
            WireDescribeProducersRequest.with {
                ($0.topic, $0.partition, $0.openOnly) = (partition.topic, partition.partition, true)
            })
        return response.producers.map { ($0.producerID, $0.transactionStart) }.sorted {
            $0.start < $1.start
        }
    }

    /// Aborts a hanging transaction, which its coordinator has lost, in one partition.
    ///
    /// - Throws: `INVALID_TXN_STATE` if no open transaction starts at `start`, `UNKNOWN_TOPIC_OR_PARTITION`, or a
    ///   common error (see `Admin`).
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
