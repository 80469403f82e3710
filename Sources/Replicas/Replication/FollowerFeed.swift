import DequeModule
import Essentials
import NIOCore
import NodeCore
import Replication

/// The part of a `FollowerStream` that serves the partitions of one event loop.
///
/// A partition is checked only when the follower fetches or the partition changes, and the responses of one turn of the
/// loop are sent together. Replicas that are being added get the remaining capacity; see `serveThrottled`.
package final class FollowerFeed: @unchecked Sendable {
    // Sendable: created on the stream's event loop, and then used on the shard's only.

    /// A follower's update for one partition.
    struct Update: Sendable {
        var replica: Replica
        var fetch: FollowerFetch
        var fetchID: UInt64
        var isLeaving: Bool
        var credit: Int
    }

    package let stream: FollowerStream
    let shard: ReplicaShard
    private(set) var isClosed = false
    /// The partitions that may have data to send, and whose last response was small.
    private var ready = Deque<FollowedPartition>()
    /// Those whose last response was large, queued apart so that a single record does not wait behind them.
    private var readyLarge = Deque<FollowedPartition>()
    /// The number of small responses since the last large one.
    private var smallSinceLarge = 0
    /// The partitions where only the high watermark or the log start offset has moved.
    private var pendingHighWatermarkUpdates: [FollowedPartition] = []
    private var isSendScheduled = false
    /// The partitions whose replica on the follower is being added, and so is throttled.
    private var throttled = Deque<FollowedPartition>()
    /// The throttle's grant for the next response to one of them.
    private var throttleReservation: ReplicationThrottle.Reservation?
    private var lastThrottledResponseAt = MonotonicTime.zero
    private var isThrottleTimerScheduled = false
    /// The bytes of responses that the connection may not have sent yet.
    private(set) var unsentBytes = 0
    private var maxBytes = 0

    /// How long a high watermark update waits for records to be sent with.
    private static let highWatermarkDelay = Duration.milliseconds(5)
    /// The limit of one message, unless a batch is larger; later responses wait until it has arrived.
    private static let messageBytes = 1 << 20
    /// The limit of `unsentBytes`, whatever the follower allows; more would only delay later responses.
    private static let unsentLimit = 2 << 20
    /// A response with more record bytes than this is large.
    private static let largeBytes = 64 << 10
    /// A large response is served after this many small ones, so that it cannot starve.
    private static let maxSmallBeforeLarge = 64
    /// The connection's event loop reports sent bytes in steps of this size, and not after each message.
    static let creditStep = 256 << 10
    /// A throttled replica is served after this long even if other partitions always have data.
    private static let maxThrottledDelay = Duration.milliseconds(250)
    /// The approximate size of a response without its records.
    private static let responseOverheadBytes = 96

    init(of stream: FollowerStream, from shard: ReplicaShard) {
        self.stream = stream
        self.shard = shard
    }

    var eventLoop: any EventLoop { shard.eventLoop }

    // MARK: Requests

    /// - Parameter maxBytes: the limit of unsent bytes for this event loop.
    func handle(_ updates: [Update], maxBytes: Int) {
        eventLoop.preconditionInEventLoop()
        guard !isClosed, !stream.isSuperseded else { return }
        self.maxBytes = min(max(maxBytes, 2 * Self.creditStep), Self.unsentLimit)
        var rejections: [FollowerResponse] = []
        for update in updates {
            if let rejection = handle(update) { rejections.append(rejection) }
        }
        deliver(rejections)
        sendReadyResponses()
    }

    /// - Returns: the response, if the update is a fetch that cannot be served.
    private func handle(_ update: Update) -> FollowerResponse? {
        let replica = update.replica
        let existing = replica.leader?.follower(stream.follower).flatMap {
            $0.feed === self ? $0 : nil
        }
        guard !update.isLeaving else {
            if let existing { replica.leader?.remove(existing) }
            return nil
        }
        // A follower repeats a fetch id until the last response arrives; that must not reopen the fetch.
        let isFetch = existing.map { $0.isFetchPending || $0.fetchID != update.fetchID } ?? true
        if var rejection = replica.followerFetched(update.fetch) {
            guard isFetch else { return nil }
            existing?.isFetchPending = false
            rejection.fetchID = update.fetchID
            return rejection
        }
        guard isFetch else { return nil }
        guard let leader = replica.leader else {
            // Processing the update has ended the leadership.
            var rejection = FollowerResponse.failure(replica.id, update.fetch, .notLeaderOrFollower)
            rejection.fetchID = update.fetchID
            return rejection
        }
        let cursor = FollowerCursor(update.fetch, credit: update.credit)
        let partition = existing ?? FollowedPartition(replica, feed: self, cursor: cursor)
        if existing == nil { leader.add(partition) }
        let isReport = existing?.fetchID == update.fetchID
        if isReport { partition.cursor.reported(update.fetch) } else { partition.cursor = cursor }
        partition.fetchID = update.fetchID
        partition.isFetchPending = true
        if !isReport || partition.cursor.next.position < leader.core.logEndOffset {
            partition.markReady()
        } else if leader.core.hasUpdate(for: partition.cursor.next) {
            // Checking the partition now would send the high watermark without its delay.
            partition.highWatermarkMoved()
        }
        return nil
    }

    // MARK: Responses

    /// Queues a partition that may have data, to be served at the end of this turn of the event loop.
    fileprivate func markReady(_ partition: FollowedPartition) {
        guard !isClosed, partition.isFetchPending, partition.queue != .ready else { return }
        let isCopying = partition.replica.leader?.core.isCopying(stream.follower) ?? false
        guard !isCopying || partition.queue != .throttled else { return }
        partition.queue = isCopying ? .throttled : .ready
        if isCopying {
            throttled.append(partition)
        } else if partition.sentBytes > Self.largeBytes {
            readyLarge.append(partition)
        } else {
            ready.append(partition)
        }
        scheduleSend()
    }

    private var hasReady: Bool { !ready.isEmpty || !readyLarge.isEmpty }

    private func takeReady() -> FollowedPartition? {
        if ready.isEmpty || smallSinceLarge >= Self.maxSmallBeforeLarge,
            let partition = readyLarge.popFirst()
        {
            smallSinceLarge = 0
            return partition
        }
        smallSinceLarge += 1
        return ready.popFirst()
    }

    fileprivate func highWatermarkMoved(_ partition: FollowedPartition) {
        guard !isClosed, partition.isFetchPending, !partition.hasPendingHighWatermarkUpdate else {
            return
        }
        partition.hasPendingHighWatermarkUpdate = true
        pendingHighWatermarkUpdates.append(partition)
        if pendingHighWatermarkUpdates.count == 1 { scheduleHighWatermarkUpdates() }
    }

    private func scheduleHighWatermarkUpdates() {
        eventLoop.scheduleTask(in: .nanoseconds(Self.highWatermarkDelay.nanoseconds)) {
            self.sendHighWatermarkUpdates()
        }
    }

    private func sendHighWatermarkUpdates() {
        let limit = shard.now - Self.highWatermarkDelay
        // If records were sent recently, more are likely to follow and carry the high watermark.
        let due = pendingHighWatermarkUpdates.filter { $0.sentAt <= limit }
        pendingHighWatermarkUpdates.removeAll { $0.sentAt <= limit }
        if !pendingHighWatermarkUpdates.isEmpty { scheduleHighWatermarkUpdates() }
        for partition in due { partition.markReady() }
        sendReadyResponses()
        for partition in due { partition.hasPendingHighWatermarkUpdate = false }
    }

    private func scheduleSend() {
        guard !isSendScheduled else { return }
        isSendScheduled = true
        eventLoop.execute {
            self.isSendScheduled = false
            self.sendReadyResponses()
        }
    }

    /// Credits the bytes that the connection has sent.
    func sent(_ bytes: Int) {
        eventLoop.preconditionInEventLoop()
        unsentBytes -= bytes
        if hasReady || !throttled.isEmpty { scheduleSend() }
    }

    private func sendReadyResponses() {
        serveThrottled()
        var responses: [FollowerResponse] = []
        var bytes = 0
        while !isClosed, bytes < Self.messageBytes, unsentBytes + bytes < maxBytes,
            let partition = takeReady()
        {
            partition.queue = nil
            let budget = min(Self.messageBytes, maxBytes - unsentBytes) - bytes
            guard let response = response(for: partition, maxBytes: budget) else { continue }
            bytes += response.content.byteCount + Self.responseOverheadBytes
            responses.append(response)
        }
        deliver(responses)
        if hasReady, unsentBytes < maxBytes { scheduleSend() }
        serveThrottled()
        shard.wakeFollowerReads()
    }

    /// Serves the replicas that are being added, one at a time and within the throttle, while the stream is nearly
    /// idle.
    private func serveThrottled() {
        while !isClosed, let partition = throttled.first {
            // P22: a replica that writes now wait for has moved to the unthrottled queue.
            guard partition.queue == .throttled else {
                throttled.removeFirst()
                continue
            }
            let now = shard.now
            let isFree = !hasReady && unsentBytes < 2 * Self.creditStep
            guard unsentBytes < maxBytes,
                isFree || lastThrottledResponseAt + Self.maxThrottledDelay < now
            else {
                return
            }
            let throttle = stream.throttle
            let reservation = throttleReservation ?? throttle.reserve(now: now)
            throttleReservation = reservation
            let delay = throttle.wait(for: reservation, now: now)
            guard delay == .zero else { return serveThrottled(in: delay) }
            throttled.removeFirst()
            partition.queue = nil
            guard let response = response(for: partition, maxBytes: reservation.bytes) else {
                settleThrottleReservation(copied: 0)
                continue
            }
            let progress = partition.replica.leader.map {
                CatchUpProgress(offset: response.fetchOffset, end: $0.core.logEndOffset)
            }
            settleThrottleReservation(
                copied: response.content.byteCount,
                isOutpaced: progress?.isOutpaced(since: partition.catchUpProgress) ?? false)
            partition.catchUpProgress = progress
            lastThrottledResponseAt = now
            deliver([response])
        }
    }

    private func settleThrottleReservation(copied bytes: Int, isOutpaced: Bool = false) {
        guard let reservation = throttleReservation else { return }
        throttleReservation = nil
        stream.throttle.settle(reservation, copied: bytes, isOutpaced: isOutpaced)
    }

    private func serveThrottled(in delay: Duration) {
        guard !isThrottleTimerScheduled else { return }
        isThrottleTimerScheduled = true
        let delay = min(delay, Self.maxThrottledDelay)
        eventLoop.scheduleTask(in: .nanoseconds(delay.nanoseconds)) {
            self.isThrottleTimerScheduled = false
            self.serveThrottled()
        }
    }

    private func response(for partition: FollowedPartition, maxBytes: Int) -> FollowerResponse? {
        guard partition.isFetchPending,
            var response = partition.replica.response(for: partition, maxBytes: maxBytes)
        else { return nil }
        response.fetchID = partition.fetchID
        guard case .batches(let bytes) = response.content, let leader = partition.replica.leader
        else {
            partition.isFetchPending = false
            return response
        }
        guard bytes.readableBytes > 0 else {
            guard partition.hasPendingHighWatermarkUpdate else {
                highWatermarkMoved(partition)
                return nil
            }
            partition.cursor.sentOffsets(of: leader.core)
            return response
        }
        partition.sentBytes = bytes.readableBytes
        partition.sentAt = shard.now
        response.keepsFetchOpen = partition.cursor.sentRecords(
            upTo: response.endOffset, bytes: bytes.readableBytes, by: leader.core)
        partition.isFetchPending = response.keepsFetchOpen
        if response.hasMore { partition.markReady() }
        return response
    }

    private func deliver(_ responses: [FollowerResponse]) {
        guard !responses.isEmpty else { return }
        let size = responses.reduce(0) { $0 + $1.content.byteCount + Self.responseOverheadBytes }
        unsentBytes += size
        stream.eventLoop.executeInlineOrEnqueue {
            self.stream.deliver(responses, size: size, from: self.shard)
        }
    }

    func end() {
        eventLoop.preconditionInEventLoop()
        isClosed = true
        settleThrottleReservation(copied: 0)
        ready = []
        readyLarge = []
        throttled = []
        pendingHighWatermarkUpdates = []
        shard.endWaiting(for: self)
    }
}

