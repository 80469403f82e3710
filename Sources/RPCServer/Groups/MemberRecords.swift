import BrokerServices
import DataProtos
import DequeModule
import Essentials
import NIOCore
import NodeCore
import Network
import RPC
import Records
import Replicas

/// Fetches a member's assigned partitions from any broker, and sends the records on its stream with backpressure.
///
/// Each partition has at most one fetch in flight or one result waiting for the client.
final class MemberRecords: @unchecked Sendable {
    // Sendable: confined to the call's event loop.

    /// Records encoded as a stream message.
    private struct Piece: Sendable {
        var message: ByteBuffer
        /// The next offset to fetch.
        var next: Offset?
        /// The leader epoch of the record before `next`.
        var lastEpoch: LeaderEpoch?
        /// The member's epoch, which is in the message.
        var epoch: Int32
        var share: MemoryBudget.Share?
    }

    private final class Reading {
        enum Phase {
            /// Nothing is in flight; the partition may be in `paused`.
            case idle
            /// The start offset is being looked up.
            case locating(ServiceCall<OffsetOutcome>)
            case fetching(ServiceCall<FetchOutcome>)
            case converting(RecordWorkers.Ticket, bytes: Int)
            /// Queued in `ready` until the stream is writable.
            case ready(Piece)
            case pausing(Scheduled<Void>)
            case ended

            /// The bytes that were read but not sent.
            var bytes: Int {
                switch self {
                case .converting(_, let bytes): bytes
                case .ready(let piece): piece.message.readableBytes
                case .idle, .locating, .fetching, .pausing, .ended: 0
                }
            }
        }

        let partition: PartitionName
        /// C12: a recreated topic has a new id, and inherits no position.
        let topicID: String
        /// The next offset to read; `nil` until the start offset is known.
        var position: Offset?
        /// The leader epoch of the record before `position`, if known.
        var lastEpoch: LeaderEpoch?
        /// The number of OFFSET_OUT_OF_RANGE errors for `position`.
        var outOfRangeAnswers = 0
        var route: RelayedRoute
        var phase = Phase.idle

        init(_ assigned: WireAssignedPartition, near: Bool) {
            partition = PartitionName(topic: assigned.topic, partition: assigned.partition)
            topicID = assigned.topicID
            if assigned.hasCommittedOffset { position = Offset(assigned.committedOffset) }
            if assigned.hasCommittedLeaderEpoch, assigned.committedLeaderEpoch >= 0 {
                lastEpoch = LeaderEpoch(assigned.committedLeaderEpoch)
            }
            route = RelayedRoute(isNear: near)
        }
    }

    private let call: ServerCall
    private let eventLoop: any EventLoop
    private let partitions: PartitionService
    private let reset: WireOffsetReset
    private let isNear: Bool
    private let maxBytes: Int
    private var readings: [PartitionName: Reading] = [:]
    private var ready = Deque<Reading>()
    /// The partitions that resume once the client has read more.
    private var paused: [PartitionName: Reading] = [:]
    /// The bytes of all partitions that were read but not sent.
    private var bytesAhead = 0
    private var memberID = ""
    private var epoch: Int32 = 0

    /// Called when the stream must fail.
    var onFailure: ((Failure) -> Void)?

    /// The read-ahead limit per member, which one batch per partition may exceed.
    private static let maxBytesInAll = 8 << 20
    private static let minBytes = 16 << 10
    /// How long a fetch waits on an idle partition before it is routed again.
    private static let maxWait = Duration.seconds(60)
    private static let pause = TimeAmount.milliseconds(200)

    /// - Parameter near: whether to read from nearby replicas, not only from leaders.
    init(
        _ wanted: WireRecordDelivery, near: Bool, for call: ServerCall, partitions: PartitionService
    ) {
        isNear = near
        self.call = call
        eventLoop = call.eventLoop
        self.partitions = partitions
        reset = wanted.reset
        maxBytes = min(
            wanted.maxBytes > 0 ? Int(wanted.maxBytes) : 1 << 20, ReadableRecords.maxBytes)
    }

    // MARK: Assignment

    /// Updates the epoch and the assignment from an event that was sent to the client.
    func take(_ event: WireGroupEvent) {
        memberID = event.memberID
        epoch = event.memberEpoch
        guard case .assignment(let assignment) = event.event else { return }
        var others = readings
        readings = [:]
        for assigned in assignment.partitions {
            let name = PartitionName(topic: assigned.topic, partition: assigned.partition)
            if let old = others[name], old.topicID == assigned.topicID {
                readings[name] = old
                others[name] = nil
            } else {
                readings[name] = Reading(assigned, near: isNear)
            }
        }
        for reading in others.values { end(reading) }
        for reading in readings.values { proceed(reading) }
    }

