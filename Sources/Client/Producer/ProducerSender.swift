import DataProtos
import Essentials
import NIOCore
import RPC

/// Sends the accumulator's batches to the partition leaders, and retries until they are acknowledged.
///
/// Its timers and requests retain it until the producer or the client calls `stop`.
final class ProducerSender: ClientObserver, @unchecked Sendable {
    // Sendable: all mutable state is confined to the client's event loop, except `queue`, which has a lock.

    private let core: ClientCore
    private let queue: ProducerQueue
    private let configuration: ProducerConfiguration
    private let wireAcks: WireAcks
    let meter = ProducerMeter()
    /// The state of every partition ever written to, which is retained for its sequence numbers.
    private var partitions: [RecordAccumulator.QueueID: PartitionSendState] = [:]
    private var producerIDState: ProducerIDState
    private let transaction: TransactionToken?
    private var lingerTimer: Scheduled<Void>?
    private var leaderCheckTimer: RepeatedTask?
    private var staleLeaderDetector = StaleLeaderDetector(
        unreachableBackoff: Backoff.jittered(
            initial: leaderCheckInterval, limit: leaderCheckInterval))
    /// How often the metadata is refreshed while a produce request is overdue.
    private static let leaderCheckInterval = Duration.milliseconds(200)

    init(
        core: ClientCore, queue: ProducerQueue, configuration: ProducerConfiguration,
        transaction: TransactionToken?
    ) {
        self.transaction = transaction
        producerIDState = transaction.map { .known($0.producerID) } ?? .none()
        self.core = core
        self.queue = queue
        self.configuration = configuration
        wireAcks =
            switch configuration.acks {
            case .all: .all
            case .leader: .leader
            case .none: .none
            }
    }

    /// Starts the sender; must be called once, on the event loop.
    func start() {
        // The producer may have been released in the meantime.
        guard !queue.isStopped else { return }
        leaderCheckTimer = core.eventLoop.scheduleRepeatedTask(
            initialDelay: .init(Self.leaderCheckInterval), delay: .init(Self.leaderCheckInterval)
        ) { _ in self.checkForStaleLeaders() }
        core.observe(self)
        if configuration.usesIdempotence, transaction == nil, !queue.isStopped {
            producerIDState = .requesting(requestProducerID())
        }
    }

    /// Fails all remaining batches after the queue has stopped; idempotent, and must be called on the event loop.
    func stop() {
        core.stopObserving(self)
        leaderCheckTimer?.cancel()
        leaderCheckTimer = nil
        switch producerIDState {
        case .requesting(let task), .retrying(let task): task.cancel()
        case .known, .none: break
        }
        producerIDState = .none()
        for state in partitions.values.sorted(by: { $0.partition < $1.partition }) {
            close(state)
        }
        drain()
    }

    /// Sends all ready batches; must be called on the event loop.
    func drain() {
        let now = core.now
        switch producerIDState {
        case .requesting: return
        case .none(let time?) where time <= now: producerIDState = .retrying(requestProducerID())
        case .known, .none, .retrying: break
        }
        var (work, next) = queue.takeReady(now: now)
        work.reverse()
        // Pop each element, because writing the sequence avoids a copy only if the batch is uniquely referenced.
        while let (queueID, topic, batches) = work.popLast() {
            let state = partitions[queueID] ?? PartitionSendState(queueID: queueID, topic: topic)
            partitions[queueID] = state
            state.add(
                batches, compression: configuration.compression.codec,
                isIdempotent: producerID != nil)
            advance(state)
        }
        lingerTimer?.cancel()
        lingerTimer = nil
        guard let next, !queue.isStopped else { return }
        lingerTimer = core.eventLoop.scheduleTask(deadline: next) { self.drain() }
    }

    // MARK: Producer id

    private var producerID: Int64? { if case .known(let id) = producerIDState { id } else { nil } }

    private func requestProducerID() -> Task<Void, Never> {
        // Leave enough time to deliver the waiting records without idempotence.
        let timeout = min(Self.producerIDTimeout, configuration.deliveryTimeout / 2)
        return Task { [core] in
            let result: Result<WireInitProducerIdResponse, MillraceError>
            do throws(MillraceError) {
                result = .success(
                    try await core.callAnyBroker(
                        MethodPath.initProducerID, WireInitProducerIdRequest(),
                        timeout: timeout, attemptTimeout: .seconds(1)))
            } catch {
                result = .failure(error)
            }
            core.eventLoop.execute { self.producerIDReceived(result) }
        }
    }

