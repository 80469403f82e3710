import DequeModule
import Essentials
import NIOCore
import NodeCore
import Replication

/// One event loop's share of a `FollowerStream`: looks for news where something has happened, and nowhere else.
///
/// On that loop only. A partition is looked at when the follower asks, and when something is new there; all that is
/// found in one turn of the loop goes out together. Replicas that are being added get what is left: see `answerCopies`.
package final class FollowerFeed: @unchecked Sendable {
    // Sendable: made by the stream's loop and then touched on the shard's only.

    /// What a follower says of one partition here.
    struct Word: Sendable {
        var replica: Replica
        var fetch: FollowerFetch
        var question: UInt64
        var isLeaving: Bool
    }

    package let stream: FollowerStream
    let shard: ReplicaShard
    private(set) var isOver = false
    /// Partitions where there may be something for the follower, and a little at a time lately.
    private var ready = Deque<FollowedPartition>()
    /// Those where it was much: a single record does not wait behind them.
    private var readyLarge = Deque<FollowedPartition>()
    /// How many turns the others had since one of them had its own.
    private var turnsBefore = 0
    /// Those where only the high watermark or the log start has moved.
    private var patient: [FollowedPartition] = []
    private var isCollecting = false
    /// Partitions whose replica at the follower is being added, so that no client waits for it.
    private var copies = Deque<FollowedPartition>()
    /// When the next answer to one of them may go out.
    private var copyTurn: CopyThrottle.Turn?
    private var copiedAt = MonotonicTime.zero
    private var isCopyingLater = false
    /// Bytes that were found and may still wait to be sent.
    private(set) var unsentBytes = 0
    private var maxBytes = 0

    /// A newer high watermark waits so long for records to travel with.
    private static let highWatermarkDelay = Duration.milliseconds(5)
    /// The most in one message, unless a batch is larger: what comes next waits until the follower has all of it.
    private static let messageBytes = 1 << 20
    /// So much waits to be sent at most, whatever the follower allows: more would only hold up what comes next.
    private static let unsentLimit = 2 << 20
    /// An answer with more record bytes is a large one.
    private static let largeBytes = 64 << 10
    /// After so many small answers a large one has its turn, so that they do not hold it up for ever.
    private static let turnsBeforeLarge = 64
    /// After so many bytes the connection's loop says that they are sent: it need not after each message.
    static let creditStep = 256 << 10
    /// Where others always have something, one that is being added gets something after so long all the same.
    private static let copyPatience = Duration.milliseconds(250)
    /// About what an answer takes up without its records.
    private static let answerBytes = 96

    init(of stream: FollowerStream, from shard: ReplicaShard) {
        self.stream = stream
        self.shard = shard
    }

    var eventLoop: any EventLoop { shard.eventLoop }

    // MARK: What the follower says

    /// - Parameter maxBytes: the most that may wait to be sent from this loop.
    func take(_ words: [Word], maxBytes: Int) {
        eventLoop.preconditionInEventLoop()
        guard !isOver, !stream.isSuperseded else { return }
        self.maxBytes = min(max(maxBytes, 2 * Self.creditStep), Self.unsentLimit)
        var refusals: [FollowerAnswer] = []
        for word in words {
            if let refusal = take(word) { refusals.append(refusal) }
        }
        deliver(refusals)
        collect()
    }

    /// - Returns: why the follower gets nothing, if it has asked.
    private func take(_ word: Word) -> FollowerAnswer? {
        let replica = word.replica
        let known = replica.leader?.follower(stream.follower).flatMap {
            $0.feed === self ? $0 : nil
        }
        guard !word.isLeaving else {
            if let known { replica.leader?.remove(known) }
            return nil
        }
        // A follower repeats a question until the answer has reached it; that is not answered twice.
        let asks = known.map { $0.isAsking || $0.question != word.question } ?? true
        if var refusal = replica.followerFetched(word.fetch) {
            guard asks else { return nil }
            known?.isAsking = false
            refusal.question = word.question
            return refusal
        }
        guard asks else { return nil }
        guard let leader = replica.leader else {
            // What the follower told has ended the leadership.
            var refusal = FollowerAnswer.failure(replica.id, word.fetch, .notLeaderOrFollower)
            refusal.question = word.question
            return refusal
        }
        let partition = known ?? FollowedPartition(replica, feed: self, fetch: word.fetch)
        if known == nil { leader.add(partition) }
        let toldHighWatermark = partition.fetch.highWatermark
        partition.fetch = word.fetch
        if partition.question == word.question {
            // The follower may have sent its high watermark before it received the newer one from here.
            partition.fetch.highWatermark = max(toldHighWatermark, word.fetch.highWatermark)
        }
        partition.question = word.question
        partition.isAsking = true
        partition.newsArrived()
        return nil
    }

    // MARK: What there is for it

    /// Something may be there for the follower; it goes out at the end of this turn of the loop.
    fileprivate func newsArrived(_ partition: FollowedPartition) {
        guard !isOver, partition.isAsking, partition.queue != .ready else { return }
        let isCopying = partition.replica.leader?.core.isCopying(stream.follower) ?? false
        guard !isCopying || partition.queue != .copies else { return }
        partition.queue = isCopying ? .copies : .ready
        if isCopying {
            copies.append(partition)
        } else if partition.sentBytes > Self.largeBytes {
            readyLarge.append(partition)
        } else {
            ready.append(partition)
        }
        collectSoon()
    }

    private var hasReady: Bool { !ready.isEmpty || !readyLarge.isEmpty }

    private func takeReady() -> FollowedPartition? {
        if ready.isEmpty || turnsBefore >= Self.turnsBeforeLarge,
            let partition = readyLarge.popFirst()
        {
            turnsBefore = 0
            return partition
        }
        turnsBefore += 1
        return ready.popFirst()
    }

    fileprivate func highWatermarkMoved(_ partition: FollowedPartition) {
        guard !isOver, partition.isAsking, !partition.isPatient else { return }
        partition.isPatient = true
        patient.append(partition)
        if patient.count == 1 { awaitRecords() }
    }

    private func awaitRecords() {
        eventLoop.scheduleTask(in: .nanoseconds(Self.highWatermarkDelay.nanoseconds)) {
            self.endPatience()
        }
    }

    private func endPatience() {
        let limit = shard.now - Self.highWatermarkDelay
        // Where records have gone out since, the next ones, which take it along, are likely on their way.
        let due = patient.filter { $0.sentAt <= limit }
        patient.removeAll { $0.sentAt <= limit }
        if !patient.isEmpty { awaitRecords() }
        for partition in due { partition.newsArrived() }
        collect()
        for partition in due { partition.isPatient = false }
    }

    private func collectSoon() {
        guard !isCollecting else { return }
        isCollecting = true
        eventLoop.execute {
            self.isCollecting = false
            self.collect()
        }
    }

    /// The connection has taken so many bytes.
    func sent(_ bytes: Int) {
        eventLoop.preconditionInEventLoop()
        unsentBytes -= bytes
        if hasReady || !copies.isEmpty { collectSoon() }
    }

    private func collect() {
        answerCopies()
        var answers: [FollowerAnswer] = []
        var bytes = 0
        while !isOver, bytes < Self.messageBytes, unsentBytes + bytes < maxBytes,
            let partition = takeReady()
        {
            partition.queue = nil
            let room = min(Self.messageBytes, maxBytes - unsentBytes) - bytes
            guard let answer = answer(for: partition, maxBytes: room) else { continue }
            bytes += answer.content.byteCount + Self.answerBytes
            if !answer.content.isEmpty {
                partition.sentBytes = answer.content.byteCount
                partition.sentAt = shard.now
            }
            answers.append(answer)
        }
        deliver(answers)
        if hasReady, unsentBytes < maxBytes { collectSoon() }
        answerCopies()
        shard.wakeFollowerReads()
    }

    /// Answers replicas that are being added: one at a time, while no other waits and little is on its way, so that
    /// what comes for others is not behind much, and no faster than is set.
    private func answerCopies() {
        while !isOver, let partition = copies.first {
            // Otherwise clients wait for it by now, and it is among the others.
            guard partition.queue == .copies else {
                copies.removeFirst()
                continue
            }
            let now = shard.now
            let isFree = !hasReady && unsentBytes < 2 * Self.creditStep
            guard unsentBytes < maxBytes, isFree || copiedAt + Self.copyPatience < now else {
                return
            }
            let throttle = stream.copyThrottle
            let turn = copyTurn ?? throttle.takeTurn(now: now)
            copyTurn = turn
            let pause = throttle.wait(for: turn, now: now)
            guard pause == .zero else { return answerCopies(in: pause) }
            copies.removeFirst()
            partition.queue = nil
            guard let answer = answer(for: partition, maxBytes: turn.bytes) else {
                endCopyTurn(copied: 0)
                continue
            }
            let progress = partition.replica.leader.map {
                CopyProgress(offset: answer.fetchOffset, end: $0.core.logEndOffset)
            }
            endCopyTurn(
                copied: answer.content.byteCount,
                isOutrun: progress?.isOutrun(since: partition.copyProgress) ?? false)
            partition.copyProgress = progress
            copiedAt = now
            deliver([answer])
        }
    }

    private func endCopyTurn(copied bytes: Int, isOutrun: Bool = false) {
        guard let turn = copyTurn else { return }
        copyTurn = nil
        stream.copyThrottle.settle(turn, copied: bytes, isOutrun: isOutrun)
    }

    private func answerCopies(in pause: Duration) {
        guard !isCopyingLater else { return }
        isCopyingLater = true
        let pause = min(pause, Self.copyPatience)
        eventLoop.scheduleTask(in: .nanoseconds(pause.nanoseconds)) {
            self.isCopyingLater = false
            self.answerCopies()
        }
    }

    private func answer(for partition: FollowedPartition, maxBytes: Int) -> FollowerAnswer? {
        guard partition.isAsking,
            var answer = partition.replica.news(for: partition, maxBytes: maxBytes)
        else { return nil }
        if answer.content.isEmpty {
            guard partition.isPatient else {
                highWatermarkMoved(partition)
                return nil
            }
            // The follower need not say that it has heard this.
            partition.fetch.highWatermark = answer.highWatermark
            partition.fetch.logStartOffset = answer.logStartOffset
        } else {
            partition.isAsking = false
        }
        answer.question = partition.question
        return answer
    }

    private func deliver(_ answers: [FollowerAnswer]) {
        guard !answers.isEmpty else { return }
        let size = answers.reduce(0) { $0 + $1.content.byteCount + Self.answerBytes }
        unsentBytes += size
        stream.eventLoop.runNow { self.stream.deliver(answers, size: size, from: self.shard) }
    }

    func end() {
        eventLoop.preconditionInEventLoop()
        isOver = true
        endCopyTurn(copied: 0)
        ready = []
        readyLarge = []
        copies = []
        patient = []
        shard.endWaiting(for: self)
    }
}

