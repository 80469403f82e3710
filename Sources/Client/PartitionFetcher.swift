internal import Essentials
internal import NIOCore
internal import Protocol
internal import RPC
internal import Records

/// Fetches one partition, one request at a time, ahead of the reader.
///
/// First it looks up the offsets that it needs, at the leader, then it fetches until it ends: from the leader, or from
/// another replica as long as that one serves.
final class PartitionFetcher: @unchecked Sendable {
    // Sendable: everything mutable is touched on the client's event loop only.

    enum Phase {
        /// Not started yet, or deciding what comes next.
        case deciding
        /// The leader, or another replica, has been sent a request and has not answered.
        case asking(CallToken, RPCClient, since: NIODeadline, replica: NodeID?)
        /// Something failed; it is tried again when the timer fires.
        case waiting(Scheduled<Void>)
        /// The client finds out who leads; then it goes on.
        case refreshing
        /// The reader has to catch up first, or wants nothing of the partition for now.
        case paused
        case ended
    }

    let number: Int
    let assignment: ConsumerAssignment
    let core: ClientCore
    let buffer: ConsumerBuffer
    let configuration: ConsumerConfiguration
    let isInGroup: Bool
    let ended: (MillraceError?) -> Void

    var phase = Phase.deciding
    /// Rises with every phase, so that an answer to an earlier one is told apart.
    var phaseNumber = 0

    /// The next record wanted; `nil` until the start position has been looked up.
    var position: Offset?
    /// The leader epoch of the last record before `position`, if known.
    var lastReadEpoch: LeaderEpoch?
    /// Where `stopsAtEnd` ends; `nil` until it has been looked up.
    var end: (offset: Offset, isConfirmed: Bool)?

    /// Who led when a broker was last asked.
    var leader: (address: BrokerAddress, epoch: LeaderEpoch)?
    var route: ReplicaRoute
    /// The highest that any replica has told: others may know less.
    var highWatermark: Offset = 0
    /// A leader has said where the partition ends, as of then.
    var knowsEnd = false
    /// The leader's last answer said that no controller has confirmed it for a while.
    var isLeaderUnconfirmed = false
    /// When records came last, or were first asked for.
    var lastNewsAt: NIODeadline

    /// The failures since the last success, and when the first of them was.
    var failures: (count: Int, since: NIODeadline)?
    /// Since when brokers have denied that the topic or the partition exists.
    var unknownSince: NIODeadline?
    var outOfRangeAnswers = 0
    var corruptAnswers = 0

    init(
        number: Int, assignment: ConsumerAssignment, epoch: LeaderEpoch?, core: ClientCore,
        buffer: ConsumerBuffer, configuration: ConsumerConfiguration, isInGroup: Bool,
        ended: @escaping (MillraceError?) -> Void
    ) {
        self.number = number
        self.assignment = assignment
        self.core = core
        self.buffer = buffer
        self.configuration = configuration
        self.isInGroup = isInGroup
        self.ended = ended
        lastReadEpoch = epoch
        lastNewsAt = core.now
        route = ReplicaRoute(configuration)
    }

    var name: String { "\(assignment.topic)-\(assignment.partition)" }

    // MARK: What comes from outside

    func start() {
        // The consumer may have ended while others of its fetchers were started.
        guard case .deciding = phase else { return }
        proceed()
    }

    func stop() {
        endPhase()
        phase = .ended
    }

    /// Goes on if it was paused: the reader has taken something.
    func resume() {
        guard case .paused = phase else { return }
        lastNewsAt = core.now
        proceed()
    }

    /// Why the leader may not be one any more; `nil` when there is no sign of that.
    func leaderDoubt(now: NIODeadline) -> LeaderDoubt? {
        switch phase {
        case .paused, .ended:
            return nil
        case .asking(_, let connection, let since, .none)
        where isSilent(connection, since: since, for: LeaderWatch.patience, now: now):
            return .cutOff
        case .deciding, .asking, .waiting, .refreshing:
            if isLeaderUnconfirmed { return .cutOff }
            return lastNewsAt < now - LeaderWatch.quietTime ? .quiet : nil
        }
    }

    /// Whether a broker that was asked at `since` has been silent for too long.
    func isSilent(
        _ connection: RPCClient, since: NIODeadline, for patience: TimeAmount, now: NIODeadline
    ) -> Bool {
        let longestWait = max(configuration.maxWait, Self.replicaPatience)
        return since < now - .init(longestWait) - LeaderWatch.patience
            || connection.silentSince.map { max(since, $0) < now - patience } ?? false
    }