    private func producerIDReceived(_ result: Result<WireInitProducerIdResponse, MillraceError>) {
        switch producerIDState {
        case .requesting, .retrying: break
        // The sender has stopped in the meantime.
        case .known, .none: return
        }
        switch result {
        case .success(let response):
            producerIDState = .known(response.producerID)
        case .failure(let error):
            // Do not retry if the cluster does not support producer ids.
            let isFinal = error.code == .unsupportedVersion
            producerIDState = .none(retryAt: isFinal ? nil : core.now + Self.producerIDRetryDelay)
        }
        drain()
    }

    /// Longer than a controller election takes.
    private static let producerIDTimeout = Duration.seconds(15)
    private static let producerIDRetryDelay = TimeAmount.seconds(5)

    // MARK: Sending

    /// Sends the partition's waiting batches to its leader, or starts discovering the leader.
    private func advance(_ state: PartitionSendState) {
        guard !queue.isStopped else { return close(state) }
        guard case .sending = state.phase else { return completeBatches(state) }
        expire(state)
        while state.window.hasNext {
            guard let leader = core.metadata.leader(of: state.partition, in: state.topic)
            else {
                // The responses to in-flight requests determine the next step.
                guard state.inFlight.isEmpty else { break }
                let error = Failure(
                    .leaderNotAvailable,
                    "partition \(state.topic)-\(state.partition) has no leader")
                return backOff(state, after: error)
            }
            // All in-flight requests must use the same connection to preserve their order.
            guard state.inFlight.isEmpty || leader.address == state.leader?.address else {
                break
            }
            send(state, to: leader.address, leader.epoch)
        }
        completeBatches(state)
    }

    private func send(_ state: PartitionSendState, to address: BrokerAddress, _ epoch: LeaderEpoch)
    {
        guard let (request, batches) = state.window.next() else { return }
        state.writeSequences(
            batches, producerID: producerID ?? -1, transactionEpoch: transaction?.epoch)
        state.leader = (address, epoch)
        let now = core.now
        let createdAt = state.window.entries[batches.lowerBound].createdAt
        let remaining = createdAt + .init(configuration.deliveryTimeout) - now
        let timeout = min(
            core.configuration.requestTimeout, .nanoseconds(max(remaining.nanoseconds, 1_000_000)))
        do throws(Failure) {
            // Only the coordinator may bump a transactional epoch, so a transaction cannot recover from a gap.
            guard
                transaction == nil || state.window.entries[batches.lowerBound].sequence?.epoch == 0
            else {
                throw Failure(
                    .outOfOrderSequenceNumber, "earlier records of the transaction are missing")
            }
            let buffers = try ProduceRequestCoding.buffers(
                topic: state.topic, partition: state.partition, acks: wireAcks,
                timeout: timeout, transactionalID: transaction?.transactionalID ?? "",
                batches: batches.map { state.window.entries[$0].batch.bytes })
            // Wait slightly longer than the broker, whose timeout error is more informative.
            let token = core.connection(to: address).unary(
                ProduceRequestCoding.path, buffers, timeout: timeout + .milliseconds(500)
            ) { result in
                // Ignore the response to a cancelled request.
                guard state.inFlight.removeValue(forKey: request) != nil else { return }
                self.handleResponse(state, request, result, by: address)
            }
            state.inFlight[request] = (token, now)
            meter.recordRequest()
        } catch {
            _ = state.window.handleResponse(
                request, .failed(MillraceError(error), mayBeBatchSpecific: false), now: now)
        }
    }

