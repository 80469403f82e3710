import DataProtos
import Essentials
import NIOCore
import RPC

/// Prefetches one partition, with one request in flight at a time.
///
/// It first resolves the start and end offsets at the leader, then fetches from the leader or a follower.
final class PartitionFetcher: @unchecked Sendable {
    // Sendable: all mutable state is confined to the client's event loop.

    enum Phase {
        /// Not started yet, or between steps.
        case idle
        /// A request to the leader or a follower is in flight.
        case requesting(CallToken, RPCClient, since: NIODeadline, replica: NodeID?)
        /// Backing off after a failure.
        case waiting(Scheduled<Void>)
        /// Waiting for a metadata refresh.
        case refreshing
        /// The buffer is full, or the application has paused the partition.
        case paused
        case ended
    }

    let id: Int
    let assignment: ConsumerAssignment
    let core: ClientCore
    let buffer: ConsumerBuffer
    let configuration: ConsumerConfiguration
    let isInGroup: Bool
    let onEnd: (MillraceError?) -> Void

    var phase = Phase.idle
    /// Incremented with each phase, so that callbacks of earlier phases are ignored.
    var generation = 0

    /// The next offset to fetch; `nil` until the start position is resolved.
    var position: Offset?
    /// The leader epoch of the last record before `position`, if known.
    var lastFetchedEpoch: LeaderEpoch?
    /// The end offset for `stopsAtEnd`; `nil` until it is resolved.
    var end: (offset: Offset, isConfirmed: Bool)?

    /// The leader at the time of the last request.
    var leader: (address: BrokerAddress, epoch: LeaderEpoch)?
    var router: ReadReplicaRouter
    /// The largest high watermark from any replica.
    var highWatermark: Offset = 0
    /// Whether a fetch has succeeded.
    var hasHighWatermark = false
    /// Whether the leader's last response reported that it has lost contact with the controller.
    var isLeaderIsolated = false
    /// When records last arrived, or fetching started.
    var lastRecordsAt: NIODeadline

    /// The number of failures since the last success, and the time of the first.
    var failures: (count: Int, since: NIODeadline)?
    /// When brokers first reported the topic or the partition as unknown.
    var unknownSince: NIODeadline?
    var outOfRangeCount = 0
    var corruptResponseCount = 0

    init(
        id: Int, assignment: ConsumerAssignment, epoch: LeaderEpoch?, core: ClientCore,
        buffer: ConsumerBuffer, configuration: ConsumerConfiguration, isInGroup: Bool,
        onEnd: @escaping (MillraceError?) -> Void
    ) {
        self.id = id
        self.assignment = assignment
        self.core = core
        self.buffer = buffer
        self.configuration = configuration
        self.isInGroup = isInGroup
        self.onEnd = onEnd
        lastFetchedEpoch = epoch
        lastRecordsAt = core.now
        router = ReadReplicaRouter(configuration)
    }

    var name: String { "\(assignment.topic)-\(assignment.partition)" }

    // MARK: Events

    func start() {
        // The consumer may have ended while its other fetchers were being started.
        guard case .idle = phase else { return }
        advance()
    }

    func stop() {
        endPhase()
        phase = .ended
    }

    /// Resumes fetching after buffer space was freed.
    func resume() {
        guard case .paused = phase else { return }
        lastRecordsAt = core.now
        advance()
    }

    /// Returns a reason to suspect that the leader has been replaced, if any.
    func leaderSuspicion(now: NIODeadline) -> LeaderSuspicion? {
        switch phase {
        case .paused, .ended:
            return nil
        case .requesting(_, let connection, let since, .none)
        where isUnresponsive(
            connection, since: since, for: StaleLeaderDetector.responseTimeout, now: now):
            return .unreachable
        case .idle, .requesting, .waiting, .refreshing:
            if isLeaderIsolated { return .unreachable }
            return lastRecordsAt < now - StaleLeaderDetector.idleThreshold ? .idle : nil
        }
    }

    /// Returns whether the response to a request sent at `since`, or to a ping, is overdue.
    func isUnresponsive(
        _ connection: RPCClient, since: NIODeadline, for timeout: TimeAmount, now: NIODeadline
    ) -> Bool {
        let longestWait = max(configuration.maxWait, Self.minFollowerWait)
        return since < now - .init(longestWait) - StaleLeaderDetector.responseTimeout
            || connection.silentSince.map { max(since, $0) < now - timeout } ?? false
    }

    /// Pings the broker as needed, and falls back to the leader if a follower is unresponsive.
    func tick(now: NIODeadline) {
        guard case .requesting(_, let connection, let since, let replica) = phase else { return }
        if let interval = KeepAlivePolicy.interval(afterIdle: now - lastRecordsAt) {
            connection.pingUnlessSent(within: .init(interval))
        }
        guard let replica else { return }
        let timeout = KeepAlivePolicy.replicaTimeout(roundTripTime: connection.roundTripTime)
        if isUnresponsive(connection, since: since, for: timeout, now: now) {
            endPhase()
            fallBackToLeader(from: replica)
        }
    }