    /// Makes sure that the broker that is asked is still there, and leaves a replica that has fallen silent.
    func timePassed(now: NIODeadline) {
        guard case .asking(_, let connection, let since, let replica) = phase else { return }
        if let interval = ContactPace.interval(afterQuiet: now - lastNewsAt) {
            connection.confirmContact(within: .init(interval))
        }
        guard let replica else { return }
        let patience = ContactPace.patience(usualDelay: connection.contactDelay)
        if isSilent(connection, since: since, for: patience, now: now) {
            endPhase()
            leave(replica)
        }
    }

    /// Turns to a newer leader at once, from the pause before another try or from an old leader, and leaves a replica
    /// that is not in sync any more.
    func metadataChanged() {
        let partition = core.metadata.partition(assignment.partition, of: assignment.topic)
        if case .asking(_, _, _, let replica?) = phase, !route.isInSync(partition) {
            endPhase()
            return leave(replica)
        }
        guard
            let newest = core.metadata.leader(of: assignment.partition, in: assignment.topic),
            newest.epoch > leader?.epoch ?? .none
        else { return }
        switch phase {
        case .asking, .waiting:
            endPhase()
            proceed()
        case .deciding, .refreshing, .paused, .ended:
            break
        }
    }

    // MARK: Phases

    /// Gives up what the present phase waits for; returns the number of the phase that begins.
    @discardableResult
    func endPhase() -> Int {
        let last = phase
        phase = .deciding
        phaseNumber += 1
        switch last {
        case .asking(let call, _, _, _): call.cancel()
        case .waiting(let timer): timer.cancel()
        case .deciding, .refreshing, .paused, .ended: break
        }
        return phaseNumber
    }

    /// Calls `body` when the client knows the newest leaders, or could not find them out, unless something else
    /// has happened since.
    func refresh(then body: @escaping () -> Void) {
        let number = endPhase()
        phase = .refreshing
        core.refresh { _ in
            if self.phaseNumber == number { body() }
        }
    }

