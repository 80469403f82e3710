import Essentials
import NIOCore

/// When the replicas of one fetcher that are being added may ask their leader for more.
///
/// A few of them copy at a time, and no faster than the broker is to copy. Used on the fetcher's loop only.
final class CopyTurns {
    private var waves = CopyWaves()
    private let throttle: CopyThrottle
    private let eventLoop: any EventLoop
    private let ask: (TopicPartition) -> Void
    /// Who has a place and wants to ask.
    private var next: [TopicPartition] = []
    /// The turns of those, and of those that have asked.
    private var turns: [TopicPartition: CopyThrottle.Turn] = [:]
    private var progress: [TopicPartition: CopyProgress] = [:]
    private var timer: Scheduled<Void>?

    /// The rate may change, and a leader fall silent, while somebody waits.
    private static let longestPause = Duration.milliseconds(250)
    private static let shortestPause = Duration.milliseconds(1)

    /// - Parameter ask: called when it is a replica's turn.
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

    /// - Returns: whether the replica wanted to ask, and was to wait.
    @discardableResult
    func remove(_ replica: TopicPartition) -> Bool {
        guard waves.contains(replica) else { return false }
        let wantedToAsk = waves.isWaiting(replica) || next.contains(replica)
        waves.remove(replica)
        progress[replica] = nil
        giveUp(replica)
        return wantedToAsk
    }

    /// The replica can't go on now, and will want to again.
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

    /// The connection is lost, and with it every question.
    func restAll() {
        waves.restAll()
        next = []
        for turn in turns.values { throttle.settle(turn, copied: 0) }
        turns = [:]
        timer?.cancel()
        timer = nil
    }

    /// The replica has its answer, of so many bytes of records, to what it asked at `place`.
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

    /// The replica wants to ask, and does when it is its turn, which may be at once.
    ///
    /// - Parameter hasBegun: whether it has some of the log already.
    func want(_ replica: TopicPartition, hasBegun: Bool) {
        if waves.want(replica, hasBegun: hasBegun), !next.contains(replica) {
            next.append(replica)
        }
        look()
    }

    /// Lets those ask whose turn it is.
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
