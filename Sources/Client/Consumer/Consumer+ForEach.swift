import Essentials

/// Determines which records `Consumer.forEach` processes sequentially.
public enum ProcessingOrder: Sendable, Hashable {
    /// Records of the same partition.
    case partition
    /// Records with the same key, while records without a key are processed in any order.
    case key
}

extension Consumer {
    private enum Event: Sendable {
        case read(ConsumerBuffer.ReadResult)
        case handled(HandlerSchedule.Work, HandlerResult)
    }

    private struct HandlerResult: Sendable {
        /// The number of records that were passed to the handler.
        var startedCount = 0
        var completedCount = 0
        var isPartitionRevoked = false
        var error: (any Error)?
    }

    /// Processes records concurrently until the consumer is closed or the task is cancelled.
    ///
    /// In a group, only processed records are committed. After a failure or a crash, all unprocessed records are
    /// consumed again, along with any later records that were already processed. If a handler throws, this method
    /// starts no new handlers, waits for the running ones, commits, and rethrows. Call it again to resume with the
    /// failed record.
    /// - Parameters:
    ///   - concurrency: The maximum number of handlers that run at the same time.
    ///   - order: Which records are processed sequentially.
    /// - Throws: The first error of `handler`, `INVALID_ARGUMENT` if `concurrency` is below 1, or an error of `poll`.
    public func forEach(
        concurrency: Int = 1, by order: ProcessingOrder = .partition,
        _ handler: @escaping @Sendable (ConsumedRecord) async throws -> Void
    ) async throws {
        guard concurrency > 0 else {
            throw MillraceError.invalidArgument("concurrency must be at least 1")
        }
        var schedule = HandlerSchedule(order: order)
        var failure: (any Error)?
        await withTaskGroup(of: Event.self) { group in
            var running = 0
            var isReading = false
            /// The input has ended, but scheduled records are still processed.
            var isAtEnd = false
            /// No new handlers are started.
            var isEnding = false
            while true {
                while !isEnding, running < concurrency, let work = schedule.next() {
                    running += 1
                    group.addTask { .handled(work, await self.handle(work, handler)) }
                }
                if !isEnding, !isAtEnd, running < concurrency, !isReading {
                    isReading = true
                    group.addTask { .read(await self.buffer.next(for: .handlers)) }
                }
                // Only the read task remains, and it could wait forever.
                if isEnding, running == 0 { group.cancelAll() }
                guard let event = await group.next() else { return }
                switch event {
                case .read(let next):
                    isReading = false
                    do {
                        isAtEnd = try !take(next, &schedule)
                        if Task.isCancelled { isEnding = true }
                    } catch {
                        if failure == nil { failure = error }
                        isEnding = true
                    }
                case .handled(let work, let handled):
                    running -= 1
                    let progress = schedule.finish(work, count: handled.completedCount)
                    buffer.withProgress {
                        $0.finish(
                            work.fetcherID, at: progress.position, count: handled.startedCount,
                            bytes: progress.bytes)
                    }
                    if handled.isPartitionRevoked { schedule.drop(work.fetcherID) }
                    if Task.isCancelled { isEnding = true }
                    if let error = handled.error {
                        if failure == nil { failure = error }
                        isEnding = true
                    }
                }
            }
        }
        let unprocessedBatches = schedule.unprocessedBatches
        buffer.withProgress { progress in
            for (number, batches) in unprocessedBatches {
                for batch in batches.reversed() {
                    progress.requeue(batch, of: number, isCounted: true)
                }
            }
        }
        if buffer.isDrained { await leaveGroup() } else { await commitProcessed() }
        if let failure, !(failure is CancellationError && Task.isCancelled) { throw failure }
    }

    /// Adds fetched records to the schedule, and returns false at the end of the input.
    private func take(
        _ next: ConsumerBuffer.ReadResult, _ schedule: inout HandlerSchedule
    ) throws(MillraceError) -> Bool {
        switch next {
        case .records(let taken):
            let progress = try schedule.add(taken.records, of: taken.fetcherID)
            buffer.withProgress {
                $0.finish(taken.fetcherID, at: progress.position, count: 0, bytes: progress.bytes)
            }
            return true
        case .timedOut:
            return true
        case .ended:
            return false
        case .failed(let error):
            throw error
        }
    }

    /// Processes records of one queue in order for up to a millisecond, so that fast handlers share a task.
    private func handle(
        _ work: HandlerSchedule.Work,
        _ handler: @Sendable (ConsumedRecord) async throws -> Void
    ) async -> HandlerResult {
        let end = SystemClock.now + .milliseconds(1)
        var handled = HandlerResult()
        for item in work.items {
            switch await buffer.beginProcessing(work.fetcherID) {
            case .granted:
                break
            case .revoked:
                handled.isPartitionRevoked = true
                return handled
            case .cancelled:
                return handled
            }
            handled.startedCount += 1
            do {
                try await handler(item.record)
            } catch {
                handled.error = error
                return handled
            }
            handled.completedCount += 1
            if SystemClock.now >= end { break }
        }
        return handled
    }
}