    /// Switches to a newer leader immediately, and away from a follower that has left the ISR.
    func metadataChanged() {
        let partition = core.metadata.partition(assignment.partition, of: assignment.topic)
        if case .requesting(_, _, _, let replica?) = phase, !router.isInSync(partition) {
            endPhase()
            return fallBackToLeader(from: replica)
        }
        guard
            let newest = core.metadata.leader(of: assignment.partition, in: assignment.topic),
            newest.epoch > leader?.epoch ?? .none
        else { return }
        switch phase {
        case .requesting, .waiting:
            endPhase()
            advance()
        case .idle, .refreshing, .paused, .ended:
            break
        }
    }

    // MARK: Phases

    /// Cancels the current phase's request or timer, and returns the next phase number.
    @discardableResult
    func endPhase() -> Int {
        let last = phase
        phase = .idle
        generation += 1
        switch last {
        case .requesting(let call, _, _, _): call.cancel()
        case .waiting(let timer): timer.cancel()
        case .idle, .refreshing, .paused, .ended: break
        }
        return generation
    }

    /// Calls `body` after a metadata refresh, successful or not, unless the phase has changed.
    func refresh(then body: @escaping () -> Void) {
        let number = endPhase()
        phase = .refreshing
        core.refresh { _ in
            if self.generation == number { body() }
        }
    }

    /// Resolves any missing offset, or else fetches.
    func advance() {
        guard let position else {
            // Resolve the log start offset as late as possible, because it may advance.
            if assignment.start == .earliest, !checkBufferSpace() { return }
            return resolveOffset(assignment.start) { start in
                self.position = start
                let position = ReadPosition(offset: start, epoch: self.lastFetchedEpoch)
                self.buffer.withProgress { $0.started(self.id, at: position) }
                self.advance()
            }
        }
        guard configuration.stopsAtEnd else { return fetch(from: position) }
        guard let end else {
            if let offset = assignment.readAtLeast {
                self.end = (Offset(offset) + 1, true)
                return advance()
            }
            return resolveOffset(.latest) { end in
                // A position beyond the end does not count as finished; the fetch will report the error.
                self.end =
                    self.isLeaderIsolated
                    ? (end, false) : (position > end ? .max : end, true)
                self.advance()
            }
        }
        if position < end.offset {
            fetch(from: position)
        } else if end.isConfirmed {
            finish(nil)
        } else {
            confirmEnd()
        }
    }

    /// Checks with other brokers whether a new leader may have records beyond a stale leader's end offset.
    func confirmEnd() {
        end = nil
        // A leader with controller contact has responded since, so resolve the end again.
        guard isLeaderIsolated else { return advance() }
        if let leader { core.markSuspect(leader.address) }
        refresh { [core] in
            let known = core.metadata.partition(
                self.assignment.partition, of: self.assignment.topic)
            if let known, known.leaderEpoch > self.leader?.epoch ?? .none { return self.advance() }
            switch core.lastRefresh.endOffsetDecision(among: core.metadata.brokers.values) {
            case .agreed:
                self.buffer.markEndUnconfirmed()
                self.finish(nil)
            case .undecided(let unreachable):
                self.failed(
                    self.unconfirmedEnd(unreachable),
                    retryingWith: StaleLeaderDetector.unreachableBackoff)
            }
        }
    }

    func unconfirmedEnd(_ unreachable: [BrokerAddress]) -> Failure {
        let others = unreachable.map(\.description).sorted().joined(separator: ", ")
        let leader = leader?.address.description ?? "none"
        return Failure(
            .leaderNotAvailable,
            "\(name) may have newer records on another broker: its leader \(leader) has lost"
                + " contact with the active controller"
                + (others.isEmpty ? "" : ", and these brokers are unreachable: \(others)")
                + "; check the network between the brokers and the controllers")
    }

    // MARK: Requests

    /// Resolves a position to an offset at the leader.
    ///
    /// - Parameter end: The offset to use if no record is at or after the timestamp.
    func resolveOffset(
        _ position: StartPosition, orElse end: Offset? = nil,
        _ found: @escaping @Sendable (Offset) -> Void
    ) {
        var request = WireListOffsetsRequest()
        request.topic = assignment.topic
        request.partition = assignment.partition
        if configuration.isolation == .readCommitted { request.isolation = .readCommitted }
        switch position {
        case .earliest: request.earliest = true
        case .latest: request.latest = true
        case .timestamp(let time): request.timestamp = time
        case .offset(let offset): return found(Offset(offset))
        }
        send(MethodPath.listOffsets, timeout: core.configuration.requestTimeout) {
            epoch throws(Failure) in
            request.currentLeaderEpoch = epoch.rawValue
            return try ByteBuffer.encoding(request)
        } onResponse: { bytes throws(Failure) in
            let response = try bytes.decoding(WireListOffsetsResponse.self)
            self.isLeaderIsolated = response.stalenessMs > 0
            if !self.isLeaderIsolated { self.failures = nil }
            if let offset = response.hasOffset ? Offset(response.offset) : end {
                found(offset)
            } else {
                // No record is that recent, so start at the end. A match may be appended before the end is known, so
                // repeat the timestamp lookup afterwards.
                self.resolveOffset(.latest) { self.resolveOffset(position, orElse: $0, found) }
            }
        }
    }