    func stop() {
        let last = readings.values
        readings = [:]
        ready = []
        paused = [:]
        onFailure = nil
        for reading in last { end(reading) }
    }

    private func end(_ reading: Reading) {
        let phase = reading.phase
        enter(.ended, reading)
        switch phase {
        case .idle, .ready, .ended: break
        case .locating(let call): call.cancel()
        case .fetching(let call): call.cancel()
        case .converting(let ticket, _): ticket.cancel()
        case .pausing(let timer): timer.cancel()
        }
    }

    // MARK: Reading

    private var hasRoom: Bool { call.isWritable && bytesAhead < Self.maxBytesInAll }

    private func resumeThosePaused() {
        guard hasRoom else { return }
        let paused = paused.values
        self.paused = [:]
        for reading in paused { proceed(reading) }
    }

    private func enter(_ phase: Reading.Phase, _ reading: Reading) {
        bytesAhead += phase.bytes - reading.phase.bytes
        reading.phase = phase
    }

    private func proceed(_ reading: Reading) {
        guard case .idle = reading.phase else { return }
        guard hasRoom else { return paused[reading.partition] = reading }
        guard let position = reading.position else { return locate(reading, after: nil) }
        var request = FetchRecordsRequest(partition: reading.partition, offset: position)
        request.lastReadEpoch = reading.lastEpoch
        request.maxWait = Self.maxWait
        request.maxBytes = min(
            maxBytes, max(Self.minBytes, Self.maxBytesInAll / max(1, readings.count)))
        let step = reading.route.next(now: eventLoop.now)
        let fetch = part { (result: Result<FetchOutcome, Failure>) in
            guard case .fetching = reading.phase else { return }
            reading.phase = .idle
            self.fetched(result, of: reading, from: position, by: step)
        }
        reading.phase = .fetching(fetch)
        switch step {
        case .leader(let asks):
            if asks { request.rack = partitions.rack }
            partitions.perform(request, fetch)
        case .replica(let replica):
            partitions.fetch(request, from: replica, fetch)
        }
    }

    private func fetched(
        _ result: Result<FetchOutcome, Failure>, of reading: Reading, from position: Offset,
        by step: RelayedRoute.Step
    ) {
        switch (result, step) {
        case (.success(let outcome), .leader(asks: true)):
            let replica = outcome.preferredReplica.map {
                partitions.nearest(of: reading.partition, named: $0)
            }
            reading.route.suggested(replica, now: eventLoop.now)
            if replica != nil { return proceed(reading) }
        case (.failure, .replica):
            // Fall back to the leader, whose response is authoritative.
            reading.route.refused(now: eventLoop.now)
            return proceed(reading)
        default: break
        }
        switch result {
        // Many fetches may complete at once; results over the read-ahead limit are dropped and refetched.
        case .success where !hasRoom: paused[reading.partition] = reading
        case .success(let outcome):
            reading.outOfRangeAnswers = 0
            convert(outcome, of: reading, from: position)
        case .failure(let error): failed(reading, error)
        }
    }

    private func part<Answer>(
        _ completion: @escaping (Result<Answer, Failure>) -> Void
    ) -> ServiceCall<Answer> {
        ServiceCall(
            from: call.caller, on: eventLoop, mayBePassedOn: true, completion: completion)
    }

    private func failed(_ reading: Reading, _ error: Failure) {
        if error.code == .offsetOutOfRange {
            // Retry first: a deposed leader with stale metadata may lack the newest records.
            reading.outOfRangeAnswers += 1
            guard reading.outOfRangeAnswers > 2 else { return tryLater(reading) }
            reading.outOfRangeAnswers = 0
            if reset == .fail { return fail(reading, error) }
            locate(reading, after: reading.position)
        } else if error.isRetriable || error.code == nil {
            tryLater(reading)
        } else {
            fail(reading, error)
        }
    }

    private func tryLater(_ reading: Reading) {
        reading.phase = .pausing(
            eventLoop.assumeIsolated().scheduleTask(in: Self.pause) {
                guard case .pausing = reading.phase else { return }
                reading.phase = .idle
                self.proceed(reading)
            })
    }

    private func fail(_ reading: Reading, _ error: Failure) {
        var error = error
        error.message = "\(reading.partition) can't be read: \(error.message)"
        onFailure?(error)
    }

    // MARK: Offset reset