    /// Takes the next step: look up what is missing, else fetch.
    func proceed() {
        guard let position else {
            // Which record is the oldest matters only once it is read.
            if assignment.start == .earliest, !hasRoom() { return }
            return lookUp(assignment.start) { start in
                self.position = start
                let position = ReadPosition(offset: start, epoch: self.lastReadEpoch)
                self.buffer.withProgress { $0.started(self.number, at: position) }
                self.proceed()
            }
        }
        guard configuration.stopsAtEnd else { return fetch(from: position) }
        guard let end else {
            if let offset = assignment.readAtLeast {
                self.end = (Offset(offset) + 1, true)
                return proceed()
            }
            return lookUp(.latest) { end in
                // A reader that begins beyond the end has not read up to it: the fetch will say so.
                self.end =
                    self.isLeaderUnconfirmed
                    ? (end, false) : (position > end ? .max : end, true)
                self.proceed()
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

    /// Asks other brokers whether somebody else leads by now, with more records than the leader that says
    /// that this is the end.
    func confirmEnd() {
        end = nil
        // If another leader, or the same one in touch again, has answered since, its word counts.
        guard isLeaderUnconfirmed else { return proceed() }
        if let leader { core.doubt(leader.address) }
        refresh { [core] in
            let known = core.metadata.partition(
                self.assignment.partition, of: self.assignment.topic)
            if let known, known.leaderEpoch > self.leader?.epoch ?? .none { return self.proceed() }
            switch core.lastRound.verdict(amongst: core.metadata.brokers.values) {
            case .agreed:
                self.buffer.noteUnconfirmedEnd()
                self.finish(nil)
            case .undecided(let silent):
                self.failed(self.unconfirmedEnd(silent), pausing: LeaderWatch.cutOffBackoff)
            }
        }
    }

    func unconfirmedEnd(_ silent: [BrokerAddress]) -> Failure {
        let others = silent.map(\.description).sorted().joined(separator: ", ")
        let leader = leader?.address.description ?? "none"
        return Failure(
            .leaderNotAvailable,
            "\(name) may have newer records elsewhere: no controller has confirmed its"
                + " leader \(leader) for a while"
                + (others.isEmpty ? "" : ", and \(others) can't be asked")
                + "; check the network between the brokers and the controllers")
    }

    // MARK: Asking

    /// Asks the leader which offset a position stands for.
    ///
    /// - Parameter end: where to begin if no record is as young as `position` says.
    func lookUp(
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
        ask(MethodPath.listOffsets, timeout: core.configuration.requestTimeout) {
            epoch throws(Failure) in
            request.currentLeaderEpoch = epoch.rawValue
            return try ByteBuffer.encoding(request)
        } answered: { bytes throws(Failure) in
            let answer = try bytes.decoding(WireListOffsetsResponse.self)
            self.isLeaderUnconfirmed = answer.unconfirmedMs > 0
            if !self.isLeaderUnconfirmed { self.failures = nil }
            if let offset = answer.hasOffset ? Offset(answer.offset) : end {
                found(offset)
            } else {
                // No record is that young: begin with the next one. It may come before the end is known, so it is
                // looked for once more.
                self.lookUp(.latest) { self.lookUp(position, orElse: $0, found) }
            }
        }
    }

    /// Whether more may be fetched; if not, `resume` goes on.
    func hasRoom() -> Bool {
        if buffer.withProgress({ $0.hasRoom(number) }) { return true }
        endPhase()
        phase = .paused
        return false
    }

    func fetch(from position: Offset) {
        guard hasRoom() else { return }
        let step = nextStep()
        var request = WireFetchRequest()
        request.topic = assignment.topic
        request.partition = assignment.partition
        request.offset = position.rawValue
        if let lastReadEpoch { request.lastReadEpoch = lastReadEpoch.rawValue }
        request.minBytes = 1
        request.maxBytes = Int32(clamping: configuration.fetchBytes)
        // The first answer comes at once, so that the reader's lag is known.
        var wait = knowsEnd ? configuration.maxWait : .zero
        var replica: NodeID?
        switch step {
        case .leader(let asks):
            if asks { request.rack = configuration.rack ?? "" }
        case .replica(let broker):
            replica = broker
            request.fromReplica = true
            // A follower may need a moment to learn that records which were read elsewhere are committed.
            wait = max(wait, Self.replicaPatience)
        }
        if let offset = assignment.readAtLeast, position.rawValue <= offset {
            request.minHighWatermark = offset + 1
            wait = max(wait, Self.replicaPatience)
        }
        request.maxWaitMs = Int32(clamping: wait.milliseconds)
        if configuration.isolation == .readCommitted { request.isolation = .readCommitted }
        ask(FetchAnswer.path, at: replica, timeout: wait + .seconds(10)) {
            epoch throws(Failure) in
            request.currentLeaderEpoch = epoch.rawValue
            return try ByteBuffer.encoding(request)
        } answered: { bytes throws(Failure) in
            try self.fetched(bytes, from: position, by: step)
            self.proceed()
        }
    }

    /// How long a replica may take to hear of what is committed.
    static let replicaPatience = Duration.seconds(1)

    func nextStep() -> ReplicaRoute.Step {
        let metadata = core.metadata
        guard let known = metadata.partition(assignment.partition, of: assignment.topic) else {
            return .leader(asks: false)
        }
        return route.next(
            for: assignment.topicPartition, known, now: core.now, racks: metadata.racks
        ) { broker in metadata.brokers[broker].flatMap { core.latency(to: $0) } }
    }

    /// Goes back to the leader from a replica that does not serve, with the position and all that is known.
    func leave(_ replica: NodeID, because error: Failure? = nil) {
        route.refused(by: replica, now: core.now)
        if error?.isConnectionFailure ?? true, let address = core.metadata.brokers[replica] {
            core.doubt(address)
        }
        // The replica may have refused because the leader has changed, which its error or the metadata tell.
        if let error {
            _ = core.learnsLeader(from: error, of: assignment.partition, in: assignment.topic)
        }
        core.refresh { _ in }
        proceed()
    }

    /// Sends a request to the leader, or to another replica; `answered` runs for its answer, unless that was given up.
    func ask(
        _ path: String, at replica: NodeID? = nil, timeout: Duration,
        request: (LeaderEpoch) throws(Failure) -> ByteBuffer,
        answered: @escaping @Sendable (ByteBuffer) throws(Failure) -> Void
    ) {
        guard let leader = core.metadata.leader(of: assignment.partition, in: assignment.topic)
        else {
            return failed(Failure(.leaderNotAvailable, "partition \(name) has no leader now"))
        }
        self.leader = (leader.address, leader.epoch)
        do throws(Failure) {
            let bytes = try request(leader.epoch)
            let number = endPhase()
            let address = replica.flatMap { core.metadata.brokers[$0] } ?? leader.address
            let connection = core.connection(to: address)
            let call = connection.unary(path, [bytes], timeout: timeout) { [core] result in
                guard self.phaseNumber == number else { return }
                self.phase = .deciding
                do throws(Failure) {
                    let answer = try result.get()
                    self.unknownSince = nil
                    try answered(answer)
                } catch {
                    if let replica { return self.leave(replica, because: error) }
                    if error.isConnectionFailure { core.doubt(leader.address) }
                    if core.learnsLeader(
                        from: error, of: self.assignment.partition, in: self.assignment.topic)
                    {
                        return self.proceed()
                    }
                    self.failed(error)
                }
            }
            phase = .asking(call, connection, since: core.now, replica: replica)
        } catch {
            failed(error)
        }
    }
}
