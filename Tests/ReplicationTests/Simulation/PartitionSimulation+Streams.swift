import Essentials
import Replication
import SimulationSupport

/// A follower's connection to its leader: ordered, and dead after the first lost message.
struct SimulatedStream {
    let follower: NodeID
    let leader: NodeID
    /// The leader's incarnation; the stream ends with it.
    let incarnation: Int
    var isCut = false
    /// When the last message arrives at either end.
    var lastArrivals = (up: MonotonicTime.zero, down: MonotonicTime.zero)
    /// The leader's last contact with the follower on this stream.
    var lastContactAt = MonotonicTime.zero
}

/// A follower's position update, which is also a fetch if its fetch id is new.
struct FollowerUpdate {
    var fetch: FollowerFetch
    var question: Int
}

/// A leader's reply to a fetch; without a response, the leader does not serve the follower.
struct LeaderReply {
    var answer: PartitionFollower.Response?
    var entries: [SimulatedLog.Entry] = []
    var question: Int
}

/// A follower's end of its stream.
struct StreamEnd {
    var stream: Int?
    var told: FollowerFetch?
    /// The outstanding fetch id.
    var question: Int?
    var spokeAt = MonotonicTime.zero
}

/// The leader's state for a follower's stream, which may have ended since.
struct FollowerStreamState {
    var stream: Int
    var word: FollowerUpdate
    var isAsking: Bool
    /// The end of what it was sent.
    var sentEnd: Offset
}

/// Replication streams, as described in `replica.proto`.
extension PartitionSimulation {
    /// An idle follower's heartbeat interval.
    private static let beat = Duration.milliseconds(12)

    // MARK: The network

    private enum Direction { case up, down }

    private func isCutOff(_ id: NodeID) -> Bool { cutOffUntil[id, default: .zero] > now }