    private func handleResponse(
        _ state: PartitionSendState, _ request: Int, _ result: Result<ByteBuffer, Failure>,
        by address: BrokerAddress
    ) {
        let response: InFlightBatches<PartitionSendState.Batch>.Response
        var failure: Failure?
        do throws(Failure) {
            response = .appended(try Self.baseOffset(in: try result.get()))
        } catch {
            if error.isConnectionFailure { core.markSuspect(address) }
            let isTransactionAborted = transaction != nil && error.code == .invalidProducerEpoch
            response = Self.response(
                error, isIdempotent: state.window.isIdempotent && !isTransactionAborted)
            failure = error
        }
        if case .appended = response {
            state.failures = nil
            state.unknownSince = nil
        }
        if state.window.handleResponse(request, response, now: core.now), state.pendingError == nil
        {
            state.pendingError = failure
        }
        if let failure,
            core.updateLeader(from: failure, of: state.partition, in: state.topic)
        {
            meter.recordRetry()
            core.configuration.onRetry?(MillraceError(failure))
            return switchToNewLeader(state)
        }
        if state.inFlight.isEmpty, let failure = state.pendingError {
            backOff(state, after: failure)
        } else {
            advance(state)
        }
    }

    /// Returns the base offset in a produce response, or -1 if there is none.
    static func baseOffset(in bytes: ByteBuffer) throws(Failure) -> Int64 {
        guard let response = try? bytes.decoding(WireProduceResponse.self) else {
            throw Failure(.networkException, "cannot decode the leader's produce response")
        }
        guard let result = response.results.first else { return -1 }
        guard result.error.isEmpty else {
            throw Failure(ErrorCode(name: result.error) ?? .unknownServerError, result.message)
        }
        // Reject an implausible offset, which would overflow when the record positions are added.
        guard result.hasBaseOffset, result.baseOffset < .max - Int64(Int32.max) else { return -1 }
        return result.baseOffset
    }

    /// Classifies the error of a produce request.
    private static func response(
        _ error: Failure, isIdempotent: Bool
    ) -> InFlightBatches<PartitionSendState.Batch>.Response {
        if isIdempotent {
            switch error.code {
            case .outOfOrderSequenceNumber, .unknownProducerID, .invalidProducerEpoch:
                return .outOfSequence
            case .duplicateSequenceNumber:
                // A 0.9.0 broker reports this for a batch that was appended too long ago to know its offset.
                return .appended(-1)
            default:
                break
            }
        }
        guard FailureKind(error) == .permanent else {
            return .retriable(isOutcomeUnknown: error.leavesOutcomeUnknown)
        }
        return .failed(
            MillraceError(error, isOutcomeUnknown: error.leavesOutcomeUnknown),
            mayBeBatchSpecific: error.code.map(mayBeBatchSpecific) == true)
    }

    /// Returns whether a single batch can cause this error for the whole request.
    private static func mayBeBatchSpecific(_ code: ErrorCode) -> Bool {
        switch code {
        case .messageTooLarge, .recordListTooLarge, .invalidRecord, .invalidTimestamp: true
        default: false
        }
    }

    /// Retries after a backoff, or as soon as the metadata has a newer leader.
    private func backOff(_ state: PartitionSendState, after error: Failure) {
        state.pendingError = nil
        let count = (state.failures?.count ?? 0) + 1
        state.failures = (count, error)
        meter.recordRetry()
        core.configuration.onRetry?(MillraceError(error))
        if let unknown = unknownTopicError(state) {
            state.window.fail(unknown)
            return completeBatches(state)
        }
        let mustRefresh = FailureKind(error) == .wrongServer
        let delay = TimeAmount(core.backoff.delay(after: count))
        let phase = state.generation + 1
        state.begin(
            .waiting(
                core.eventLoop.scheduleTask(in: delay) {
                    // The loop still runs a timer that was cancelled by another timer with the same deadline.
                    guard state.generation == phase else { return }
                    guard mustRefresh else { return self.retry(state) }
                    let phase = state.begin(.refreshing)
                    self.core.refresh { _ in
                        if state.generation == phase { self.retry(state) }
                    }
                }))
        completeBatches(state)
        // Refresh immediately after the first failure, because the new leader is usually already elected.
        if mustRefresh, count == 1 { core.discoverNewLeaders(of: state.leader?.address) }
    }

    private func retry(_ state: PartitionSendState) {
        state.begin(.sending)
        advance(state)
    }

