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
/// Each round reads only the partitions that the `KafkaFetchSession` has marked as due. The fetch completes when it has
/// `minBytes`, a partition fails, or the wait time expires.
///
/// `@unchecked Sendable`: confined to its connection's event loop.
final class KafkaFetch: @unchecked Sendable {
    private enum Phase {
        case reading
        case waiting
        /// The response is sent after the current round.
        case readingLast
        case ended
    }

    /// The assumed minimum size of a read, since the first batch is returned whole whatever the limit.
    private static let likelyBatchBytes = 1 << 20
    /// How often a waiting fetch checks whether its replicas may be stale.
    private static let checkInterval = TimeAmount.milliseconds(500)
    /// X4: the maximum number of partitions read in one event loop iteration.
    private static let partitionsPerIteration = 1_024

    private let call: KafkaCall<Kafka.Fetch>
    /// Has no grants, because `failRevokedParts` reports revocations per partition.
    private let caller: Caller
    private let partitions: PartitionService
    private let session: KafkaFetchSession
    private let scope: KafkaFetchSession.Scope
    private let isolation: ReadIsolation
    private let rack: String
    private let minBytes: Int
    private let maxBytes: Int
    private let deadline: NIODeadline
    private var nextCheck: NIODeadline
    private var phase = Phase.reading
    private var idleSince = NIODeadline.distantPast

