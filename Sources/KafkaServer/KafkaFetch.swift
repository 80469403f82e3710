import BrokerServices
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NIOCore
import NodeCore
import Network
import Replicas

/// Serves one `Fetch` request from this broker's replicas, waiting until enough data is available.
///
/// Each round reads only the partitions that the `KafkaFetchSession` has marked as dirty. The fetch completes when it has
/// `minBytes`, a partition fails, or the wait time expires.
///
/// `@unchecked Sendable`: confined to its connection's event loop.
final class KafkaFetch: @unchecked Sendable {
    private enum Phase {
        case reading
        case waiting
        /// The response is sent after the current round.
        case finalRound
        case ended
    }

    /// The assumed minimum size of a read, since the first batch is returned whole whatever the limit.
    private static let likelyBatchBytes = 1 << 20
    /// How often a waiting fetch checks whether its replicas may be stale.
    private static let stalenessCheckInterval = TimeAmount.milliseconds(500)
    /// X4: the maximum number of partitions read in one event loop iteration.
    private static let partitionsPerIteration = 1_024

    private let call: KafkaCall<Kafka.Fetch>
    /// Has no grants, because `failRevokedPartitions` reports revocations per partition.
    private let caller: Caller
    private let partitions: PartitionService
    private let session: KafkaFetchSession
    private let scope: KafkaFetchSession.Scope
    private let isolation: ReadIsolation
    private let rack: String
    private let minBytes: Int
    private let maxBytes: Int
    private let deadline: NIODeadline
    private var nextStalenessCheck: NIODeadline
    private var phase = Phase.reading
    private var idleSince = NIODeadline.distantPast

    /// The partitions of this round, the index of the next one, and the number of reads in flight.
    private var round: [KafkaFetchPartition] = []
    private var nextIndex = 0
    private var inFlightCount = 0
    /// The bytes read so far, and the most that the reads in flight may add.
    private var readBytes = 0
    private var inFlightBytes = 0
    /// The bytes that were read and then released while the fetch waits for more.
    private var releasedBytes = 0
    private var releasedPartitions: [KafkaFetchPartition] = []
    /// The partitions with a result, in read order.
    private var completedPartitions: [KafkaFetchPartition] = []
    /// The partitions skipped for lack of memory or of space in the response.
    private var skippedPartitions: [KafkaFetchPartition] = []
    /// An error or a preferred replica must be reported without waiting.
    private var mustRespondNow = false
    /// `continueRound` is running or scheduled; guards against reentry, since cached reads complete synchronously.
    private var isContinuingRound = false

    /// Starts a `KafkaFetch` for each request.
    struct Handler: Sendable {
        let partitions: PartitionService

        func fetch(_ request: Kafka.Fetch.Request, for call: KafkaCall<Kafka.Fetch>) {
            do throws(Failure) {
                let scope = try call.exchange.fetchSession.begin(request, version: call.version)
                KafkaFetch(request, scope, call, partitions).start()
            } catch {
                call.respond(.init(error: error.kafkaCode, sessionID: request.sessionID))
            }
        }
    }

    private init(
        _ request: Kafka.Fetch.Request, _ scope: KafkaFetchSession.Scope,
        _ call: KafkaCall<Kafka.Fetch>, _ partitions: PartitionService
    ) {
        self.call = call
        caller = call.caller.withoutGrants
        self.partitions = partitions
        self.scope = scope
        session = call.exchange.fetchSession
        isolation = ReadIsolation(kafka: request.isolationLevel)
        rack = request.rackID
        maxBytes = partitions.maxResponseBytes(requested: max(1, Int(request.maxBytes)))
        minBytes = min(Int(request.minBytes), maxBytes)
        let now = call.eventLoop.now
        deadline =
            now
            + TimeAmount(
                min(Duration.milliseconds(max(0, request.maxWaitMilliseconds)), .maxRequestWait))
        nextStalenessCheck = now + Self.stalenessCheckInterval
    }

    private func start() {
        call.exchange.onCancel = { self.cancel() }
        call.exchange.onRevocationCheck = { self.failRevokedPartitions() }
        failRevokedPartitions()
        if partitions.brokerStatus().isFenced {
            session.invalidateAll()
        } else {
            session.invalidateFollowers()
        }
        if let singlePartition = session.singlePartition {
            // A single partition needs no watch, because its read does the waiting too.
            singlePartition.watch?.cancel()
            singlePartition.watch = nil
            _ = session.takeDirtyPartitions()
            round = [singlePartition]
            phase = .finalRound
            readAndWait(singlePartition)
        } else {
            readRound()
        }
    }