    /// Returns an error if the topic has been unknown for `unknownTopicTimeout`.
    private func unknownTopicError(_ state: PartitionSendState) -> MillraceError? {
        guard core.metadata.topicErrors[state.topic] == ErrorCode.unknownTopicOrPartition.name
        else {
            state.unknownSince = nil
            return nil
        }
        let since = state.unknownSince ?? core.now
        state.unknownSince = since
        guard since + .init(core.configuration.unknownTopicTimeout) < core.now else { return nil }
        return ClientCore.unknownTopic(
            state.topic, ErrorCode.unknownTopicOrPartition.name)
    }

    // MARK: ClientObserver

    func clientClosed() {
        _ = queue.stop()
        stop()
    }

    func metadataChanged() {
        for (topic, known) in core.metadata.topics {
            queue.setPartitionCount(known.partitions.count, of: topic)
        }
        for state in Array(partitions.values) where !state.window.isEmpty {
            guard
                let leader = core.metadata.leader(of: state.partition, in: state.topic),
                leader.epoch > state.leader?.epoch ?? .none
            else { continue }
            switch state.phase {
            case .sending, .waiting:
                switchToNewLeader(state)
            case .refreshing:
                break
            }
        }
    }

    /// Retries at the new leader without waiting for the old one.
    ///
    /// P17: a replaced leader commits nothing that its successor lacks. The batches may already be in the new leader's
    /// log.
    private func switchToNewLeader(_ state: PartitionSendState) {
        state.cancelRequests()
        state.pendingError = nil
        // Reset the backoff, because the new leader may not have learned of its election yet.
        state.failures?.count = 0
        retry(state)
    }

    /// Refreshes the metadata if a request is overdue, because a stalled leader cannot report its replacement.
    private func checkForStaleLeaders() {
        let now = core.now
        let overdue = partitions.values.filter { $0.hasOverdueRequest(now: now) }
        for state in overdue { completeBatches(state) }
        guard
            staleLeaderDetector.shouldRefresh(
                because: overdue.isEmpty ? nil : .unreachable, now: now)
        else {
            return
        }
        for state in overdue { if let leader = state.leader { core.markSuspect(leader.address) } }
        core.refresh { _ in }
    }

    // MARK: Completion

    /// Fails the batches that have exceeded `deliveryTimeout`.
    private func expire(_ state: PartitionSendState) {
        let timeout = configuration.deliveryTimeout
        let reason = state.failures.map { "; last error: \($0.last.message)" } ?? ""
        state.window.fail(
            createdUpTo: core.now - .init(timeout),
            MillraceError(.requestTimedOut, "not acknowledged within \(timeout)\(reason)"))
    }

    /// Fails all batches, because the producer has stopped.
    private func close(_ state: PartitionSendState) {
        state.cancelRequests()
        state.begin(.sending)
        state.window.fail(.closed)
        completeBatches(state)
    }

    /// Reports the results of completed batches, and updates the partition's send capacity.
    private func completeBatches(_ state: PartitionSendState) {
        for (entry, result) in state.window.takeCompleted() {
            report(
                state, entry,
                result.mapError { error in
                    entry.isOutcomeUnknown ? error.withUnknownOutcome : error
                })
        }
        let now = core.now
        let (capacity, isSlow) = (state.window.capacity, state.isSlow(now: now))
        guard capacity != state.lastCapacity.capacity || isSlow != state.lastCapacity.isSlow else {
            return
        }
        state.lastCapacity = (capacity, isSlow)
        if queue.setCapacity(capacity, of: state.queueID, isSlow: isSlow, now: now) {
            core.eventLoop.execute { self.drain() }
        }
    }

    private func report(
        _ state: PartitionSendState, _ entry: InFlightBatches<PartitionSendState.Batch>.Entry,
        _ result: Result<Int64, MillraceError>
    ) {
        meter.recordResult(entry, result, now: core.now)
        for (position, completion) in entry.batch.completions {
            completion(
                result.map {
                    RecordMetadata(
                        topic: state.topic, partition: state.partition,
                        offset: $0 < 0 ? $0 : $0 + Int64(position))
                })
        }
        configuration.onDelivery?(
            DeliveryReport(
                topic: state.topic, partition: state.partition,
                recordCount: entry.recordCount, bytes: entry.batch.accountedBytes, result: result))
        queue.release(entry.batch, of: state.queueID)
    }
}
