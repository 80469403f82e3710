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
    private struct Chunk: Sendable {
        var message: ByteBuffer
        /// The next offset to fetch.
        var next: Offset?
        /// The leader epoch of the record before `next`.
        var lastEpoch: LeaderEpoch?
        /// The member's epoch, which is in the message.
        var epoch: Int32
        var reservation: MemoryBudget.Reservation?
    }

    private final class PartitionReader {
        enum Phase {
            /// Nothing is in flight; the partition may be in `pausedReaders`.
            case idle
            /// The start offset is being looked up.
            case lookingUpStartOffset(ServiceCall<OffsetOutcome>)
            case fetching(ServiceCall<FetchOutcome>)
            case converting(RecordWorkers.Ticket, bytes: Int)
            /// Queued in `ready` until the stream is writable.
            case ready(Chunk)
            case backingOff(Scheduled<Void>)
            case ended

            /// The bytes that were read but not sent.
            var bytes: Int {
                switch self {
                case .converting(_, let bytes): bytes
                case .ready(let chunk): chunk.message.readableBytes
                case .idle, .lookingUpStartOffset, .fetching, .backingOff, .ended: 0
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
        var outOfRangeErrors = 0
        var route: RelayedRoute
        var phase = Phase.idle

        init(_ assigned: WireAssignedPartition, prefersNearby: Bool) {
            partition = PartitionName(topic: assigned.topic, partition: assigned.partition)
            topicID = assigned.topicID
            if assigned.hasCommittedOffset { position = Offset(assigned.committedOffset) }
            if assigned.hasCommittedLeaderEpoch, assigned.committedLeaderEpoch >= 0 {
                lastEpoch = LeaderEpoch(assigned.committedLeaderEpoch)
            }
            route = RelayedRoute(prefersNearby: prefersNearby)
        }
    }

    private let call: ServerCall
    private let eventLoop: any EventLoop
    private let partitions: PartitionService
    private let offsetReset: WireOffsetReset
    private let prefersNearbyReplicas: Bool
    private let maxBytes: Int
    private var readers: [PartitionName: PartitionReader] = [:]
    private var ready = Deque<PartitionReader>()
    /// The partitions that resume once the client has read more.
    private var pausedReaders: [PartitionName: PartitionReader] = [:]
    /// The bytes of all partitions that were read but not sent.
    private var readAheadBytes = 0
    private var memberID = ""
    private var epoch: Int32 = 0

    /// Called when the stream must fail.
    var onFailure: ((Failure) -> Void)?

    /// The read-ahead limit per member, which one batch per partition may exceed.
    private static let maxReadAheadBytes = 8 << 20
    private static let minBytes = 16 << 10
    /// How long a fetch waits on an idle partition before it is routed again.
    private static let maxWait = Duration.seconds(60)
    private static let retryBackoff = TimeAmount.milliseconds(200)

    /// - Parameter prefersNearby: whether to read from nearby replicas, not only from leaders.
    init(
        _ delivery: WireRecordDelivery, prefersNearby: Bool, for call: ServerCall,
        partitions: PartitionService
    ) {
        prefersNearbyReplicas = prefersNearby
        self.call = call
        eventLoop = call.eventLoop
        self.partitions = partitions
        offsetReset = delivery.reset
        maxBytes = min(
            delivery.maxBytes > 0 ? Int(delivery.maxBytes) : 1 << 20, ReadableRecords.maxBytes)
    }

    // MARK: Assignment

    /// Updates the epoch and the assignment from an event that was sent to the client.
    func apply(_ event: WireGroupEvent) {
        memberID = event.memberID
        epoch = event.memberEpoch
        guard case .assignment(let assignment) = event.event else { return }
        var others = readers
        readers = [:]
        for assigned in assignment.partitions {
            let name = PartitionName(topic: assigned.topic, partition: assigned.partition)
            if let old = others[name], old.topicID == assigned.topicID {
                readers[name] = old
                others[name] = nil
            } else {
                readers[name] = PartitionReader(assigned, prefersNearby: prefersNearbyReplicas)
            }
        }
        for reader in others.values { end(reader) }
        for reader in readers.values { fetchNext(reader) }
    }

    func stop() {
        let last = readers.values
        readers = [:]
        ready = []
        pausedReaders = [:]
        onFailure = nil
        for reader in last { end(reader) }
    }

    private func end(_ reader: PartitionReader) {
        let phase = reader.phase
        setPhase(.ended, reader)
        switch phase {
        case .idle, .ready, .ended: break
        case .lookingUpStartOffset(let call): call.cancel()
        case .fetching(let call): call.cancel()
        case .converting(let ticket, _): ticket.cancel()
        case .backingOff(let timer): timer.cancel()
        }
    }

    // MARK: Reading

    private var hasCapacity: Bool { call.isWritable && readAheadBytes < Self.maxReadAheadBytes }

    private func resumePaused() {
        guard hasCapacity else { return }
        let pausedReaders = pausedReaders.values
        self.pausedReaders = [:]
        for reader in pausedReaders { fetchNext(reader) }
    }

    private func setPhase(_ phase: PartitionReader.Phase, _ reader: PartitionReader) {
        readAheadBytes += phase.bytes - reader.phase.bytes
        reader.phase = phase
    }

    private func fetchNext(_ reader: PartitionReader) {
        guard case .idle = reader.phase else { return }
        guard hasCapacity else { return pausedReaders[reader.partition] = reader }
        guard let position = reader.position else { return lookUpStartOffset(reader, after: nil) }
        var request = FetchRecordsRequest(partition: reader.partition, offset: position)
        request.lastFetchedEpoch = reader.lastEpoch
        request.maxWait = Self.maxWait
        request.maxBytes = min(
            maxBytes, max(Self.minBytes, Self.maxReadAheadBytes / max(1, readers.count)))
        let step = reader.route.next(now: eventLoop.now)
        let fetch = childCall { (result: Result<FetchOutcome, Failure>) in
            guard case .fetching = reader.phase else { return }
            reader.phase = .idle
            self.handleFetchResult(result, of: reader, from: position, routeStep: step)
        }
        reader.phase = .fetching(fetch)
        switch step {
        case .leader(let selectsReplica):
            if selectsReplica { request.rack = partitions.rack }
            partitions.perform(request, fetch)
        case .replica(let replica):
            partitions.fetch(request, from: replica, fetch)
        }
    }

    private func handleFetchResult(
        _ result: Result<FetchOutcome, Failure>, of reader: PartitionReader, from position: Offset,
        routeStep step: RelayedRoute.Step
    ) {
        switch (result, step) {
        case (.success(let outcome), .leader(selectsReplica: true)):
            let replica = outcome.preferredReplica.map {
                partitions.readReplica(of: reader.partition, preferred: $0)
            }
            reader.route.recordPreferredReplica(replica, now: eventLoop.now)
            if replica != nil { return fetchNext(reader) }
        case (.failure, .replica):
            // Fall back to the leader, whose response is authoritative.
            reader.route.replicaFailed(now: eventLoop.now)
            return fetchNext(reader)
        default: break
        }
        switch result {
        // Many fetches may complete at once; results over the read-ahead limit are dropped and refetched.
        case .success where !hasCapacity: pausedReaders[reader.partition] = reader
        case .success(let outcome):
            reader.outOfRangeErrors = 0
            convert(outcome, of: reader, from: position)
        case .failure(let error): handleFetchError(reader, error)
        }
    }

    private func childCall<Response>(
        _ completion: @escaping (Result<Response, Failure>) -> Void
    ) -> ServiceCall<Response> {
        ServiceCall(
            from: call.caller, on: eventLoop, mayBeForwarded: true, completion: completion)
    }

    private func handleFetchError(_ reader: PartitionReader, _ error: Failure) {
        if error.code == .offsetOutOfRange {
            // Retry first: a deposed leader with stale metadata may lack the newest records.
            reader.outOfRangeErrors += 1
            guard reader.outOfRangeErrors > 2 else { return scheduleRetry(reader) }
            reader.outOfRangeErrors = 0
            if offsetReset == .fail { return fail(reader, error) }
            lookUpStartOffset(reader, after: reader.position)
        } else if error.isRetriable || error.code == nil {
            scheduleRetry(reader)
        } else {
            fail(reader, error)
        }
    }

    private func scheduleRetry(_ reader: PartitionReader) {
        reader.phase = .backingOff(
            eventLoop.assumeIsolated().scheduleTask(in: Self.retryBackoff) {
                guard case .backingOff = reader.phase else { return }
                reader.phase = .idle
                self.fetchNext(reader)
            })
    }

    private func fail(_ reader: PartitionReader, _ error: Failure) {
        var error = error
        error.message = "\(reader.partition) can't be read: \(error.message)"
        onFailure?(error)
    }

    // MARK: Offset reset

    /// - Parameter gap: the out-of-range position; `nil` if no offset was committed.
    private func lookUpStartOffset(_ reader: PartitionReader, after gap: Offset?) {
        guard offsetReset != .fail else {
            return fail(
                reader,
                Failure(
                    .offsetOutOfRange,
                    "the group has no committed offset for it; commit one, or choose another `reset`"
                ))
        }
        let request = OffsetRequest(
            partition: reader.partition, query: offsetReset == .latest ? .latest : .earliest)
        let lookup = childCall { (result: Result<OffsetOutcome, Failure>) in
            guard case .lookingUpStartOffset = reader.phase else { return }
            reader.phase = .idle
            guard case .success(let outcome) = result, let start = outcome.offset else {
                return self.scheduleRetry(reader)
            }
            reader.position = start
            reader.lastEpoch = nil
            // G9: no record is skipped. A member that starts at the end learns the offset and commits it, or its
            // successor would skip the records that arrive meanwhile.
            if gap != nil || self.offsetReset == .latest {
                self.sendStartOffset(start, after: gap, reader.partition)
            }
            self.fetchNext(reader)
        }
        reader.phase = .lookingUpStartOffset(lookup)
        partitions.perform(request, lookup)
    }

    /// Sends the client its start offset, and the skipped range if there is one.
    private func sendStartOffset(_ start: Offset, after gap: Offset?, _ partition: PartitionName) {
        var records = WirePartitionRecords(partition)
        if let gap {
            records.gapStart = gap.rawValue
            records.gapEnd = start.rawValue
        }
        records.nextOffset = start.rawValue
        call.send(WireGroupEvent(records, memberID, epoch))
    }

    // MARK: Sending

    private func convert(_ outcome: FetchOutcome, of reader: PartitionReader, from position: Offset)
    {
        guard outcome.batches.readableBytes > 0 else { return fetchNext(reader) }
        let workers = partitions.replicas.environment.workers
        let bound = NIOLoopBound(reader, eventLoop: eventLoop)
        let (partition, encoding) = (reader.partition, call.encoding)
        let (memberID, epoch, maxBytes) = (memberID, epoch, maxBytes)
        let size = outcome.batches.readableBytes
        let ticket = workers.perform(
            for: call.connectionID, maxBytes: Compression.maxDecompressedBytes, on: eventLoop
        ) {
            Result { () throws(Failure) in
                let (page, next) = try ReadableRecords.page(
                    in: outcome.batches, from: position, maxBytes: maxBytes,
                    leavingOut: outcome.abortedRecords)
                var chunk = Chunk(
                    message: ByteBuffer(), next: next,
                    lastEpoch: next.flatMap { outcome.leaderEpoch(before: $0) }, epoch: epoch,
                    reservation: outcome.reservation)
                guard !page.isEmpty else { return chunk }
                var records = WirePartitionRecords(partition)
                records.records = page
                records.nextOffset = (next ?? position).rawValue
                chunk.message = try encoding.encode(WireGroupEvent(records, memberID, epoch))
                return chunk
            }
        } then: { result in
            let reader = bound.value
            guard case .converting = reader.phase else { return }
            self.setPhase(.idle, reader)
            switch result {
            case .success(let chunk)?:
                self.setPhase(.ready(chunk), reader)
                self.ready.append(reader)
                self.send()
            case .failure(let error)?:
                self.handleFetchError(reader, error)
                // Other partitions may be waiting for the read-ahead capacity that this one held.
                self.resumePaused()
            // The broker is shutting down.
            case nil: break
            }
        }
        setPhase(.converting(ticket, bytes: size), reader)
    }

    /// Sends the ready records while the stream is writable.
    func send() {
        while call.isWritable, let reader = ready.popFirst() {
            // The partition may have gone to another member meanwhile.
            guard case .ready(let chunk) = reader.phase else { continue }
            setPhase(.idle, reader)
            // The client could not commit records of an older member epoch, so they are read again.
            if chunk.message.readableBytes == 0 || chunk.epoch == epoch {
                if chunk.message.readableBytes > 0 {
                    call.send([chunk.message], holding: chunk.reservation)
                }
                reader.position = max(reader.position ?? 0, chunk.next ?? 0)
                reader.lastEpoch = chunk.lastEpoch ?? reader.lastEpoch
            }
            // S17: yield before the next read, so that one long log does not starve the event loop.
            let bound = NIOLoopBound(reader, eventLoop: eventLoop)
            eventLoop.executeYielding { self.fetchNext(bound.value) }
        }
        resumePaused()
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