    private func cancel() {
        phase = .ended
        session.onWake = nil
        for part in round { part.cancelRead?(nil) }
    }

    /// Fails the partitions that the caller may no longer read, if the ACLs have changed (X7).
    ///
    /// The request's grants cannot do this: a session watches partitions that were authorized by earlier requests.
    private func failRevokedPartitions() {
        let version = partitions.accessVersion
        guard session.accessVersion != version else { return }
        session.accessVersion = version
        var denials: [String: Failure?] = [:]
        var revoked: [(part: KafkaFetchPartition, denial: Failure)] = []
        for part in session.allPartitions {
            guard let topic = try? name(of: part).topic else { continue }
            let found = denials[topic] ?? denial(ofTopic: topic)
            denials[topic] = .some(found)
            if let found { revoked.append((part, found)) }
        }
        for (part, denial) in revoked { setResult(.failure(denial), for: part) }
        session.invalidate(revoked.map(\.part))
        // Last, because the end of a read may send the response.
        for (part, denial) in revoked { part.cancelRead?(denial) }
    }

    private func denial(ofTopic topic: String) -> Failure? {
        do throws(Failure) {
            try partitions.authorize(FetchRecordsRequest.self, on: topic, of: caller)
            return nil
        } catch {
            return error
        }
    }

    // MARK: Reading

    private func readRound() {
        if case .ended = phase { return }
        round = session.takeDirtyPartitions()
        nextIndex = 0
        continueRound()
    }

    /// Reads the round's partitions in order, as many at a time as fit into the response.
    private func continueRound() {
        guard !isContinuingRound else { return }
        isContinuingRound = true
        let iterationEnd = nextIndex + Self.partitionsPerIteration
        while nextIndex < round.count {
            guard nextIndex < iterationEnd else {
                return call.eventLoop.executeYielding {
                    self.isContinuingRound = false
                    if self.phase != .ended { self.continueRound() }
                }
            }
            let part = round[nextIndex]
            let left = maxBytes - readBytes
            if left > 0 {
                let limit = min(part.maxBytes, left)
                let expected = max(limit, Self.likelyBatchBytes)
                guard inFlightCount == 0 || inFlightBytes + expected <= left else { break }
                read(part, limit: limit, expected: expected)
            } else {
                skippedPartitions.append(part)
                if case .all = scope, part.lastSentOffsets == nil { lookUpEndOffset(part) }
            }
            nextIndex += 1
        }
        isContinuingRound = false
        if nextIndex == round.count, inFlightCount == 0 { endRound() }
    }

    private func request(for part: KafkaFetchPartition) throws(Failure) -> FetchRecordsRequest {
        FetchRecordsRequest(
            partition: try name(of: part), offset: part.position.offset,
            currentLeaderEpoch: part.position.currentLeaderEpoch,
            lastFetchedEpoch: part.position.lastFetchedEpoch, isolation: isolation, rack: rack,
            // A client with a rack chose this replica (KIP-392); without one, it has reached a former leader.
            fromReplica: !rack.isEmpty)
    }

    private func name(of part: KafkaFetchPartition) throws(Failure) -> PartitionName {
        guard part.key.topic.isEmpty else {
            return PartitionName(topic: part.key.topic, partition: part.key.partition)
        }
        guard let topic = partitions.metadata.current.topics[part.key.topicID] else {
            throw Failure(.unknownTopicID, "there is no topic \(part.key.topicID)")
        }
        return PartitionName(topic: topic.name, partition: part.key.partition)
    }

    private func read(_ part: KafkaFetchPartition, limit: Int, expected: Int) {
        // X1: only a fetch that holds no memory may wait for some, or fetches would deadlock.
        let waitsForMemory = readBytes == 0 && inFlightCount == 0
        inFlightBytes += expected
        perform(part) { () throws(Failure) -> FetchRecordsRequest in
            var request = try request(for: part)
            request.maxBytes = limit
            request.waitsForMemory = waitsForMemory
            return request
        } then: { [self] result in
            inFlightBytes -= expected
            setResult(result, for: part)
            if case .success(let outcome) = result, outcome.batches.readableBytes == 0,
                outcome.preferredReplica == nil
            {
                let end = outcome.lastStableOffset ?? outcome.highWatermark
                if waitsForMemory || part.position.offset >= end {
                    watch(part, after: outcome)
                } else {
                    // More records exist, but there was no memory for them.
                    skippedPartitions.append(part)
                }
            }
            continueRound()
        }
    }

