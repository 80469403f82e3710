import Essentials
import NIOCore
import Records
import Synchronization

/// The accumulator behind a lock, with the tasks that are waiting for buffer space or a flush.
///
/// Callers on any thread encode records directly into a batch, in one short critical section per record. The sender
/// takes whole batches.
final class ProducerQueue: Sendable {
    typealias Waiter = OneShot<Void>

    enum AppendResult {
        case accepted(wake: Bool)
        case bufferFull
        case unknownTopic
        case failed(MillraceError)
    }

    private struct State {
        var accumulator: RecordAccumulator
        var isStopped = false
        /// Whether a wakeup of the sender is pending.
        var isWakeupPending = false
        var spaceWaiters: [Int: Waiter] = [:]
        var lastSpaceWaiter = 0
        var flushWaiters: [(flush: Int, waiter: Waiter)] = []
    }

    private let state: Mutex<State>
    private let maxRecordBytes: Int
    private let partitioner: Partitioner

    /// Used only as a clock.
    private let eventLoop: any EventLoop

    init(_ configuration: ProducerConfiguration, eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        let limits = RecordAccumulator.Limits(
            batchBytes: configuration.batchBytes, linger: .init(configuration.linger),
            maxRequestBytes: configuration.maxRequestBytes,
            maxRequestBatches: configuration.usesIdempotence
                ? InFlightBatches<PartitionSendState.Batch>.maxCount : .max,
            bufferBytes: configuration.bufferBytes,
            partitioning: configuration.partitioner.partitioning)
        partitioner = configuration.partitioner
        maxRecordBytes = configuration.maxRecordBytes
        state = Mutex(State(accumulator: RecordAccumulator(limits: limits)))
    }

    var isStopped: Bool { state.withLock { $0.isStopped } }

    // MARK: Callers, on any thread

    func append(
        topic: String, partition: Int32?, key: UnsafeRawBufferPointer?,
        value: UnsafeRawBufferPointer?, headers: [Records.RecordHeader], timestamp: Int64,
        completion: RecordAccumulator.Completion?
    ) -> AppendResult {
        let bytes = (key?.count ?? 0) + (value?.count ?? 0)
        guard bytes <= maxRecordBytes else {
            return .failed(
                MillraceError(
                    .messageTooLarge,
                    "a record of \(bytes) bytes is larger than maxRecordBytes (\(maxRecordBytes))"))
        }
        let partition = partition ?? choosePartition(of: topic, key: key, value: value)
        return state.withLock { state in
            guard !state.isStopped else { return .failed(.closed) }
            let appended = state.accumulator.append(
                topic: topic, partition: partition, key: key, value: value, headers: headers,
                timestamp: timestamp, completion: completion, now: { eventLoop.now })
            switch appended {
            case .accepted(let wake):
                guard wake, !state.isWakeupPending else { return .accepted(wake: false) }
                state.isWakeupPending = true
                return .accepted(wake: true)
            case .bufferFull:
                return .bufferFull
            case .unknownTopic:
                return .unknownTopic
            case .unknownPartition(let count):
                return .failed(
                    ClientCore.unknownPartition(partition ?? 0, of: topic, count: count))
            }
        }
    }

    /// Calls the custom partitioner without holding the lock, because it is arbitrary application code.
    private func choosePartition(
        of topic: String, key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer?
    ) -> Int32? {
        guard case .custom(let choice) = partitioner,
            let count = state.withLock({ $0.accumulator.partitionCount(of: topic) })
        else { return nil }
        return choice(
            topic, key.map { ByteBuffer(bytes: $0) }, value.map { ByteBuffer(bytes: $0) }, count)
    }

    /// The size that is currently charged against `bufferBytes`.
    var usedBytes: Int { state.withLock { $0.accumulator.usedBytes } }

    func contains(_ topic: String) -> Bool {
        state.withLock { $0.accumulator.contains(topic) }
    }

