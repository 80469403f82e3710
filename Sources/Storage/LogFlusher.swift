import Essentials

/// Syncs the logs of one directory on threads of its own, together where many wait (group commit).
///
/// All tickets for one log that wait when a thread gets to it cost one sync of each of its files. Of
/// the logs that wait each thread takes the next, or one thread takes all of them and syncs the whole
/// volume: whatever has lately been cheaper. When the volume takes long, because others have written
/// much to it, other threads take from that thread what they can sync on their own.
///
/// A log with much to write waits for its turn behind those with little, and few such logs are synced at a time: a
/// single record would else wait in the disk's queue for all that others write in bulk.
package final class LogFlusher: @unchecked Sendable {
    // `state` is only touched between `lock` and `unlock` of `condition`.
    private let condition = Condition()
    private var state: State
    private let volume: (any Volume)?
    private var threads: [SystemThread] = []

    package typealias Completion = @Sendable (Result<Void, LogError>) -> Void
    package typealias Flush = (ticket: FlushTicket, completion: Completion)

    private struct Waiting {
        var ticket: FlushTicket
        var completions: [Completion]
        /// Whether it is one of those with much to write.
        var isLarge = false
    }

    /// A sync of the volume that is going on, one at a time.
    private struct Together {
        /// The logs it is for, but for those that were taken from it.
        var logs: [(folder: ObjectIdentifier, waiting: Waiting)]
        /// From when on it takes too long.
        var limit: MonotonicTime
    }

    private struct State {
        /// The logs that wait and are not being synced, in order; their tickets keep them alive.
        var order: ArraySlice<ObjectIdentifier> = []
        /// Those of them with much to write.
        var largeOrder: ArraySlice<ObjectIdentifier> = []
        /// How many such logs are being synced, and how many may be at a time.
        var largeCount = 0
        let maxLargeCount: Int
        var waiting: [ObjectIdentifier: Waiting] = [:]
        /// The logs that a thread is syncing now.
        var busy: Set<ObjectIdentifier> = []
        var together: Together?
        var costs: FlushCosts
        /// The threads that wait for something to do, and those of them that also look at the time.
        var sleepers = 0
        var watchers = 0
        /// Whether one of them is to be woken once the lock is free, for which it would else only wait again.
        var owesWake = false
        var isStopping = false
        var counts = Counts()
    }

    /// What was done so far.
    package struct Counts: Sendable {
        /// Logs that were synced, each on its own.
        package var alone = 0
        /// Syncs of the volume, and the logs that these were for.
        package var together = 0
        package var logsTogether = 0
    }

    private enum Step {
        case one(ObjectIdentifier, Waiting)
        case together([Waiting])
        case sleep(until: MonotonicTime?)
    }

    /// - Parameter volume: what the directory is on, if that may be synced as a whole; opened before
    ///   anything is written that is to be flushed.
    package init(volume: (any Volume)? = nil, threads count: Int = 2) {
        self.volume = volume
        state = State(maxLargeCount: max(1, count / 4), costs: FlushCosts(threads: count))
        for _ in 0..<max(1, count) {
            guard let thread = SystemThread(name: "log-flusher", { self.run() }) else { break }
            threads.append(thread)
        }
    }

    package var counts: Counts {
        condition.lock()
        defer { condition.unlock() }
        return state.counts
    }

    /// Performs `ticket` and then calls `completion` on a thread of the flusher.
    ///
    /// Once a sync has failed, all that follow in the same log directory fail with the same error.
    package func submit(_ ticket: FlushTicket, completion: @escaping Completion) {
        submit([(ticket, completion)])
    }

    /// Performs all tickets as `submit` does one, and wakes one thread for them, which wakes others as needed.
    package func submit(_ flushes: [Flush]) {
        condition.lock()
        guard !state.isStopping, !threads.isEmpty else {
            condition.unlock()
            for (_, completion) in flushes { completion(.failure(.closed)) }
            return
        }
        for (ticket, completion) in flushes { add(ticket, completion) }
        unlock()
    }

    private func add(_ ticket: FlushTicket, _ completion: @escaping Completion) {
        let folder = ObjectIdentifier(ticket.folder)
        if state.waiting[folder] != nil {
            var merged = ticket
            if let older = state.waiting[folder]?.ticket { merged.merge(older) }
            state.waiting[folder]?.ticket = merged
            state.waiting[folder]?.completions.append(completion)
        } else {
            state.waiting[folder] = Waiting(ticket: ticket, completions: [completion])
            if !state.busy.contains(folder) {
                queue(folder)
                // While the volume is being synced, this waits for the next time.
                if state.together.map({ SystemClock.now >= $0.limit }) ?? true { wakeSoon() }
            }
        }
    }

    /// Wakes a thread, if one sleeps, with the next `unlock`.
    private func wakeSoon() { if state.sleepers > 0 { state.owesWake = true } }

    private func unlock() {
        let owesWake = state.owesWake
        state.owesWake = false
        condition.unlock()
        if owesWake { condition.wakeOne() }
    }

    private func queue(_ folder: ObjectIdentifier) {
        let isLarge = state.waiting[folder]?.ticket.isLarge ?? false
        state.waiting[folder]?.isLarge = isLarge
        if isLarge { state.largeOrder.append(folder) } else { state.order.append(folder) }
    }

    /// Ends the threads once all that was submitted is done; blocks until then.
    package func stop() {
        condition.lock()
        let wasStopping = state.isStopping
        state.isStopping = true
        condition.wakeAll()
        condition.unlock()
        guard !wasStopping else { return }
        for thread in threads { thread.join() }
    }

    private func run() {
        condition.lock()
        loop: while true {
            switch nextStep() {
            case .one(let folder, let waiting): flush(folder, waiting)
            case .together(let all): flush(all)
            case .sleep(let limit):
                if state.isStopping, state.busy.isEmpty { break loop }
                state.sleepers += 1
                if let limit {
                    state.watchers += 1
                    condition.wait(until: limit)
                    state.watchers -= 1
                } else {
                    // Not for ever: until 2.41 the C library loses a signal in rare cases.
                    condition.wait(until: SystemClock.now + .seconds(1))
                }
                state.sleepers -= 1
            }
        }
        condition.unlock()
    }

    private func nextStep() -> Step {
        if let together = state.together {
            // Logs that come while the volume is synced are best left to its next sync, unless this one
            // takes too long.
            guard SystemClock.now >= together.limit else { return .sleep(until: together.limit) }
            guard let next = takeNext() ?? state.together?.logs.popLast() else {
                return .sleep(until: nil)
            }
            if hasNext || state.together?.logs.isEmpty == false { wakeSoon() }
            return .one(next.folder, next.waiting)
        }
        let count = state.order.count
        // Logs with much to write are not among those that are synced together, and must not wait for ever.
        if volume != nil, count > 1, state.largeCount > 0 || state.largeOrder.isEmpty,
            state.costs.prefersTogether(
                count, besideMuch: state.largeCount > 0,
                at: SystemClock.now)
        {
            return takeAll()
        }
        guard let next = takeNext() else { return .sleep(until: nil) }
        if hasNext { wakeSoon() }
        return .one(next.folder, next.waiting)
    }

    /// Whether a log may be synced now.
    private var hasNext: Bool {
        !state.order.isEmpty
            || !state.largeOrder.isEmpty && state.largeCount < state.maxLargeCount
    }

    private func takeNext() -> (folder: ObjectIdentifier, waiting: Waiting)? {
        // One with much to write goes first if no other such is under way, so that those with little, which may come
        // without end, do not hold it up for ever.
        if state.largeCount == 0, let folder = state.largeOrder.popFirst() { return take(folder) }
        if let folder = state.order.popFirst() { return take(folder) }
        guard state.largeCount < state.maxLargeCount else { return nil }
        return state.largeOrder.popFirst().flatMap(take)
    }

    private func take(
        _ folder: ObjectIdentifier
    ) -> (folder: ObjectIdentifier, waiting: Waiting)? {
        guard let waiting = state.waiting.removeValue(forKey: folder) else {
            invariant(false, "a log in the queue does not wait")
            return nil
        }
        state.busy.insert(folder)
        if waiting.isLarge { state.largeCount += 1 }
        return (folder, waiting)
    }

    private func takeAll() -> Step {
        var together = Together(logs: [], limit: .zero)
        while let next = state.order.popFirst().flatMap(take) { together.logs.append(next) }
        together.limit = SystemClock.now + state.costs.limit(together.logs.count)
        state.together = together
        // One thread has to notice if this takes too long.
        if state.watchers == 0 { wakeSoon() }
        return .together(together.logs.map(\.waiting))
    }

    /// Syncs one log; the lock is held before and after.
    private func flush(_ folder: ObjectIdentifier, _ waiting: Waiting) {
        unlock()
        let start = SystemClock.now
        let result = Self.result { () throws(LogError) in try waiting.ticket.perform() }
        let time = SystemClock.now - start
        for completion in waiting.completions { completion(result) }
        condition.lock()
        if !waiting.ticket.isEmpty { state.costs.noteAlone(time) }
        state.counts.alone += 1
        if waiting.isLarge { state.largeCount -= 1 }
        release(folder)
        // Threads that are to end wait until no log is being synced.
        if state.isStopping { condition.wakeAll() }
    }

    /// Syncs the volume for many logs; the lock is held before and after.
    private func flush(_ all: [Waiting]) {
        guard let volume else { return }
        unlock()
        let start = SystemClock.now
        let result = Self.result { () throws(LogError) in
            try FlushTicket.perform(all.map(\.ticket), on: volume)
        }
        let end = SystemClock.now
        condition.lock()
        state.costs.noteTogether(all.count, end - start, at: end)
        state.counts.together += 1
        state.counts.logsTogether += all.count
        let left = state.together?.logs ?? []
        state.together = nil
        condition.unlock()
        for (_, waiting) in left {
            for completion in waiting.completions { completion(result) }
        }
        condition.lock()
        for (folder, _) in left { release(folder) }
        if state.isStopping { condition.wakeAll() }
    }

    /// The log may be synced again, and is if something came meanwhile.
    private func release(_ folder: ObjectIdentifier) {
        state.busy.remove(folder)
        if state.waiting[folder] != nil { queue(folder) }
    }

    private static func result(_ body: () throws(LogError) -> Void) -> Result<Void, LogError> {
        do throws(LogError) {
            return .success(try body())
        } catch {
            return .failure(error)
        }
    }
}
