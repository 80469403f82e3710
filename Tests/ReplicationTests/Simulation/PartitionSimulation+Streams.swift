import Essentials
import Replication
import SimulationSupport

/// A follower's connection to its leader: ordered, and dead after the first lost message.
struct SimulatedStream {
    let follower: NodeID
    let leader: NodeID
    /// The leader's incarnation; the stream ends with it.
    let incarnation: Int
    var isBroken = false
    /// When the last message arrives at either end.
    var lastArrivals = (up: MonotonicTime.zero, down: MonotonicTime.zero)
    /// The leader's last contact with the follower on this stream.
    var lastContactAt = MonotonicTime.zero
}

/// A follower's position update, which is also a fetch if its fetch id is new.
struct FollowerUpdate {
    var fetch: FollowerFetch
    var fetchID: Int
    var credit: Int
}

/// A leader's reply to a fetch; without a response, the leader does not serve the follower.
struct LeaderReply {
    var response: PartitionFollower.Response?
    var entries: [SimulatedLog.Entry] = []
    var fetchID: Int
    var keepsFetchOpen = false
}

/// A follower's end of its stream.
struct StreamEnd {
    var stream: Int?
    var lastSent: FollowerFetch?
    /// The outstanding fetch id.
    var fetchID: Int?
    /// Whether that fetch has stayed open after a response with records.
    var isStreaming = false
    var lastSentAt = MonotonicTime.zero
}

/// The leader's state for a follower's stream, which may have ended since.
struct FollowerStreamState {
    var stream: Int
    var fetchID: Int
    var cursor: FollowerCursor
    var hasPendingFetch: Bool
    /// The end of what it was sent.
    var sentEnd: Offset
}

/// Replication streams, as described in `replica.proto`.
extension PartitionSimulation {
    /// An idle follower's heartbeat interval.
    private static let beat = Duration.milliseconds(12)

    // MARK: The network

    private enum Direction { case up, down }

    private func isIsolated(_ id: NodeID) -> Bool { isolatedUntil[id, default: .zero] > now }

    private func post(_ event: Event, _ direction: Direction, on number: Int) {
        let stream = streams[number]
        guard !stream.isBroken else { return }
        let isLeaderThere =
            replicas[stream.leader]?.isUp == true
            && replicas[stream.leader]?.incarnation == stream.incarnation
        guard isLeaderThere, !isIsolated(stream.follower), !isIsolated(stream.leader),
            !chance(lossPercent / 3)
        else {
            streams[number].isBroken = true
            schedule(.streamLost(number), in: randomDelay(2_000...80_000))
            return
        }
        let arrival = now + randomDelay(50...Int(maxDelay.nanoseconds / 1000))
        let last = direction == .up ? stream.lastArrivals.up : stream.lastArrivals.down
        let time = max(arrival, last)
        if direction == .up {
            streams[number].lastArrivals.up = time
        } else {
            streams[number].lastArrivals.down = time
        }
        queue.add(event, at: time)
    }

    func isolate(_ id: NodeID) {
        guard !isHealed else { return }
        isolatedUntil[id] = now + randomDelay(50_000...1_000_000)
        schedule(.isolate(id), in: randomDelay(500_000...3_000_000))
    }

    func streamLost(_ number: Int) {
        let follower = streams[number].follower
        guard replicas[follower]?.following.stream == number else { return }
        replicas[follower]?.following = StreamEnd()
    }

    // MARK: The follower's end

    /// Sends a position update, a new fetch if none is outstanding, or a heartbeat.
    func sendUpdate(_ fetch: FollowerFetch, to leader: NodeID) {
        let id = fetch.follower
        guard var end = replicas[id]?.following else { return }
        // A follower may also abandon a stream without notice, with messages still in flight.
        if let number = end.stream, streams[number].leader != leader || (!isHealed && chance(1)) {
            end = StreamEnd()
        }
        if end.stream == nil {
            streams.append(
                SimulatedStream(
                    follower: id, leader: leader, incarnation: replicas[leader]?.incarnation ?? 0))
            end.stream = streams.count - 1
        }
        guard let number = end.stream else { return }
        let hasMoved =
            end.lastSent?.position != fetch.position
            || end.lastSent?.leaderEpoch != fetch.leaderEpoch
            || end.lastSent?.lastFetchedEpoch != fetch.lastFetchedEpoch
        let hasUpdate = hasMoved || end.lastSent?.durableEnd != fetch.durableEnd
        if hasUpdate || end.fetchID == nil {
            fetchCount += 1
            // The leader expects the appends of an open fetch.
            let isExpected =
                end.isStreaming && end.lastSent?.leaderEpoch == fetch.leaderEpoch
                && end.lastSent.map { $0.position <= fetch.position } == true
            let fetchID = hasMoved && !isExpected ? fetchCount : end.fetchID ?? fetchCount
            if fetchID != end.fetchID { end.isStreaming = false }
            // A 0.9.0 follower gives no credit, and a small credit is often exhausted.
            let credit = [0, 4 << 10, 1 << 20, 1 << 20][number % 4]
            end.fetchID = fetchID
            end.lastSent = fetch
            end.lastSentAt = now
            post(
                .update(
                    FollowerUpdate(fetch: fetch, fetchID: fetchID, credit: credit), stream: number),
                .up,
                on: number)
        } else if now - end.lastSentAt >= Self.beat {
            end.lastSentAt = now
            post(.update(nil, stream: number), .up, on: number)
        }
        replicas[id]?.following = end
    }