    private func readAndWait(_ part: KafkaFetchPartition) {
        perform(part) { () throws(Failure) -> FetchRecordsRequest in
            var request = try request(for: part)
            request.maxBytes = min(part.maxBytes, maxBytes)
            if minBytes > 0 {
                request.minBytes = minBytes
                request.maxWait = .nanoseconds(
                    max(0, (deadline - call.eventLoop.now).nanoseconds))
            }
            return request
        } then: { [self] result in
            if case .success(let outcome) = result {
                call.exchange.idleTime = outcome.idleTime ?? .zero
            }
            setResult(result, for: part)
            respond()
        }
    }

    /// Looks up the end offset of a partition whose records do not fit into the response.
    private func lookUpEndOffset(_ part: KafkaFetchPartition) {
        perform(part) { () throws(Failure) -> OffsetRequest in
            OffsetRequest(
                partition: try name(of: part), query: .latest,
                currentLeaderEpoch: part.position.currentLeaderEpoch, isolation: isolation)
        } then: { [self] result in
            let isFound = (try? result.get()) != nil
            // Only the leader can report the end offset, so a follower's error is dropped.
            if isFound || rack.isEmpty {
                setResult(
                    result.map { outcome in
                        FetchOutcome(
                            batches: ByteBuffer(), highWatermark: outcome.offset ?? -1,
                            logStartOffset: -1, leaderEpoch: outcome.leaderEpoch)
                    }, for: part)
            }
            continueRound()
        }
    }

    private func perform<Request: PartitionRequest>(
        _ part: KafkaFetchPartition, _ request: () throws(Failure) -> Request,
        then: @escaping (Result<Request.Response, Failure>) -> Void
    ) {
        inFlightCount += 1
        let service = ServiceCall<Request.Response>(from: caller, on: call.eventLoop) {
            [self] result in
            inFlightCount -= 1
            part.cancelRead = nil
            then(result)
        }
        part.cancelRead = { error in
            if let error { service.abort(error) } else { service.cancel() }
        }
        do throws(Failure) {
            partitions.perform(try request(), service)
        } catch {
            service.fail(error)
        }
    }

    private func setResult(_ result: Result<FetchOutcome, Failure>, for part: KafkaFetchPartition) {
        releasedBytes -= part.releasedBytes
        part.releasedBytes = 0
        if part.result == nil { completedPartitions.append(part) }
        // A fetch response has only error codes, and a message per partition would dominate its memory use.
        part.result = result.mapError { Failure(status: $0.status, code: $0.code, "") }
        readBytes += part.readBytes
        switch result {
        case .success(let outcome): if outcome.preferredReplica != nil { mustRespondNow = true }
        case .failure: mustRespondNow = true
        }
    }

    /// Marks the partition as dirty once it has changed from `outcome`.
    private func watch(_ part: KafkaFetchPartition, after outcome: FetchOutcome) {
        guard let name = try? name(of: part),
            let replica = partitions.replicas.replica(
                topic: name.topic, partition: name.partition)
        else { return skippedPartitions.append(part) }
        let state = partitions.metadata.current.topic(named: name.topic)?.partitions[
            checked: name.partition]
        session.watch(
            part, at: replica, isLeader: state?.leader == partitions.local, after: outcome)
    }

    private func endRound() {
        switch phase {
        case .reading:
            if readBytes == 0, !mustRespondNow, !skippedPartitions.isEmpty {
                // These were skipped for lack of memory. Now that no read is in flight, one of them may wait for it.
                for part in skippedPartitions { session.markDirty(part) }
                skippedPartitions = []
                return call.eventLoop.executeYielding { self.readRound() }
            }
            let isEnough =
                mustRespondNow || !skippedPartitions.isEmpty
                || readBytes + releasedBytes >= minBytes
                || call.eventLoop.now >= deadline || session.isEmpty
            if isEnough { startFinalRound() } else { wait() }
        case .finalRound: respond()
        case .waiting, .ended: break
        }
    }

    // MARK: Waiting

    private func wait() {
        // X1: a waiting fetch holds no memory. It drops the records, and reads them again for the response.
        for part in completedPartitions where part.readBytes > 0 {
            guard case .success(let outcome)? = part.result else { continue }
            part.releasedBytes = part.readBytes
            releasedBytes += part.releasedBytes
            part.result = nil
            releasedPartitions.append(part)
            watch(part, after: outcome)
        }
        completedPartitions.removeAll { $0.result == nil }
        readBytes = 0
        if session.hasDirtyPartitions { return readRound() }
        phase = .waiting
        idleSince = call.eventLoop.now
        session.onWake = { self.wake() }
        session.wake(at: min(deadline, nextStalenessCheck))
    }

