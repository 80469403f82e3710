package import Essentials

/// Syncs the logs of one directory on dedicated threads, with group commit.
///
/// Waiting tickets for the same log are merged. Either each thread syncs the next log, or one thread syncs the whole
/// volume for all of them, whichever has recently been faster. If a volume sync is slow because of other writers, the
/// remaining threads take logs from it and sync them individually.
///
/// Large flushes queue behind small ones and few run at a time, so that a single record does not wait for bulk writes.
package final class LogFlusher: @unchecked Sendable {
    // `state` is only touched between `lock` and `unlock` of `condition`.
    private let condition = Condition()
    private var state: State
    private let volume: (any Volume)?
    private var threads: [SystemThread] = []

    package typealias Completion = @Sendable (Result<Void, LogError>) -> Void
    package typealias Flush = (ticket: FlushTicket, completion: Completion)

    private struct PendingFlush {
        var ticket: FlushTicket
        var completions: [Completion]
        var isLarge = false
    }

    /// The volume sync in progress; there is at most one.
    private struct VolumeSync {
        /// The logs it covers, minus those that other threads have taken.
        var logs: [(folder: ObjectIdentifier, waiting: PendingFlush)]
        /// The deadline after which other threads take logs from it.
        var deadline: MonotonicTime
    }

    private struct State {
        /// The queue of logs with small flushes; their tickets keep them alive.
        var smallQueue: ArraySlice<ObjectIdentifier> = []
        /// The queue of logs with large flushes.
        var largeQueue: ArraySlice<ObjectIdentifier> = []
        /// The number of large flushes in progress.
        var largeCount = 0
        let maxLargeCount: Int
        var waiting: [ObjectIdentifier: PendingFlush] = [:]
        /// The logs that a thread is syncing now.
        var syncingLogs: Set<ObjectIdentifier> = []
        var volumeSync: VolumeSync?
        var costs: FlushCosts
        /// The number of idle threads, and of those that wait for a volume sync's deadline.
        var idleThreads = 0
        var deadlineWaiters = 0
        /// Whether to wake a thread after unlocking; woken earlier, it would only block on the lock.
        var isWakePending = false
        var isStopping = false
        var counts = Counts()
        var syncTimes: DurationHistogram
    }

    /// Cumulative sync counts.
    package struct Counts: Sendable {
        /// Per-log syncs.
        package var logSyncs = 0
        /// Volume syncs, and the logs they covered.
        package var volumeSyncs = 0
        package var volumeSyncedLogs = 0
    }

    private enum Step {
        case one(ObjectIdentifier, PendingFlush)
        case volumeSync([PendingFlush])
        case sleep(until: MonotonicTime?)
    }

    /// - Parameters:
    ///   - volume: the directory's volume, if it may be synced as a whole; open it before the first write.
    ///   - syncTimes: the histogram to which the durations of syncs are added.
    package init(
        volume: (any Volume)? = nil, threads count: Int = 2,
        syncTimes: DurationHistogram = DurationHistogram(bounds: [])
    ) {
        self.volume = volume
        state = State(
            maxLargeCount: max(1, count / 4), costs: FlushCosts(threads: count),
            syncTimes: syncTimes)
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

    /// The durations of all syncs, of single logs and of the volume.
    package var syncTimes: DurationHistogram {
        condition.lock()
        defer { condition.unlock() }
        return state.syncTimes
    }

    /// Performs `ticket` and then calls `completion` on a thread of the flusher.
    ///
    /// Once a sync has failed, all that follow in the same log directory fail with the same error.
    package func submit(_ ticket: FlushTicket, completion: @escaping Completion) {
        submit([(ticket, completion)])
    }

    /// Submits several tickets and wakes one thread, which wakes others as needed.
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
            state.waiting[folder] = PendingFlush(ticket: ticket, completions: [completion])
            if !state.syncingLogs.contains(folder) {
                queue(folder)
                // During a volume sync, the log waits for the next round.
                if state.volumeSync.map({ SystemClock.now >= $0.deadline }) ?? true {
                    scheduleWakeup()
                }
            }
        }
    }

    /// Wakes an idle thread at the next `unlock`.
    private func scheduleWakeup() { if state.idleThreads > 0 { state.isWakePending = true } }

    private func unlock() {
        let isWakePending = state.isWakePending
        state.isWakePending = false
        condition.unlock()
        if isWakePending { condition.wakeOne() }
    }

    private func queue(_ folder: ObjectIdentifier) {
        let isLarge = state.waiting[folder]?.ticket.isLarge ?? false
        state.waiting[folder]?.isLarge = isLarge
        if isLarge { state.largeQueue.append(folder) } else { state.smallQueue.append(folder) }
    }

    /// Completes all submitted tickets and joins the threads.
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
            case .volumeSync(let all): flush(all)
            case .sleep(let deadline):
                if state.isStopping, state.syncingLogs.isEmpty { break loop }
                state.idleThreads += 1
                if let deadline {
                    state.deadlineWaiters += 1
                    condition.wait(until: deadline)
                    state.deadlineWaiters -= 1
                } else {
                    // Use a timeout, because glibc before 2.41 occasionally loses a signal.
                    condition.wait(until: SystemClock.now + .seconds(1))
                }
                state.idleThreads -= 1
            }
        }
        condition.unlock()
    }

    private func nextStep() -> Step {
        if let volumeSync = state.volumeSync {
            // Logs that arrive during a volume sync wait for the next one, unless this one exceeds its deadline.
            guard SystemClock.now >= volumeSync.deadline else {
                return .sleep(until: volumeSync.deadline)
            }
            guard let next = takeNext() ?? state.volumeSync?.logs.popLast() else {
                return .sleep(until: nil)
            }
            if hasNext || state.volumeSync?.logs.isEmpty == false { scheduleWakeup() }
            return .one(next.folder, next.waiting)
        }
        let count = state.smallQueue.count
        // Volume syncs exclude large flushes, which must not starve.
        if volume != nil, count > 1, state.largeCount > 0 || state.largeQueue.isEmpty,
            state.costs.prefersVolumeSync(
                count, duringBulkWrites: state.largeCount > 0,
                at: SystemClock.now)
        {
            return takeAll()
        }
        guard let next = takeNext() else { return .sleep(until: nil) }
        if hasNext { scheduleWakeup() }
        return .one(next.folder, next.waiting)
    }

    /// Whether a log may be synced now.
    private var hasNext: Bool {
        !state.smallQueue.isEmpty
            || !state.largeQueue.isEmpty && state.largeCount < state.maxLargeCount
    }

    private func takeNext() -> (folder: ObjectIdentifier, waiting: PendingFlush)? {
        // A large flush goes first if none is in progress, so that a stream of small ones cannot starve it.
        if state.largeCount == 0, let folder = state.largeQueue.popFirst() { return take(folder) }
        if let folder = state.smallQueue.popFirst() { return take(folder) }
        guard state.largeCount < state.maxLargeCount else { return nil }
        return state.largeQueue.popFirst().flatMap(take)
    }

    private func take(
        _ folder: ObjectIdentifier
    ) -> (folder: ObjectIdentifier, waiting: PendingFlush)? {
        guard let waiting = state.waiting.removeValue(forKey: folder) else {
            invariant(false, "a queued log has no pending flush")
            return nil
        }
        state.syncingLogs.insert(folder)
        if waiting.isLarge { state.largeCount += 1 }
        return (folder, waiting)
    }

    private func takeAll() -> Step {
        var volumeSync = VolumeSync(logs: [], deadline: .zero)
        while let next = state.smallQueue.popFirst().flatMap(take) { volumeSync.logs.append(next) }
        volumeSync.deadline = SystemClock.now + state.costs.volumeSyncTimeout(volumeSync.logs.count)
        state.volumeSync = volumeSync
        // One thread must watch the deadline.
        if state.deadlineWaiters == 0 { scheduleWakeup() }
        return .volumeSync(volumeSync.logs.map(\.waiting))
    }

    /// Syncs one log; the lock is held before and after.
    private func flush(_ folder: ObjectIdentifier, _ waiting: PendingFlush) {
        unlock()
        let start = SystemClock.now
        let result = Self.result { () throws(LogError) in try waiting.ticket.perform() }
        let time = SystemClock.now - start
        for completion in waiting.completions { completion(result) }
        condition.lock()
        if !waiting.ticket.isEmpty {
            state.costs.recordLogSync(time)
            state.syncTimes.add(time)
        }
        state.counts.logSyncs += 1
        if waiting.isLarge { state.largeCount -= 1 }
        release(folder)
        // Stopping threads wait until no log is being synced.
        if state.isStopping { condition.wakeAll() }
    }

    /// Syncs the volume for many logs; the lock is held before and after.
    private func flush(_ all: [PendingFlush]) {
        guard let volume else { return }
        unlock()
        let start = SystemClock.now
        var failures: [ObjectIdentifier: LogError] = [:]
        let result = Self.result { () throws(LogError) in
            failures = try FlushTicket.perform(all.map(\.ticket), on: volume)
        }
        let end = SystemClock.now
        condition.lock()
        state.costs.recordVolumeSync(all.count, end - start, at: end)
        state.syncTimes.add(end - start)
        state.counts.volumeSyncs += 1
        state.counts.volumeSyncedLogs += all.count
        let left = state.volumeSync?.logs ?? []
        state.volumeSync = nil
        condition.unlock()
        for (folder, waiting) in left {
            let result = failures[folder].map { .failure($0) } ?? result
            for completion in waiting.completions { completion(result) }
        }
        condition.lock()
        for (folder, _) in left { release(folder) }
        if state.isStopping { condition.wakeAll() }
    }

    /// Marks the log as idle, and requeues it if tickets arrived meanwhile.
    private func release(_ folder: ObjectIdentifier) {
        state.syncingLogs.remove(folder)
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