    func receive(_ reply: LeaderReply, on number: Int) {
        let id = streams[number].follower
        guard let replica = replicas[id], replica.isUp else { return }
        if brokenRule != .lateAnswersCount {
            // The follower has since opened another stream or sent another fetch.
            guard replica.following.stream == number, replica.following.fetchID == reply.fetchID
            else { return }
        }
        guard var response = reply.response else {
            replicas[id]?.following.fetchID = nil
            return
        }
        // A high watermark update alone leaves the fetch outstanding.
        if response.content != .batches(nil) {
            if !reply.keepsFetchOpen { replicas[id]?.following.fetchID = nil }
            replicas[id]?.following.isStreaming = reply.keepsFetchOpen
        }
        if replica.following.isStreaming {
            // P25: the epoch is not on the wire; later responses to a fetch continue a record of the leader's epoch.
            response.lastFetchedEpoch = response.leaderEpoch
            if !reply.entries.isEmpty { streamedResponses += 1 }
        }
        // An append may fail, as on a full disk, while later responses are in flight.
        let fails = reply.keepsFetchOpen && !isHealed && chance(2)
        if !fails { receive(response, reply.entries, at: id) }
        let end = response.fetchOffset + Int64(reply.entries.count)
        if reply.keepsFetchOpen, replicas[id]?.log.end != end {
            replicas[id]?.following.fetchID = nil
        }
    }

    // MARK: The leader's end

    func handleUpdate(_ update: FollowerUpdate?, on number: Int) {
        let stream = streams[number]
        let (id, follower) = (stream.leader, stream.follower)
        guard let replica = replicas[id], replica.isUp, replica.incarnation == stream.incarnation,
            // Ignore late messages from an older stream.
            number >= replica.streams[follower, default: 0]
        else { return }
        replicas[id]?.streams[follower] = number
        streams[number].lastContactAt = now
        guard let update else { return handleHeartbeat(of: follower, at: id) }
        var rejection: LeaderReply? = LeaderReply(fetchID: update.fetchID)
        withLeader(id) { [now] leader, replica in
            let known = replica.followed[follower].flatMap { $0.stream == number ? $0 : nil }
            let isNewFetch =
                known.map { $0.hasPendingFetch || $0.fetchID != update.fetchID } ?? true
            let (decision, effects) = leader.fetched(
                update.fetch, epochEnd: replica.log.epochEnd, now: now)
            guard decision == .serve else {
                // The response to its last fetch is still in flight.
                guard isNewFetch else {
                    rejection = nil
                    return effects
                }
                rejection?.response =
                    makeResponse(to: update.fetch, decision, by: leader, replica.log)?.0
                replica.followed[follower]?.hasPendingFetch = false
                return effects
            }
            rejection = nil
            replica.reportedDurableEnds[follower] = min(
                update.fetch.durableEnd, update.fetch.position)
            var streamState = FollowerStreamState(
                stream: number, fetchID: update.fetchID,
                cursor: FollowerCursor(update.fetch, credit: update.credit),
                hasPendingFetch: isNewFetch, sentEnd: known?.sentEnd ?? update.fetch.position)
            if let known, known.fetchID == update.fetchID {
                streamState.cursor = known.cursor
                streamState.cursor.reported(update.fetch)
            }
            replica.followed[follower] = streamState
            return effects
        }
        if let rejection { post(.reply(rejection, stream: number), .down, on: number) }
    }

