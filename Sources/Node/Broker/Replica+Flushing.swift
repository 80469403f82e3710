import Configuration
import Essentials
import NIOCore
import Replication
import Storage

/// How a replica's log becomes durable.
struct LogFlushes {
    private enum State {
        case idle
        /// A flush has ended that does not cover everything.
        case needed
        case flushing
        /// A flush is under way that does not cover everything.
        case flushingAndNeeded
    }

    private var state = State.idle
    /// Whether one begins at the end of this turn of the event loop.
    var isDue = false
    /// What waits until everything below an offset is durable here, or can't become so in this role.
    private var waiters: [(end: Offset, body: () -> Void)] = []
    /// When a flush began last; under `flush.policy=interval` the next one is due some time after that.
    var lastInterval = MonotonicTime.zero
    /// Where the flush that began last ends.
    private var requestedEnd: Offset = 0

    /// Whether a flush may begin now; if not, another one follows the present one.
    ///
    /// One at a time: whatever is appended meanwhile is covered by the next, all at once.
    mutating func begin() -> Bool {
        switch state {
        case .idle, .needed:
            state = .flushing
            return true
        case .flushing, .flushingAndNeeded:
            state = .flushingAndNeeded
            return false
        }
    }

    mutating func ended() {
        switch state {
        case .idle, .flushing: state = .idle
        case .needed, .flushingAndNeeded: state = .needed
        }
    }

    /// Whether something was appended that no flush covers, and none has begun since.
    var isNeeded: Bool {
        if case .needed = state { true } else { false }
    }

    mutating func opened(_ log: Log, now: MonotonicTime) {
        lastInterval = now
        requestedEnd = log.durableOffset
    }

    mutating func requested(_ ticket: FlushTicket, now: MonotonicTime) {
        lastInterval = now
        requestedEnd = ticket.end
    }

    /// How many offsets were appended since the last flush began.
    mutating func unrequested(in log: Log) -> Int64 {
        // A truncation takes back what was flushed, too.
        requestedEnd = min(requestedEnd, log.logEndOffset)
        return log.logEndOffset - requestedEnd
    }

    mutating func wait(for end: Offset, _ body: @escaping () -> Void) {
        waiters.append((end, body))
    }

    /// Takes out those who wait for no more than what lies below `durableEnd`; all of them if that is `nil`.
    mutating func takeWaiters(below durableEnd: Offset? = nil) -> [() -> Void] {
        guard !waiters.isEmpty else { return [] }
        guard let durableEnd else {
            defer { waiters = [] }
            return waiters.map(\.body)
        }
        let due = waiters.filter { $0.end <= durableEnd }
        waiters.removeAll { $0.end <= durableEnd }
        return due.map(\.body)
    }
}

extension Replica {
    /// Starts a flush at the end of this turn of the loop, or another one after the present.
    ///
    /// What is appended until then, here and in the loop's other partitions, wakes one thread together.
    func flushSoon() {
        guard !flushes.isDue else { return }
        flushes.isDue = true
        shard.flushSoon(self)
    }

    /// What is to be flushed now, and by whom; `nil` if a flush is under way, after which another one follows.
    func takeDueFlush() -> (ticket: FlushTicket, flusher: LogFlusher)? {
        flushes.isDue = false
        guard let inService, flushes.begin() else { return nil }
        let ticket = inService.log.prepareFlush()
        flushes.requested(ticket, now: shard.now)
        return (ticket, inService.disk.flusher)
    }

    /// Flushes after an append if the topic's policy asks for a flush at once, or after so many records.
    func flushIfDue() {
        switch settings.flushPolicy {
        case .commit: flushSoon()
        case .interval:
            guard let log else { return }
            if flushes.unrequested(in: log) >= settings.flushMessages { flushSoon() }
        case .os: break
        }
    }

    func flushEnded(_ ticket: FlushTicket, _ result: Result<Void, LogError>) {
        eventLoop.preconditionInEventLoop()
        flushes.ended()
        guard let log else { return }
        switch result {
        case .failure(let error):
            // What the page cache holds may never reach the disk: nothing is to rely on it.
            storageFailed(error, during: .flush)
            return
        case .success:
            break
        }
        let durableEnd = log.completeFlush(ticket)
        madeDurable(to: durableEnd)
        if flushes.isNeeded { flushSoon() }
        for waiter in flushes.takeWaiters(below: durableEnd) { waiter() }
    }

    /// Lets the role count what has become durable here.
    func madeDurable(to end: Offset) {
        switch phase.role {
        case .idle, .aheadOfMetadata:
            break
        case .leading(let leader):
            withLeader { $0.madeDurable(to: end, now: shard.now) }
            leader.confirmWrites(below: highWatermark)
        case .following(let follower):
            follower.core.madeDurable(to: end)
        }
    }

    /// From now on only what is durable counts.
    func countDurableEnd() {
        guard let log else { return }
        if follower != nil {
            tellDurableEnd()
        } else if log.durableOffset < log.logEndOffset {
            flushSoon()
        }
    }

    /// Makes the log durable and tells the leader so, though no answer of the leader led to it.
    ///
    /// On a partition where nothing else happens the leader would not hear of it, and would not commit.
    func tellDurableEnd() {
        guard let log, let epoch = follower?.leaderEpoch else { return }
        let tell: () -> Void = { [unowned self] in
            guard let follower, follower.leaderEpoch == epoch else { return }
            environment.fetchers.moved(id, leader: follower.leader, to: follower.position)
        }
        guard log.durableOffset < log.logEndOffset else { return tell() }
        whenDurable(to: log.logEndOffset, tell)
        flushSoon()
    }

    /// Calls `body` once everything below `end` is durable, or can't become so in this role.
    func whenDurable(to end: Offset, _ body: @escaping () -> Void) {
        flushes.wait(for: end, body)
    }
}