    func setPartitionCount(_ count: Int, of topic: String, addingTopic: Bool = false) {
        state.withLock { state in
            guard addingTopic || state.accumulator.contains(topic) else { return }
            state.accumulator.setPartitionCount(count, of: topic)
        }
    }

    /// Waits until the buffer has space, the producer stops, or the task is cancelled.
    func waitForSpace() async {
        var id: Int?
        await Waiter.value(whenCancelled: ()) { waiter in
            id = state.withLock { state -> Int? in
                if state.isStopped || state.accumulator.shouldWakeSpaceWaiters() { return nil }
                state.lastSpaceWaiter += 1
                state.spaceWaiters[state.lastSpaceWaiter] = waiter
                return state.lastSpaceWaiter
            }
            if id == nil { waiter.resolve(()) }
        }
        // After a cancellation, the waiter is still registered.
        if let id, Task.isCancelled { state.withLock { $0.spaceWaiters[id] = nil } }
    }

    /// Wakes the sender with `wake`, and waits until all earlier records are acknowledged or have failed.
    func flush(wake: () -> Void) async {
        let flush = state.withLock { $0.accumulator.beginFlush(now: eventLoop.now) }
        wake()
        await Waiter.value { waiter in
            let isDone = state.withLock { state in
                if state.accumulator.isFlushed(flush) { return true }
                state.flushWaiters.append((flush, waiter))
                return false
            }
            if isDone { waiter.resolve(()) }
        }
        state.withLock { $0.accumulator.endFlush() }
    }

    /// Rejects all further records, and returns false if the queue was already stopped.
    func stop() -> Bool {
        let (wasStopped, waiters) = state.withLock { state in
            defer {
                state.isStopped = true
                state.spaceWaiters = [:]
                // A flush makes every batch ready, so that the sender finds and fails all remaining ones.
                _ = state.accumulator.beginFlush(now: eventLoop.now)
            }
            return (state.isStopped, state.spaceWaiters.values)
        }
        for waiter in waiters { waiter.resolve(()) }
        return !wasStopped
    }

    // MARK: Sender, on the event loop

    /// Takes all ready batches, and returns them with the next linger deadline.
    func takeReady(now: NIODeadline) -> (
        work: [(
            queueID: RecordAccumulator.QueueID, topic: String, batches: [RecordAccumulator.Batch]
        )],
        next: NIODeadline?
    ) {
        state.withLock { state in
            state.isWakeupPending = false
            let next = state.accumulator.endLingering(now: now)
            var work: [(RecordAccumulator.QueueID, String, [RecordAccumulator.Batch])] = []
            while let (queueID, batches) = state.accumulator.takeReady(now: now) {
                work.append((queueID, state.accumulator.name(of: queueID), batches))
            }
            return (work, next)
        }
    }

    func release(_ batch: PartitionSendState.Batch, of queueID: RecordAccumulator.QueueID) {
        let waiters = state.withLock { state -> [Waiter] in
            state.accumulator.release(
                bytes: batch.accountedBytes, generation: batch.generation, of: queueID)
            var waiters: [Waiter] = []
            if !state.spaceWaiters.isEmpty, state.accumulator.shouldWakeSpaceWaiters() {
                waiters = Array(state.spaceWaiters.values)
                state.spaceWaiters = [:]
            }
            if !state.flushWaiters.isEmpty {
                let accumulator = state.accumulator
                waiters += state.flushWaiters.filter { accumulator.isFlushed($0.flush) }
                    .map(\.waiter)
                state.flushWaiters.removeAll { accumulator.isFlushed($0.flush) }
            }
            return waiters
        }
        for waiter in waiters { waiter.resolve(()) }
    }

    /// Sets what the partition may send, and returns whether it became ready.
    func setCapacity(
        _ capacity: RecordAccumulator.SendCapacity, of queueID: RecordAccumulator.QueueID,
        isSlow: Bool, now: NIODeadline
    ) -> Bool {
        state.withLock {
            $0.accumulator.setCapacity(capacity, of: queueID, isSlow: isSlow, now: now)
        }
    }
}