    /// Sends updates to the followers with an outstanding fetch.
    func updateFollowers(of id: NodeID) {
        guard let replica = replicas[id], case .leader(let leader) = replica.role else { return }
        for (follower, var state) in replica.followed.sorted(by: { $0.key < $1.key }) {
            while state.hasPendingFetch, !isThrottled(follower, by: leader),
                let reply = nextReply(&state, by: leader, replica.log)
            {
                post(.reply(reply, stream: state.stream), .down, on: state.stream)
            }
            replicas[id]?.followed[follower] = state
        }
    }

    private func nextReply(
        _ state: inout FollowerStreamState, by leader: PartitionLeader, _ log: SimulatedLog
    ) -> LeaderReply? {
        let fetch = state.cursor.next
        guard leader.hasProgress(of: fetch.follower) else {
            // Its progress was reset, and it must report it again.
            state.hasPendingFetch = false
            return LeaderReply(fetchID: state.fetchID)
        }
        guard leader.hasUpdate(for: fetch),
            let (response, entries) = makeResponse(to: fetch, .serve, by: leader, log)
        else { return nil }
        var reply = LeaderReply(response: response, entries: entries, fetchID: state.fetchID)
        if entries.isEmpty {
            state.cursor.sentOffsets(of: leader)
        } else {
            state.sentEnd = fetch.position + Int64(entries.count)
            reply.keepsFetchOpen = state.cursor.sentRecords(
                upTo: state.sentEnd, bytes: entries.count * 300, by: leader)
            state.hasPendingFetch = reply.keepsFetchOpen
        }
        return reply
    }

    /// When the follower was last known to be connected, with its last fetch still current.
    func lastContact(of follower: NodeID, by leader: Replica) -> MonotonicTime? {
        guard let streamState = leader.followed[follower] else { return nil }
        return brokenRule == .deadStreamsBeat ? now : streams[streamState.stream].lastContactAt
    }

    /// A heartbeat proves only liveness, unless a rule is broken.
    private func handleHeartbeat(of follower: NodeID, at id: NodeID) {
        withLeader(id) { [now, brokenRule] leader, replica in
            guard let streamState = replica.followed[follower] else { return [] }
            let isMember = leader.assignment.isr.contains(follower)
            let end: Offset
            switch brokenRule {
            case .beatsConfirmRecords? where isMember: end = streamState.sentEnd
            case .beatsAdmit? where !isMember: end = replica.log.end
            default: return []
            }
            guard end > 0 else { return [] }
            var fetch = streamState.cursor.next
            fetch.position = end
            fetch.durableEnd = end
            fetch.lastFetchedEpoch = replica.log.entries[Int(end.rawValue) - 1].epoch
            return leader.fetched(fetch, epochEnd: replica.log.epochEnd, now: now).effects
        }
    }

    /// Builds the leader's response; `nil` if it does not serve the follower.
    func makeResponse(
        to fetch: FollowerFetch, _ decision: FollowerFetchDecision, by leader: PartitionLeader,
        _ log: SimulatedLog
    ) -> (PartitionFollower.Response, [SimulatedLog.Entry])? {
        var response = PartitionFollower.Response(
            leaderEpoch: leader.leaderEpoch, fetchOffset: fetch.position,
            lastFetchedEpoch: fetch.lastFetchedEpoch,
            highWatermark: leader.highWatermark, logStartOffset: 0, content: .batches(nil))
        var entries: [SimulatedLog.Entry] = []
        switch decision {
        case .refused(.offsetOutOfRange): response.content = .outOfRange
        case .refused: return nil
        case .diverging(let end): response.content = .diverging(end)
        case .serve:
            entries = log.entries(
                from: fetch.position, count: Int.random(in: 1...20, using: &generator))
            if let first = entries.first, let last = entries.last {
                response.content = .batches(
                    .init(
                        baseOffset: fetch.position,
                        endOffset: fetch.position + Int64(entries.count),
                        firstEpoch: first.epoch, lastEpoch: last.epoch))
            }
        }
        return (response, entries)
    }

    /// Forges caught-up fetches for all other replicas, with broker epochs that do not exist yet.
    func forgeFetches() {
        if !isHealed { schedule(.forgeFetches, in: randomDelay(5_000...80_000)) }
        for id in ids {
            guard let replica = replicas[id], replica.isUp, case .leader(let leader) = replica.role
            else { continue }
            for follower in ids where follower != id {
                let fetch = FollowerFetch(
                    follower: follower, brokerEpoch: BrokerEpoch(1 << 60),
                    leaderEpoch: leader.leaderEpoch, position: replica.log.end,
                    lastFetchedEpoch: replica.log.lastEpoch, durableEnd: replica.log.end,
                    highWatermark: 0)
                schedule(.forgedFetch(fetch, to: id), in: randomDelay(50...5_000))
            }
        }
    }
}