    /// Returns whether the buffer has space, and otherwise pauses until `resume`.
    func checkBufferSpace() -> Bool {
        if buffer.withProgress({ $0.hasSpace(id) }) { return true }
        endPhase()
        phase = .paused
        return false
    }

    func fetch(from position: Offset) {
        guard checkBufferSpace() else { return }
        let target = nextTarget()
        var request = WireFetchRequest()
        request.topic = assignment.topic
        request.partition = assignment.partition
        request.offset = position.rawValue
        if let lastFetchedEpoch { request.lastFetchedEpoch = lastFetchedEpoch.rawValue }
        request.minBytes = 1
        request.maxBytes = Int32(clamping: configuration.fetchBytes)
        // The first fetch does not wait, so that the lag is known early.
        var wait = hasHighWatermark ? configuration.maxWait : .zero
        var replica: NodeID?
        switch target {
        case .leader(let sendsRack):
            if sendsRack { request.rack = configuration.rack ?? "" }
        case .replica(let broker):
            replica = broker
            request.fromReplica = true
            // A follower's high watermark may briefly trail the position that was reached on another replica.
            wait = max(wait, Self.minFollowerWait)
        }
        if let offset = assignment.readAtLeast, position.rawValue <= offset {
            request.minHighWatermark = offset + 1
            wait = max(wait, Self.minFollowerWait)
        }
        request.maxWaitMs = Int32(clamping: wait.milliseconds)
        if configuration.isolation == .readCommitted { request.isolation = .readCommitted }
        send(FetchResponseView.path, at: replica, timeout: wait + .seconds(10)) {
            epoch throws(Failure) in
            request.currentLeaderEpoch = epoch.rawValue
            return try ByteBuffer.encoding(request)
        } onResponse: { bytes throws(Failure) in
            try self.fetched(bytes, from: position, target: target)
            self.advance()
        }
    }

    /// The time that a follower is given to learn the leader's high watermark.
    static let minFollowerWait = Duration.seconds(1)

    func nextTarget() -> ReadReplicaRouter.Target {
        let metadata = core.metadata
        guard let known = metadata.partition(assignment.partition, of: assignment.topic) else {
            return .leader(sendsRack: false)
        }
        return router.next(
            for: assignment.topicPartition, known, now: core.now, racks: metadata.racks
        ) { broker in metadata.brokers[broker].flatMap { core.latency(to: $0) } }
    }

    /// Continues at the leader, from the same position, after a follower has failed.
    func fallBackToLeader(from replica: NodeID, because error: Failure? = nil) {
        router.recordFailure(of: replica, now: core.now)
        if error?.isConnectionFailure ?? true, let address = core.metadata.brokers[replica] {
            core.markSuspect(address)
        }
        // The failure may be due to a leader change, which the error or the metadata reveals.
        if let error {
            _ = core.updateLeader(from: error, of: assignment.partition, in: assignment.topic)
        }
        core.refresh { _ in }
        advance()
    }

    /// Sends a request to the leader or to `replica`, and calls `onResponse` unless the phase has changed.
    func send(
        _ path: String, at replica: NodeID? = nil, timeout: Duration,
        request: (LeaderEpoch) throws(Failure) -> ByteBuffer,
        onResponse: @escaping @Sendable (ByteBuffer) throws(Failure) -> Void
    ) {
        guard let leader = core.metadata.leader(of: assignment.partition, in: assignment.topic)
        else {
            return failed(Failure(.leaderNotAvailable, "partition \(name) has no leader"))
        }
        self.leader = (leader.address, leader.epoch)
        do throws(Failure) {
            let bytes = try request(leader.epoch)
            let number = endPhase()
            let address = replica.flatMap { core.metadata.brokers[$0] } ?? leader.address
            let connection = core.connection(to: address)
            let call = connection.unary(path, [bytes], timeout: timeout) { [core] result in
                guard self.generation == number else { return }
                self.phase = .idle
                do throws(Failure) {
                    let response = try result.get()
                    self.unknownSince = nil
                    try onResponse(response)
                } catch {
                    if let replica { return self.fallBackToLeader(from: replica, because: error) }
                    if error.isConnectionFailure { core.markSuspect(leader.address) }
                    if core.updateLeader(
                        from: error, of: self.assignment.partition, in: self.assignment.topic)
                    {
                        return self.advance()
                    }
                    self.failed(error)
                }
            }
            phase = .requesting(call, connection, since: core.now, replica: replica)
        } catch {
            failed(error)
        }
    }
}