/// A leader's fetch state for one follower and partition; used on the replica's event loop only.
///
/// It outlives its stream, so that the leader still knows the follower's last contact.
package final class FollowedPartition {
    /// The queue of its feed in which a partition waits for a response.
    fileprivate enum Queue {
        /// `ready` or `readyLarge`.
        case ready
        /// The throttled queue; its entry is skipped if the partition has moved to `ready` since.
        case throttled
    }

    let replica: Replica
    package let feed: FollowerFeed
    var cursor: FollowerCursor
    var fetchID: UInt64 = 0
    var isFetchPending = false
    /// Whether it is in its shard's queue for a disk read, which is independent of `queue`.
    var isAwaitingRead = false
    fileprivate var queue: Queue?
    /// Whether a high watermark update is being delayed, or is due now, which is independent of `queue`.
    fileprivate var hasPendingHighWatermarkUpdate = false
    /// The time and the size of the last response with records.
    fileprivate var sentAt = MonotonicTime.zero
    fileprivate var sentBytes = 0
    fileprivate var catchUpProgress: CatchUpProgress?

    init(_ replica: Replica, feed: FollowerFeed, cursor: FollowerCursor) {
        self.replica = replica
        self.feed = feed
        self.cursor = cursor
    }

    var follower: NodeID { cursor.next.follower }

    func markReady() { feed.markReady(self) }

    func highWatermarkMoved() { feed.highWatermarkMoved(self) }
}
