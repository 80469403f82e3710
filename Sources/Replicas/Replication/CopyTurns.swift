import Essentials
import NIOCore

/// Schedules the fetches of one fetcher's adding replicas: a few at a time, within the replication throttle.
///
/// Confined to the fetcher's event loop.
final class CopyTurns {
    private var waves = CopyWaves()
    private let throttle: CopyThrottle
    private let eventLoop: any EventLoop
    private let ask: (TopicPartition) -> Void
    /// The replicas that hold a slot and are ready to fetch.
    private var next: [TopicPartition] = []
    /// The reservations of those replicas and of in-flight fetches.
    private var turns: [TopicPartition: CopyThrottle.Turn] = [:]
    private var progress: [TopicPartition: CopyProgress] = [:]
    private var timer: Scheduled<Void>?

    /// Bounds the wait, because the rate may change or a fetch may time out meanwhile.
    private static let longestPause = Duration.milliseconds(250)
    private static let shortestPause = Duration.milliseconds(1)

    /// - Parameter fetch: called when a replica may fetch.
    init(
        _ throttle: CopyThrottle, on eventLoop: any EventLoop,
        ask: @escaping (TopicPartition) -> Void
    ) {
        self.throttle = throttle
        self.eventLoop = eventLoop
        self.ask = ask
    }

    private var now: MonotonicTime {
        MonotonicTime(nanoseconds: Int64(clamping: eventLoop.now.uptimeNanoseconds))
    }

    func contains(_ replica: TopicPartition) -> Bool { waves.contains(replica) }

    func add(_ replica: TopicPartition) { waves.add(replica) }

    /// - Returns: whether the replica was waiting to fetch.
    @discardableResult
    func remove(_ replica: TopicPartition) -> Bool {
        guard waves.contains(replica) else { return false }
        let wantedToAsk = waves.isWaiting(replica) || next.contains(replica)
        waves.remove(replica)
        progress[replica] = nil
        giveUp(replica)
        return wantedToAsk
    }

    /// Releases the slot and reservation of a replica that will retry later.
    func failed(_ replica: TopicPartition) {
        guard waves.contains(replica) else { return }
        waves.rest(replica)
        giveUp(replica)
    }

    private func giveUp(_ replica: TopicPartition) {
        next.removeAll { $0 == replica }
        if let turn = turns.removeValue(forKey: replica) { throttle.settle(turn, copied: 0) }
        look()
    }

    /// Releases all slots and reservations after the connection was lost.
    func restAll() {
        waves.restAll()
        next = []
        for turn in turns.values { throttle.settle(turn, copied: 0) }
        turns = [:]
        timer?.cancel()
        timer = nil
    }

    /// Records a fetch response with `bytes` of records.
    func received(
        _ replica: TopicPartition, bytes: Int, hasMore: Bool, at place: CopyProgress
    ) {
        guard waves.contains(replica) else { return }
        throttle.settle(
            turns.removeValue(forKey: replica), copied: bytes,
            isOutrun: place.isOutrun(since: progress.updateValue(place, forKey: replica)))
        waves.received(replica, hasMore: hasMore, at: place, now: now)
        look()
    }

    /// Queues a fetch for the replica, which may start immediately.
    ///
    /// - Parameter hasStarted: whether the replica already has part of the log.
    func want(_ replica: TopicPartition, hasBegun: Bool) {
        if waves.want(replica, hasBegun: hasBegun), !next.contains(replica) {
            next.append(replica)
        }
        look()
    }

    /// Starts the fetches that are due, and sets the timer for the rest.
    private func look() {
        guard waves.isAnyWaiting || !next.isEmpty else { return }
        let now = self.now
        next += waves.begin(now: now)
        var pause = Self.longestPause
        var due: [TopicPartition] = []
        next.removeAll { replica in
            if !waves.keepsUp(replica) {
                let turn = turns[replica] ?? throttle.takeTurn(now: now)
                turns[replica] = turn
                let wait = throttle.wait(for: turn, now: now)
                guard wait == .zero else {
                    pause = min(pause, wait)
                    return false
                }
            }
            due.append(replica)
            return true
        }
        for replica in due {
            waves.asked(replica, now: now)
            ask(replica)
        }
        timer?.cancel()
        timer = nil
        guard !next.isEmpty || waves.isAnyWaiting else { return }
        timer = eventLoop.assumeIsolated().scheduleTask(
            in: .nanoseconds(max(pause, Self.shortestPause).nanoseconds)
        ) { self.look() }
    }
}