    /// - Parameter gap: the out-of-range position; `nil` if no offset was committed.
    private func locate(_ reading: Reading, after gap: Offset?) {
        guard reset != .fail else {
            return fail(
                reading,
                Failure(
                    .offsetOutOfRange,
                    "the group has no committed offset for it; commit one, or choose another `reset`"
                ))
        }
        let request = OffsetRequest(
            partition: reading.partition, query: reset == .latest ? .latest : .earliest)
        let question = part { (result: Result<OffsetOutcome, Failure>) in
            guard case .locating = reading.phase else { return }
            reading.phase = .idle
            guard case .success(let outcome) = result, let start = outcome.offset else {
                return self.tryLater(reading)
            }
            reading.position = start
            reading.lastEpoch = nil
            // G9: no record is skipped. A member that starts at the end learns the offset and commits it, or its
            // successor would skip the records that arrive meanwhile.
            if gap != nil || self.reset == .latest {
                self.tell(start, after: gap, reading.partition)
            }
            self.proceed(reading)
        }
        reading.phase = .locating(question)
        partitions.perform(request, question)
    }

    /// Sends the client its start offset, and the skipped range if there is one.
    private func tell(_ start: Offset, after gap: Offset?, _ partition: PartitionName) {
        var records = WirePartitionRecords(partition)
        if let gap {
            records.gapStart = gap.rawValue
            records.gapEnd = start.rawValue
        }
        records.nextOffset = start.rawValue
        call.send(WireGroupEvent(records, memberID, epoch))
    }

    // MARK: Sending

    private func convert(_ outcome: FetchOutcome, of reading: Reading, from position: Offset) {
        guard outcome.batches.readableBytes > 0 else { return proceed(reading) }
        let workers = partitions.replicas.environment.workers
        let bound = NIOLoopBound(reading, eventLoop: eventLoop)
        let (partition, encoding) = (reading.partition, call.encoding)
        let (memberID, epoch, maxBytes) = (memberID, epoch, maxBytes)
        let size = outcome.batches.readableBytes
        let ticket = workers.perform(
            for: call.connectionID, maxBytes: Compression.maxDecompressedBytes, on: eventLoop
        ) {
            Result { () throws(Failure) in
                let (page, next) = try ReadableRecords.page(
                    in: outcome.batches, from: position, maxBytes: maxBytes,
                    leavingOut: outcome.abortedRecords)
                var piece = Piece(
                    message: ByteBuffer(), next: next,
                    lastEpoch: next.flatMap { outcome.leaderEpoch(before: $0) }, epoch: epoch,
                    share: outcome.share)
                guard !page.isEmpty else { return piece }
                var records = WirePartitionRecords(partition)
                records.records = page
                records.nextOffset = (next ?? position).rawValue
                piece.message = try encoding.encode(WireGroupEvent(records, memberID, epoch))
                return piece
            }
        } then: { result in
            let reading = bound.value
            guard case .converting = reading.phase else { return }
            self.enter(.idle, reading)
            switch result {
            case .success(let piece)?:
                self.enter(.ready(piece), reading)
                self.ready.append(reading)
                self.send()
            case .failure(let error)?:
                self.failed(reading, error)
                // Other partitions may be waiting for the read-ahead capacity that this one held.
                self.resumeThosePaused()
            // The broker is shutting down.
            case nil: break
            }
        }
        enter(.converting(ticket, bytes: size), reading)
    }

    /// Sends the ready records while the stream is writable.
    func send() {
        while call.isWritable, let reading = ready.popFirst() {
            // The partition may have gone to another member meanwhile.
            guard case .ready(let piece) = reading.phase else { continue }
            enter(.idle, reading)
            // The client could not commit records of an older member epoch, so they are read again.
            if piece.message.readableBytes == 0 || piece.epoch == epoch {
                if piece.message.readableBytes > 0 {
                    call.send([piece.message], holding: piece.share)
                }
                reading.position = max(reading.position ?? 0, piece.next ?? 0)
                reading.lastEpoch = piece.lastEpoch ?? reading.lastEpoch
            }
            // S17: yield before the next read, so that one long log does not starve the event loop.
            let bound = NIOLoopBound(reading, eventLoop: eventLoop)
            eventLoop.executeYielding { self.proceed(bound.value) }
        }
        resumeThosePaused()
    }
}

extension WirePartitionRecords {
    fileprivate init(_ name: PartitionName) {
        self.init()
        topic = name.topic
        partition = name.partition
    }
}

extension WireGroupEvent {
    fileprivate init(_ records: WirePartitionRecords, _ memberID: String, _ epoch: Int32) {
        self.init()
        self.memberID = memberID
        memberEpoch = epoch
        self.records = records
    }
}