    private func post(_ event: Event, _ direction: Direction, on number: Int) {
        let stream = streams[number]
        guard !stream.isCut else { return }
        let isLeaderThere =
            replicas[stream.leader]?.isUp == true
            && replicas[stream.leader]?.incarnation == stream.incarnation
        guard isLeaderThere, !isCutOff(stream.follower), !isCutOff(stream.leader),
            !chance(lossPercent / 3)
        else {
            streams[number].isCut = true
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

    func cutOff(_ id: NodeID) {
        guard !isHealed else { return }
        cutOffUntil[id] = now + randomDelay(50_000...1_000_000)
        schedule(.cutOff(id), in: randomDelay(500_000...3_000_000))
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
        let isElsewhere =
            end.told?.position != fetch.position || end.told?.leaderEpoch != fetch.leaderEpoch
            || end.told?.lastFetchedEpoch != fetch.lastFetchedEpoch
        let hasNews = isElsewhere || end.told?.durableEnd != fetch.durableEnd
        if hasNews || end.question == nil {
            fetchCount += 1
            let question = isElsewhere ? fetchCount : end.question ?? fetchCount
            end.question = question
            end.told = fetch
            end.spokeAt = now
            post(
                .word(FollowerUpdate(fetch: fetch, question: question), stream: number), .up,
                on: number)
        } else if now - end.spokeAt >= Self.beat {
            end.spokeAt = now
            post(.word(nil, stream: number), .up, on: number)
        }
        replicas[id]?.following = end
    }

    func receive(_ reply: LeaderReply, on number: Int) {
        let id = streams[number].follower
        guard let replica = replicas[id], replica.isUp else { return }
        if brokenRule != .lateAnswersCount {
            // The follower has since opened another stream or sent another fetch.
            guard replica.following.stream == number, replica.following.question == reply.question
            else { return }
        }
        guard let answer = reply.answer else {
            replicas[id]?.following.question = nil
            return
        }
        // A high watermark update alone leaves the fetch outstanding.
        if answer.content != .batches(nil) { replicas[id]?.following.question = nil }
        receive(answer, reply.entries, at: id)
    }

    // MARK: The leader's end

    func handleUpdate(_ word: FollowerUpdate?, on number: Int) {
        let stream = streams[number]
        let (id, follower) = (stream.leader, stream.follower)
        guard let replica = replicas[id], replica.isUp, replica.incarnation == stream.incarnation,
            // Ignore late messages from an older stream.
            number >= replica.streams[follower, default: 0]
        else { return }
        replicas[id]?.streams[follower] = number
        streams[number].lastContactAt = now
        guard let word else { return handleHeartbeat(of: follower, at: id) }
        var refusal: LeaderReply? = LeaderReply(question: word.question)
        withLeader(id) { [now] leader, replica in
            let known = replica.followed[follower].flatMap { $0.stream == number ? $0 : nil }
            let asks = known.map { $0.isAsking || $0.word.question != word.question } ?? true
            let (verdict, effects) = leader.fetched(
                word.fetch, epochEnd: replica.log.epochEnd, now: now)
            guard verdict == .serve else {
                // The response to its last fetch is still in flight.
                guard asks else {
                    refusal = nil
                    return effects
                }
                refusal?.answer = answer(to: word.fetch, verdict, by: leader, replica.log)?.0
                replica.followed[follower]?.isAsking = false
                return effects
            }
            refusal = nil
            replica.reportedDurableEnds[follower] = min(word.fetch.durableEnd, word.fetch.position)
            var place =
                known
                ?? FollowerStreamState(
                    stream: number, word: word, isAsking: true, sentEnd: word.fetch.position)
            let toldHighWatermark = place.word.fetch.highWatermark
            let isSameQuestion = place.word.question == word.question
            place.word = word
            if isSameQuestion {
                place.word.fetch.highWatermark = max(toldHighWatermark, word.fetch.highWatermark)
            }
            place.isAsking = asks
            replica.followed[follower] = place
            return effects
        }
        if let refusal { post(.reply(refusal, stream: number), .down, on: number) }
    }

    /// Sends updates to the followers with an outstanding fetch.
    func updateFollowers(of id: NodeID) {
        guard let replica = replicas[id], case .leader(let leader) = replica.role else { return }
        for (follower, place) in replica.followed.sorted(by: { $0.key < $1.key })
        where place.isAsking && !isThrottled(follower, by: leader) {
            let fetch = place.word.fetch
            var reply = LeaderReply(question: place.word.question)
            if leader.hasProgress(of: follower) {
                guard leader.hasUpdate(for: fetch),
                    let (answer, entries) = answer(to: fetch, .serve, by: leader, replica.log)
                else { continue }
                reply.answer = answer
                reply.entries = entries
            }
            // Otherwise its progress was reset, and it must report it again.
            replicas[id]?.followed[follower]?.word.fetch.highWatermark = leader.highWatermark
            if reply.answer?.content != .batches(nil) {
                replicas[id]?.followed[follower]?.isAsking = false
                replicas[id]?.followed[follower]?.sentEnd =
                    fetch.position + Int64(reply.entries.count)
            }
            post(.reply(reply, stream: place.stream), .down, on: place.stream)
        }
    }

    /// When the follower was last known to be connected, with its last fetch still current.
    func lastContact(of follower: NodeID, by leader: Replica) -> MonotonicTime? {
        guard let place = leader.followed[follower] else { return nil }
        return brokenRule == .deadStreamsBeat ? now : streams[place.stream].lastContactAt
    }

    /// A heartbeat proves only liveness, unless a rule is broken.
    private func handleHeartbeat(of follower: NodeID, at id: NodeID) {
        withLeader(id) { [now, brokenRule] leader, replica in
            guard let place = replica.followed[follower] else { return [] }
            let isMember = leader.assignment.isr.contains(follower)
            let end: Offset
            switch brokenRule {
            case .beatsConfirmRecords? where isMember: end = place.sentEnd
            case .beatsAdmit? where !isMember: end = replica.log.end
            default: return []
            }
            guard end > 0 else { return [] }
            var fetch = place.word.fetch
            fetch.position = end
            fetch.durableEnd = end
            fetch.lastFetchedEpoch = replica.log.entries[Int(end.rawValue) - 1].epoch
            return leader.fetched(fetch, epochEnd: replica.log.epochEnd, now: now).effects
        }
    }

    /// Builds the leader's response; `nil` if it does not serve the follower.
    func answer(
        to fetch: FollowerFetch, _ verdict: FollowerFetchDecision, by leader: PartitionLeader,
        _ log: SimulatedLog
    ) -> (PartitionFollower.Response, [SimulatedLog.Entry])? {
        var answer = PartitionFollower.Response(
            leaderEpoch: leader.leaderEpoch, fetchOffset: fetch.position,
            lastFetchedEpoch: fetch.lastFetchedEpoch,
            highWatermark: leader.highWatermark, logStartOffset: 0, content: .batches(nil))
        var entries: [SimulatedLog.Entry] = []
        switch verdict {
        case .refused(.offsetOutOfRange): answer.content = .outOfRange
        case .refused: return nil
        case .diverging(let end): answer.content = .diverging(end)
        case .serve:
            entries = log.entries(
                from: fetch.position, count: Int.random(in: 1...20, using: &generator))
            if let first = entries.first, let last = entries.last {
                answer.content = .batches(
                    .init(
                        baseOffset: fetch.position,
                        endOffset: fetch.position + Int64(entries.count),
                        firstEpoch: first.epoch, lastEpoch: last.epoch))
            }
        }
        return (answer, entries)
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
