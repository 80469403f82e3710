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
    private var deliveries: [Accumulator.Lane: Delivery] = [:]
    private var identity: ProducerIdentity
    private let transaction: TransactionToken?
    private var lingerTimer: Scheduled<Void>?
    private var watch: RepeatedTask?
    private var leaderWatch = LeaderWatch(
        cutOffBackoff: Backoff.jittered(initial: watchInterval, limit: watchInterval))
    /// How often the metadata is refreshed while a produce request is overdue.
    private static let watchInterval = Duration.milliseconds(200)

    init(
        core: ClientCore, queue: ProducerQueue, configuration: ProducerConfiguration,
        transaction: TransactionToken?
    ) {
        self.transaction = transaction
        identity = transaction.map { .known($0.producerID) } ?? .none()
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
        watch = core.eventLoop.scheduleRepeatedTask(
            initialDelay: .init(Self.watchInterval), delay: .init(Self.watchInterval)
        ) { _ in self.lookForNewLeaders() }
        core.observe(self)
        if configuration.numbersBatches, transaction == nil, !queue.isStopped {
            identity = .asking(identify())
        }
    }

    /// Fails all remaining batches after the queue has stopped; idempotent, and must be called on the event loop.
    func stop() {
        core.stopObserving(self)
        watch?.cancel()
        watch = nil
        switch identity {
        case .asking(let task), .askingAgain(let task): task.cancel()
        case .known, .none: break
        }
        identity = .none()
        for delivery in deliveries.values.sorted(by: { $0.partition < $1.partition }) {
            close(delivery)
        }
        drain()
    }

    /// Sends all ready batches; must be called on the event loop.
    func drain() {
        let now = core.now
        switch identity {
        case .asking: return
        case .none(let time?) where time <= now: identity = .askingAgain(identify())
        case .known, .none, .askingAgain: break
        }
        var (work, next) = queue.takeReady(now: now)
        work.reverse()
        // Pop each element, because writing the sequence avoids a copy only if the batch is uniquely referenced.
        while let (lane, topic, batches) = work.popLast() {
            let delivery = deliveries[lane] ?? Delivery(lane: lane, topic: topic)
            deliveries[lane] = delivery
            delivery.add(
                batches, compression: configuration.compression.codec,
                isNumbered: producerID != nil)
            advance(delivery)
        }
        lingerTimer?.cancel()
        lingerTimer = nil
        guard let next, !queue.isStopped else { return }
        lingerTimer = core.eventLoop.scheduleTask(deadline: next) { self.drain() }
    }

    // MARK: Producer id

    private var producerID: Int64? { if case .known(let id) = identity { id } else { nil } }

    private func identify() -> Task<Void, Never> {
        // Leave enough time to deliver the waiting records without idempotence.
        let timeout = min(Self.identificationTimeout, configuration.deliveryTimeout / 2)
        return Task { [core] in
            let result: Result<WireInitProducerIdResponse, MillraceError>
            do throws(MillraceError) {
                result = .success(
                    try await core.callAny(
                        MethodPath.initProducerID, WireInitProducerIdRequest(),
                        timeout: timeout, attemptTimeout: .seconds(1)))
            } catch {
                result = .failure(error)
            }
            core.eventLoop.execute { self.identified(result) }
        }
    }

    private func identified(_ result: Result<WireInitProducerIdResponse, MillraceError>) {
        switch identity {
        case .asking, .askingAgain: break
        // The sender has stopped in the meantime.
        case .known, .none: return
        }
        switch result {
        case .success(let answer):
            identity = .known(answer.producerID)
        case .failure(let error):
            // Do not retry if the cluster does not support producer ids.
            let isFinal = error.code == .unsupportedVersion
            identity = .none(askAgainAt: isFinal ? nil : core.now + Self.identificationPause)
        }
        drain()
    }

    /// Longer than a controller election takes.
    private static let identificationTimeout = Duration.seconds(15)
    private static let identificationPause = TimeAmount.seconds(5)

    // MARK: Sending

    /// Sends the partition's waiting batches to its leader, or starts discovering the leader.
    private func advance(_ delivery: Delivery) {
        guard !queue.isStopped else { return close(delivery) }
        guard case .sending = delivery.phase else { return settle(delivery) }
        expire(delivery)
        while delivery.window.hasNext {
            guard let leader = core.metadata.leader(of: delivery.partition, in: delivery.topic)
            else {
                // The responses to in-flight requests determine the next step.
                guard delivery.calls.isEmpty else { break }
                let error = Failure(
                    .leaderNotAvailable,
                    "partition \(delivery.topic)-\(delivery.partition) has no leader")
                return pause(delivery, after: error)
            }
            // All in-flight requests must use the same connection to preserve their order.
            guard delivery.calls.isEmpty || leader.address == delivery.leader?.address else {
                break
            }
            send(delivery, to: leader.address, leader.epoch)
        }
        settle(delivery)
    }

    private func send(_ delivery: Delivery, to address: BrokerAddress, _ epoch: LeaderEpoch) {
        guard let (request, batches) = delivery.window.next() else { return }
        delivery.number(batches, producerID: producerID ?? -1, transactionEpoch: transaction?.epoch)
        delivery.leader = (address, epoch)
        let now = core.now
        let createdAt = delivery.window.entries[batches.lowerBound].createdAt
        let left = createdAt + .init(configuration.deliveryTimeout) - now
        let timeout = min(
            core.configuration.requestTimeout, .nanoseconds(max(left.nanoseconds, 1_000_000)))
        do throws(Failure) {
            // Only the coordinator may bump a transactional epoch, so a transaction cannot recover from a gap.
            guard
                transaction == nil || delivery.window.entries[batches.lowerBound].number?.epoch == 0
            else {
                throw Failure(
                    .outOfOrderSequenceNumber, "earlier records of the transaction are missing")
            }
            let pieces = try ProduceRequestCoding.pieces(
                topic: delivery.topic, partition: delivery.partition, acks: wireAcks,
                timeout: timeout, transactionalID: transaction?.transactionalID ?? "",
                batches: batches.map { delivery.window.entries[$0].batch.bytes })
            // Wait slightly longer than the broker, whose timeout error is more informative.
            let token = core.connection(to: address).unary(
                ProduceRequestCoding.path, pieces, timeout: timeout + .milliseconds(500)
            ) { result in
                // Ignore the response to a cancelled request.
                guard delivery.calls.removeValue(forKey: request) != nil else { return }
                self.answered(delivery, request, result, by: address)
            }
            delivery.calls[request] = (token, now)
            meter.sentRequest()
        } catch {
            _ = delivery.window.answered(
                request, .failed(MillraceError(error), mayConcernOneBatch: false), now: now)
        }
    }

    private func answered(
        _ delivery: Delivery, _ request: Int, _ result: Result<ByteBuffer, Failure>,
        by address: BrokerAddress
    ) {
        let answer: SendWindow<Delivery.Batch>.Answer
        var trouble: Failure?
        do throws(Failure) {
            answer = .appended(try Self.baseOffset(in: try result.get()))
        } catch {
            if error.isConnectionFailure { core.doubt(address) }
            let isOver = transaction != nil && error.code == .invalidProducerEpoch
            answer = Self.answer(error, isNumbered: delivery.window.isNumbered && !isOver)
            trouble = error
        }
        if case .appended = answer {
            delivery.failures = nil
            delivery.unknownSince = nil
        }
        if delivery.window.answered(request, answer, now: core.now), delivery.trouble == nil {
            delivery.trouble = trouble
        }
        if let trouble,
            core.learnsLeader(from: trouble, of: delivery.partition, in: delivery.topic)
        {
            meter.retried()
            core.configuration.onRetry?(MillraceError(trouble))
            return turnToNewLeader(delivery)
        }
        if delivery.calls.isEmpty, let trouble = delivery.trouble {
            pause(delivery, after: trouble)
        } else {
            advance(delivery)
        }
    }

    /// Returns the base offset in a produce response, or -1 if there is none.
    static func baseOffset(in bytes: ByteBuffer) throws(Failure) -> Int64 {
        guard let answer = try? bytes.decoding(WireProduceResponse.self) else {
            throw Failure(.networkException, "cannot decode the leader's produce response")
        }
        guard let result = answer.results.first else { return -1 }
        guard result.error.isEmpty else {
            throw Failure(ErrorCode(name: result.error) ?? .unknownServerError, result.message)
        }
        // Reject an implausible offset, which would overflow when the record positions are added.
        guard result.hasBaseOffset, result.baseOffset < .max - Int64(Int32.max) else { return -1 }
        return result.baseOffset
    }

    /// Classifies the error of a produce request.
    private static func answer(
        _ error: Failure, isNumbered: Bool
    ) -> SendWindow<Delivery.Batch>.Answer {
        if isNumbered {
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
            return .refused(isOutcomeUnknown: error.leavesOutcomeUnknown)
        }
        return .failed(
            MillraceError(error, isOutcomeUnknown: error.leavesOutcomeUnknown),
            mayConcernOneBatch: error.code.map(mayConcernOneBatch) == true)
    }

    /// Returns whether a single batch can cause this error for the whole request.
    private static func mayConcernOneBatch(_ code: ErrorCode) -> Bool {
        switch code {
        case .messageTooLarge, .recordListTooLarge, .invalidRecord, .invalidTimestamp: true
        default: false
        }
    }

    /// Retries after a backoff, or as soon as the metadata has a newer leader.
    private func pause(_ delivery: Delivery, after error: Failure) {
        delivery.trouble = nil
        let count = (delivery.failures?.count ?? 0) + 1
        delivery.failures = (count, error)
        meter.retried()
        core.configuration.onRetry?(MillraceError(error))
        if let unknown = unknownTopicError(delivery) {
            delivery.window.fail(unknown)
            return settle(delivery)
        }
        let mustRefresh = FailureKind(error) == .wrongServer
        let pause = TimeAmount(core.backoff.pause(after: count))
        let phase = delivery.phaseNumber + 1
        delivery.begin(
            .waiting(
                core.eventLoop.scheduleTask(in: pause) {
                    // The loop still runs a timer that was cancelled by another timer with the same deadline.
                    guard delivery.phaseNumber == phase else { return }
                    guard mustRefresh else { return self.sendAgain(delivery) }
                    let phase = delivery.begin(.refreshing)
                    self.core.refresh { _ in
                        if delivery.phaseNumber == phase { self.sendAgain(delivery) }
                    }
                }))
        settle(delivery)
        // Refresh immediately after the first failure, because the new leader is usually already elected.
        if mustRefresh, count == 1 { core.seekSuccessors(of: delivery.leader?.address) }
    }

    private func sendAgain(_ delivery: Delivery) {
        delivery.begin(.sending)
        advance(delivery)
    }

    /// Returns an error if the topic has been unknown for `unknownTopicTimeout`.
    private func unknownTopicError(_ delivery: Delivery) -> MillraceError? {
        guard core.metadata.topicErrors[delivery.topic] == ErrorCode.unknownTopicOrPartition.name
        else {
            delivery.unknownSince = nil
            return nil
        }
        let since = delivery.unknownSince ?? core.now
        delivery.unknownSince = since
        guard since + .init(core.configuration.unknownTopicGrace) < core.now else { return nil }
        return ClientCore.unknownTopic(
            delivery.topic, ErrorCode.unknownTopicOrPartition.name)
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
        for delivery in Array(deliveries.values) where !delivery.window.isEmpty {
            guard
                let leader = core.metadata.leader(of: delivery.partition, in: delivery.topic),
                leader.epoch > delivery.leader?.epoch ?? .none
            else { continue }
            switch delivery.phase {
            case .sending, .waiting:
                turnToNewLeader(delivery)
            case .refreshing:
                break
            }
        }
    }

    /// Retries at the new leader without waiting for the old one.
    ///
    /// P17: a replaced leader commits nothing that its successor lacks. The batches may already be in the new leader's
    /// log.
    private func turnToNewLeader(_ delivery: Delivery) {
        delivery.giveUpCalls()
        delivery.trouble = nil
        // Reset the backoff, because the new leader may not have learned of its election yet.
        delivery.failures?.count = 0
        sendAgain(delivery)
    }

    /// Refreshes the metadata if a request is overdue, because a stalled leader cannot report its replacement.
    private func lookForNewLeaders() {
        let now = core.now
        let silent = deliveries.values.filter { $0.hasSilentCall(now: now) }
        for delivery in silent { settle(delivery) }
        guard leaderWatch.shouldAsk(because: silent.isEmpty ? nil : .cutOff, now: now) else {
            return
        }
        for delivery in silent { if let leader = delivery.leader { core.doubt(leader.address) } }
        core.refresh { _ in }
    }

    // MARK: Completion

    /// Fails the batches that have exceeded `deliveryTimeout`.
    private func expire(_ delivery: Delivery) {
        let timeout = configuration.deliveryTimeout
        let reason = delivery.failures.map { "; last error: \($0.last.message)" } ?? ""
        delivery.window.fail(
            createdUpTo: core.now - .init(timeout),
            MillraceError(.requestTimedOut, "not acknowledged within \(timeout)\(reason)"))
    }

    /// Fails all batches, because the producer has stopped.
    private func close(_ delivery: Delivery) {
        delivery.giveUpCalls()
        delivery.begin(.sending)
        delivery.window.fail(.closed)
        settle(delivery)
    }

    /// Reports the results of completed batches, and updates the partition's send capacity.
    private func settle(_ delivery: Delivery) {
        for (entry, result) in delivery.window.takeOver() {
            report(
                delivery, entry,
                result.mapError { error in
                    entry.isOutcomeUnknown ? error.withUnknownOutcome : error
                })
        }
        let now = core.now
        let (room, isSlow) = (delivery.window.room, delivery.isSlow(now: now))
        guard room != delivery.told.capacity || isSlow != delivery.told.isSlow else { return }
        delivery.told = (room, isSlow)
        if queue.setRoom(room, of: delivery.lane, isSlow: isSlow, now: now) {
            core.eventLoop.execute { self.drain() }
        }
    }

    private func report(
        _ delivery: Delivery, _ entry: SendWindow<Delivery.Batch>.Entry,
        _ result: Result<Int64, MillraceError>
    ) {
        meter.ended(entry, result, now: core.now)
        for (position, completion) in entry.batch.completions {
            completion(
                result.map {
                    RecordMetadata(
                        topic: delivery.topic, partition: delivery.partition,
                        offset: $0 < 0 ? $0 : $0 + Int64(position))
                })
        }
        configuration.onDelivery?(
            DeliveryReport(
                topic: delivery.topic, partition: delivery.partition,
                recordCount: entry.recordCount, bytes: entry.batch.accountedBytes, result: result))
        queue.release(entry.batch, of: delivery.lane)
    }
}
