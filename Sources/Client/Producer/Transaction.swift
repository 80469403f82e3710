import DataProtos
import SwiftProtobuf
import Synchronization

/// One transaction of a `TransactionalProducer`, valid only inside its closure.
///
/// If any record fails, the transaction is aborted, whether or not that record was awaited.
public final class Transaction: Sendable {
    private final class Outcome: Sendable {
        let state = Mutex<(isEmpty: Bool, firstError: MillraceError?)>((true, nil))

        func record(_ error: MillraceError?) {
            state.withLock { $0 = (false, $0.firstError ?? error) }
        }
    }

    let token: TransactionToken
    private let core: ClientCore
    /// A dedicated producer, because each transaction has its own epoch and restarts its sequences.
    private let producer: Producer
    private let outcome = Outcome()

    init(_ token: TransactionToken, client: MillraceClient, configuration: ProducerConfiguration)
        throws(MillraceError)
    {
        var producerConfiguration = configuration
        producerConfiguration.onDelivery = { [outcome] report in
            if case .failure(let error) = report.result {
                outcome.record(error)
            } else {
                outcome.record(nil)
            }
            configuration.onDelivery?(report)
        }
        self.token = token
        core = client.core
        producer = try Producer(
            client: client, configuration: producerConfiguration, transaction: token)
    }

    /// Adds a record, waiting only for buffer space; the commit waits for all records.
    ///
    /// - Throws: An error of `Producer.submit`, such as `MESSAGE_TOO_LARGE` or `UNKNOWN_TOPIC_OR_PARTITION`;
    ///   `CLIENT_CLOSED` if the transaction has ended.
    @discardableResult
    public func submit(_ record: ProducerRecord) async throws(MillraceError) -> PendingRecord {
        try await producer.submit(record)
    }

    /// Adds a record and waits for its acknowledgement.
    ///
    /// - Throws: An error of `Producer.send`, or `INVALID_PRODUCER_EPOCH` or `PRODUCER_FENCED` if the transaction was
    ///   aborted or the producer was fenced.
    @discardableResult
    public func send(_ record: ProducerRecord) async throws(MillraceError) -> RecordMetadata {
        try await producer.send(record)
    }

    /// Commits the offsets of the consumer's group as part of the transaction.
    ///
    /// The consumer's `autoCommitInterval` must be `nil`. Let an error propagate out of the consumer's loop, so that
    /// the next loop receives the same records. If the error has `isOutcomeUnknown` set, create a new consumer.
    /// - Throws: `STALE_MEMBER_EPOCH` or `UNKNOWN_MEMBER_ID` if the consumer has lost partitions, `INVALID_ARGUMENT` if
    ///   it has no group or auto-commits, `INVALID_PRODUCER_EPOCH`, `PRODUCER_FENCED`, `NETWORK_EXCEPTION`,
    ///   `CLIENT_CLOSED` or `CANCELLED`.
    public func commit(_ offsets: [GroupOffset], of consumer: Consumer) async throws(MillraceError)
    {
        guard let membership = consumer.membership else { throw Consumer.notInGroup }
        do throws(MillraceError) {
            let commit: WireCommitOffsetsRequest = try await consumer.core.wait { done in
                done(membership.transactionalCommit(of: offsets))
            }
            let _: WireTransactionOffsetsResponse = try await core.callTransactions(
                "CommitOffsets",
                WireTransactionOffsetsRequest.with {
                    ($0.producer, $0.commit) = (token.wire, commit)
                })
            outcome.record(nil)
        } catch {
            outcome.record(error)
            throw error
        }
    }

    /// Whether nothing was written, so that the coordinator does not know the transaction.
    var isEmpty: Bool { outcome.state.withLock { $0.isEmpty } }

    /// Flushes all records.
    ///
    /// - Throws: The first error of any record.
    func finish() async throws(MillraceError) {
        await producer.close()
        guard let error = outcome.state.withLock({ $0.firstError }) else { return }
        // Clear `isOutcomeUnknown`, because the transaction is aborted either way.
        throw MillraceError(
            code: error.code, message: error.message, isRetriable: error.isRetriable)
    }

    func closeImmediately() async { await producer.closeImmediately() }
}

extension GroupMembership {
    /// Builds the member's commit request for these offsets; must be called on the client's event loop.
    fileprivate func transactionalCommit(of offsets: [GroupOffset]) -> Result<
        WireCommitOffsetsRequest, MillraceError
    > {
        guard configuration.autoCommitInterval == nil else {
            return .failure(
                .invalidArgument(
                    "set the consumer's autoCommitInterval to nil to commit in transactions"))
        }
        let names = offsets.map(\.topicPartition)
        let lost = takeLostUncommitted().intersection(names).union(
            offsets.filter(isOutdated).map(\.topicPartition))
        guard lost.isEmpty, !memberID.isEmpty else {
            return .failure(Self.partitionsLostError(for: lost.isEmpty ? names : lost.sorted()))
        }
        return .success(
            .with {
                ($0.group, $0.memberID, $0.memberEpoch) = (group, memberID, epoch)
                $0.offsets = offsets.map(WireOffsetCommit.init)
            })
    }
}