    /// The partitions of this round, the index of the next one, and the number of reads in flight.
    private var round: [KafkaFetchPartition] = []
    private var next = 0
    private var inFlightCount = 0
    /// The bytes read so far, and the most that the reads in flight may add.
    private var readBytes = 0
    private var expectedBytes = 0
    /// The bytes that were read and then released while the fetch waits for more.
    private var seenBytes = 0
    private var seen: [KafkaFetchPartition] = []
    /// The partitions with a result, in read order.
    private var completed: [KafkaFetchPartition] = []
    /// The partitions skipped for lack of memory or of space in the response.
    private var skipped: [KafkaFetchPartition] = []
    /// An error or a preferred replica must be reported without waiting.
    private var isUrgent = false
    /// `continueRound` is running or scheduled; guards against reentry, since cached reads complete synchronously.
    private var isStarting = false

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
        maxBytes = partitions.fetchBytes(wanted: max(1, Int(request.maxBytes)))
        minBytes = min(Int(request.minBytes), maxBytes)
        let now = call.eventLoop.now
        deadline =
            now
            + TimeAmount(
                min(Duration.milliseconds(max(0, request.maxWaitMilliseconds)), .maxRequestWait))
        nextCheck = now + Self.checkInterval
    }

    private func start() {
        call.exchange.onCancel = { self.cancel() }
        call.exchange.onRevocationCheck = { self.failRevokedParts() }
        failRevokedParts()
        if partitions.brokerStatus().isFenced {
            session.invalidateAll()
        } else {
            session.invalidateFollowers()
        }
        if let only = session.only {
            // A single partition needs no watch, because its read does the waiting too.
            only.watch?.cancel()
            only.watch = nil
            _ = session.takeDue()
            round = [only]
            phase = .readingLast
            readAndWait(only)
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
    private func failRevokedParts() {
        let version = partitions.accessVersion
        guard session.accessVersion != version else { return }
        session.accessVersion = version
        var denials: [String: Failure?] = [:]
        var revoked: [(part: KafkaFetchPartition, denial: Failure)] = []
        for part in session.all {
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
        round = session.takeDue()
        next = 0
        continueRound()
    }

    /// Reads the round's partitions in order, as many at a time as fit into the response.
    private func continueRound() {
        guard !isStarting else { return }
        isStarting = true
        let iterationEnd = next + Self.partitionsPerIteration
        while next < round.count {
            guard next < iterationEnd else {
                return call.eventLoop.executeYielding {
                    self.isStarting = false
                    if self.phase != .ended { self.continueRound() }
                }
            }
            let part = round[next]
            let left = maxBytes - readBytes
            if left > 0 {
                let limit = min(part.maxBytes, left)
                let expected = max(limit, Self.likelyBatchBytes)
                guard inFlightCount == 0 || expectedBytes + expected <= left else { break }
                read(part, limit: limit, expected: expected)
            } else {
                skipped.append(part)
                if case .all = scope, part.reported == nil { findEnd(part) }
            }
            next += 1
        }
        isStarting = false
        if next == round.count, inFlightCount == 0 { endRound() }
    }

    private func request(for part: KafkaFetchPartition) throws(Failure) -> FetchRecordsRequest {
        FetchRecordsRequest(
            partition: try name(of: part), offset: part.position.offset,
            currentLeaderEpoch: part.position.currentLeaderEpoch,
            lastFetchedEpoch: part.position.lastFetchedEpoch, isolation: isolation, rack: rack,
            // A client with a rack chose this replica (KIP-392); it did not just come to a former leader.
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
        expectedBytes += expected
        perform(part) { () throws(Failure) -> FetchRecordsRequest in
            var request = try request(for: part)
            request.maxBytes = limit
            request.waitsForMemory = waitsForMemory
            return request
        } then: { [self] result in
            expectedBytes -= expected
            setResult(result, for: part)
            if case .success(let outcome) = result, outcome.batches.readableBytes == 0,
                outcome.preferredReplica == nil
            {
                let end = outcome.lastStableOffset ?? outcome.highWatermark
                if waitsForMemory || part.position.offset >= end {
                    watch(part, after: outcome)
                } else {
                    // More records exist, but there was no memory for them.
                    skipped.append(part)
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
    private func findEnd(_ part: KafkaFetchPartition) {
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
        seenBytes -= part.seenBytes
        part.seenBytes = 0
        if part.result == nil { completed.append(part) }
        // A fetch response has only error codes, and a message per partition would dominate its memory use.
        part.result = result.mapError { Failure(status: $0.status, code: $0.code, "") }
        readBytes += part.readBytes
        switch result {
        case .success(let outcome): if outcome.preferredReplica != nil { isUrgent = true }
        case .failure: isUrgent = true
        }
    }

    /// Marks the partition as due once it has changed from `outcome`.
    private func watch(_ part: KafkaFetchPartition, after outcome: FetchOutcome) {
        guard let name = try? name(of: part),
            let replica = partitions.replicas.replica(
                topic: name.topic, partition: name.partition)
        else { return skipped.append(part) }
        let state = partitions.metadata.current.topic(named: name.topic)?.partitions[
            checked: name.partition]
        session.watch(
            part, at: replica, isLeader: state?.leader == partitions.local, after: outcome)
    }

    private func endRound() {
        switch phase {
        case .reading:
            if readBytes == 0, !isUrgent, !skipped.isEmpty {
                // These were skipped for lack of memory. Now that no read is in flight, one of them may wait for it.
                for part in skipped { session.makeDue(part) }
                skipped = []
                return call.eventLoop.executeYielding { self.readRound() }
            }
            let isEnough =
                isUrgent || !skipped.isEmpty || readBytes + seenBytes >= minBytes
                || call.eventLoop.now >= deadline || session.isEmpty
            if isEnough { readLast() } else { wait() }
        case .readingLast: respond()
        case .waiting, .ended: break
        }
    }

    // MARK: Waiting

    private func wait() {
        // X1: a waiting fetch holds no memory. It drops the records, and reads them again for the response.
        for part in completed where part.readBytes > 0 {
            guard case .success(let outcome)? = part.result else { continue }
            part.seenBytes = part.readBytes
            seenBytes += part.seenBytes
            part.result = nil
            seen.append(part)
            watch(part, after: outcome)
        }
        completed.removeAll { $0.result == nil }
        readBytes = 0
        if session.hasDue { return readRound() }
        phase = .waiting
        idleSince = call.eventLoop.now
        session.onWake = { self.wake() }
        session.wake(at: min(deadline, nextCheck))
    }

    private func wake() {
        guard phase == .waiting else { return }
        phase = .reading
        call.exchange.idleTime += .nanoseconds((call.eventLoop.now - idleSince).nanoseconds)
        session.onWake = nil
        // Resume in a later task, since more partitions may become due in this one.
        call.eventLoop.execute { self.resume() }
    }

    private func resume() {
        guard phase == .reading else { return }
        let now = call.eventLoop.now
        if now >= nextCheck || now >= deadline {
            nextCheck = now + Self.checkInterval
            if partitions.brokerStatus().isFenced {
                session.invalidateAll()
            } else {
                session.invalidateFollowers()
            }
        }
        if session.hasDue {
            readRound()
        } else if now >= deadline {
            readLast()
        } else {
            wait()
        }
    }

    /// Rereads the records that were dropped while waiting, and responds.
    private func readLast() {
        guard seenBytes > 0 else { return respond() }
        phase = .readingLast
        for part in seen where part.seenBytes > 0 {
            part.watch?.cancel()
            part.watch = nil
            session.makeDue(part)
        }
        readRound()
    }

    // MARK: The response

    private func respond() {
        phase = .ended
        failRevokedParts()
        typealias Response = Kafka.Fetch.Response
        var hints = KafkaLeaderHints(partitions.metadata.current, for: caller)
        var owners: [MemoryBudget.Reservation] = []
        var sentBytes = 0
        var topics: [Response.Topic] = []
        let isComplete: Bool
        let parts: [KafkaFetchPartition]
        switch scope {
        case .all(let all): (isComplete, parts) = (true, all)
        case .changes: (isComplete, parts) = (false, completed)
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
                    if let share = outcome.reservation { owners.append(share) }
                    isIncluded = true
                }
                let ends = KafkaFetchPartition.Offsets(outcome)
                if ends != part.reported { isIncluded = true }
                part.reported = ends
            } else if part.result != nil {
                part.reported = nil
            }
            guard isIncluded else { continue }
            if topics.last?.topicID != part.key.topicID || topics.last?.name != part.key.topic {
                topics.append(Response.Topic(name: part.key.topic, topicID: part.key.topicID))
            }
            topics[topics.count - 1].partitions.append(entry)
        }
        for part in completed {
            if part.readBytes > 0 { session.putLast(part) }
            part.result = nil
            if part.watch == nil { session.makeDue(part) }
        }
        for part in skipped { session.makeDue(part) }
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
        call.respond(response, holding: owners)
    }
}