/// One follower's place in one partition, as its leader knows it; on the replica's event loop only.
///
/// It outlives its stream, so that the leader still knows when the follower was last heard of.
package final class FollowedPartition {
    /// The queue of its feed in which a partition waits for a response.
    fileprivate enum Queue {
        /// `ready` or `readyLarge`.
        case ready
        /// The throttled queue; its entry is skipped if the partition has moved to `ready` since.
        case copies
    }

    let replica: Replica
    package let feed: FollowerFeed
    /// What the follower told last, and what it was told since.
    var fetch: FollowerFetch
    var question: UInt64 = 0
    /// Whether the follower waits for an answer.
    var isAsking = false
    /// Whether it is in its shard's queue for a disk read, which is independent of `queue`.
    var isAwaitingRead = false
    fileprivate var queue: Queue?
    /// Whether a high watermark update is being delayed, or is due now, which is independent of `queue`.
    fileprivate var isPatient = false
    /// The time and the size of the last response with records.
    fileprivate var sentAt = MonotonicTime.zero
    fileprivate var sentBytes = 0
    fileprivate var copyProgress: CopyProgress?

    init(_ replica: Replica, feed: FollowerFeed, fetch: FollowerFetch) {
        self.replica = replica
        self.feed = feed
        self.fetch = fetch
    }

    var follower: NodeID { fetch.follower }

    func newsArrived() { feed.newsArrived(self) }

    func highWatermarkMoved() { feed.highWatermarkMoved(self) }
}