    private func wake() {
        guard phase == .waiting else { return }
        phase = .reading
        call.exchange.idleTime += .nanoseconds((call.eventLoop.now - idleSince).nanoseconds)
        session.onWake = nil
        // Resume in a later task, since more partitions may become dirty in this one.
        call.eventLoop.execute { self.resume() }
    }

    private func resume() {
        guard phase == .reading else { return }
        let now = call.eventLoop.now
        if now >= nextStalenessCheck || now >= deadline {
            nextStalenessCheck = now + Self.stalenessCheckInterval
            if partitions.brokerStatus().isFenced {
                session.invalidateAll()
            } else {
                session.invalidateFollowers()
            }
        }
        if session.hasDirtyPartitions {
            readRound()
        } else if now >= deadline {
            startFinalRound()
        } else {
            wait()
        }
    }

    /// Rereads the records that were dropped while waiting, and responds.
    private func startFinalRound() {
        guard releasedBytes > 0 else { return respond() }
        phase = .finalRound
        for part in releasedPartitions where part.releasedBytes > 0 {
            part.watch?.cancel()
            part.watch = nil
            session.markDirty(part)
        }
        readRound()
    }

    // MARK: The response

    private func respond() {
        phase = .ended
        failRevokedPartitions()
        typealias Response = Kafka.Fetch.Response
        var hints = KafkaLeaderHints(partitions.metadata.current, for: caller)
        var reservations: [MemoryBudget.Reservation] = []
        var sentBytes = 0
        var topics: [Response.Topic] = []
        let isComplete: Bool
        let parts: [KafkaFetchPartition]
        switch scope {
        case .all(let all): (isComplete, parts) = (true, all)
        case .changes: (isComplete, parts) = (false, completedPartitions)
        }
        for part in parts {
            var entry = Response.Topic.Partition(part, isolation: isolation)
            // Clients of earlier versions do not know the error, and would not look for the new leader.
            if call.version < 6, entry.error == .kafkaStorageError {
                entry.error = .notLeaderOrFollower
            }
            // Earlier versions have no field for the leader's address, and kafka-python fails on an unknown leader.
            if call.version >= 16, case .failure(let failure)? = part.result,
                let name = try? name(of: part)
            {
                let leader = hints.leader(of: name, after: failure.kafkaCode)
                entry.currentLeader = .init(leaderID: leader.id, leaderEpoch: leader.epoch)
            }
            var isIncluded = isComplete || entry.error != nil || entry.preferredReadReplica >= 0
            if case .success(let outcome)? = part.result {
                // The first batch is always sent, whatever its size; the others only if they fit.
                if sentBytes > 0, sentBytes + part.readBytes > maxBytes {
                    entry.records = ByteBuffer()
                } else if part.readBytes > 0 {
                    sentBytes += part.readBytes
                    if let reservation = outcome.reservation { reservations.append(reservation) }
                    isIncluded = true
                }
                let ends = KafkaFetchPartition.Offsets(outcome)
                if ends != part.lastSentOffsets { isIncluded = true }
                part.lastSentOffsets = ends
            } else if part.result != nil {
                part.lastSentOffsets = nil
            }
            guard isIncluded else { continue }
            if topics.last?.topicID != part.key.topicID || topics.last?.name != part.key.topic {
                topics.append(Response.Topic(name: part.key.topic, topicID: part.key.topicID))
            }
            topics[topics.count - 1].partitions.append(entry)
        }
        for part in completedPartitions {
            if part.readBytes > 0 { session.moveToEndOfReadOrder(part) }
            part.result = nil
            if part.watch == nil { session.markDirty(part) }
        }
        for part in skippedPartitions { session.markDirty(part) }
        let response = Response(
            throttleMilliseconds: call.exchange.throttleMilliseconds(afterFetching: sentBytes),
            sessionID: session.id, topics: topics,
            nodeEndpoints: hints.brokers.map { broker in
                Response.Endpoint(
                    nodeID: broker.id.rawValue, host: broker.host,
                    port: Int32(clamping: broker.port), rack: broker.rack)
            })
        session.endRequest()
        // Last, since the connection's next request may start synchronously.
        call.respond(response, holding: reservations)
    }
}
