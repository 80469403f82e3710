import NIOCore
import Synchronization

/// Holds the records that are fetched but not yet processed, between the client's event loop and the application.
final class ConsumerBuffer: Sendable {
    typealias Reader = ConsumerProgress.Reader
    typealias DeliveredRecords = ConsumerProgress.DeliveredRecords

    enum ReadResult: Sendable {
        case records(DeliveredRecords)
        case ended
        case failed(MillraceError)
        /// No records are available yet.
        case timedOut
    }

    /// Whether a handler may start processing a record.
    enum Permission: Sendable {
        case granted
        case revoked
        case cancelled
    }

    private struct State: Sendable {
        var progress: ConsumerProgress
        /// The result that follows the buffered records.
        var end: ReadResult?
        /// The waiting reader, with `isContinuation` set if it is adding to records that it has already received.
        var reader: (promise: OneShot<ReadResult>, name: Reader, isContinuation: Bool)?
        /// Records are delivered only until this time; see `MemberLease`.
        var leaseExpiry: NIODeadline
        /// The handlers that are waiting for the lease to be extended.
        var blockedHandlers: [OneShot<Void>] = []
        /// When the reader last requested or received records.
        var lastProgressAt: NIODeadline
        var isEndConfirmed = true
        var lastLoopNumber = 0
        var onChange: (@Sendable () -> Void)?
    }

    private let eventLoop: any EventLoop
    // Locked, because the reader runs on any thread.
    private let state: Mutex<State>

    /// - Parameter isInGroup: If true, no records are delivered until `setLease(until:)` is called.
    init(_ configuration: ConsumerConfiguration, isInGroup: Bool, eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        state = Mutex(
            State(
                progress: ConsumerProgress(configuration, marksProcessedOnNextRead: isInGroup),
                leaseExpiry: isInGroup ? .distantPast : .distantFuture,
                lastProgressAt: eventLoop.now))
    }

    /// Accesses the state under the lock, and notifies the event loop of relevant changes.
    private func update<Result: Sendable>(_ body: (inout State) -> Result) -> Result {
        let (result, onChange) = state.withLock { state -> (Result, (@Sendable () -> Void)?) in
            let result = body(&state)
            return (result, state.progress.takeChanges() ? state.onChange : nil)
        }
        onChange?()
        return result
    }

    func withProgress<Result: Sendable>(_ body: (inout ConsumerProgress) -> Result) -> Result {
        update { body(&$0.progress) }
    }

    // MARK: Event loop

    /// Sets a callback that runs on any thread when buffer space is freed or a revoked partition becomes idle.
    func setChangeHandler(_ body: @escaping @Sendable () -> Void) {
        update { $0.onChange = body }
    }

    var isEndConfirmed: Bool { update { $0.isEndConfirmed } }

    func markEndUnconfirmed() { update { $0.isEndConfirmed = false } }

    func push(_ records: ConsumedRecords, fetcher: Int) {
        update { state in
            guard state.end == nil else { return }
            // A gap does not carry a real high watermark.
            if records.gap == nil {
                state.progress.updateHighWatermark(records.highWatermarkOffset, of: fetcher)
            }
            state.progress.add(records, of: fetcher)
            serveReader(&state)
        }
    }

    func setPaused(_ isPaused: Bool, _ names: [TopicPartition]) {
        update { state in
            for name in names { state.progress.setPaused(isPaused, name) }
            serveReader(&state)
        }
    }

    /// Allows records to be delivered until `deadline`.
    func setLease(until deadline: NIODeadline) {
        update { state in
            state.leaseExpiry = deadline
            serveReader(&state)
            wakeHandlers(&state)
        }
    }

    /// Stops delivering records of these partitions.
    func revoke(_ names: [TopicPartition]) {
        update { state in
            for name in names { state.progress.revoke(name) }
            serveReader(&state)
            wakeHandlers(&state)
        }
    }

    func remove(_ names: [TopicPartition]) {
        update { state in
            for name in names { state.progress.remove(name) }
            serveReader(&state)
            wakeHandlers(&state)
        }
    }

    /// Ends the sequence after the buffered records, unless it has already ended.
    func end(with error: MillraceError? = nil) {
        update { state in
            guard state.end == nil else { return }
            state.end = error.map { .failed($0) } ?? .ended
            serveReader(&state)
            wakeHandlers(&state)
        }
    }

    /// Whether fetching has ended.
    var isEnded: Bool { update { $0.end != nil } }

    /// Whether fetching has ended and the buffer is empty.
    var isDrained: Bool { update { $0.end != nil && !$0.progress.hasRecords } }

    /// The partitions with records that are being processed.
    var busyPartitions: Set<TopicPartition> { update { $0.progress.busyPartitions } }

    var isBusy: Bool { update { $0.progress.isBusy } }

    /// Returns how long the reader has been processing its current records, or `nil` if it is idle.
    func processingTime(now: NIODeadline) -> TimeAmount? {
        update { $0.progress.isBusy ? now - $0.lastProgressAt : nil }
    }

    // MARK: Reader

    func newLoopNumber() -> Int {
        update { state in
            state.lastLoopNumber += 1
            return state.lastLoopNumber
        }
    }

    /// Returns the unprocessed records of a finished reader to the buffer.
    func abandon(_ reader: Reader) {
        update { state in
            state.progress.abandon(reader)
            serveReader(&state)
        }
    }

    /// Waits for the next records, or returns `ended` if the task is cancelled.
    ///
    /// A second concurrent reader gets an error.
    /// - Parameter isContinuation: If true, the previously returned records are not marked as processed.
    func next(
        for reader: Reader, isContinuation: Bool = false, until deadline: NIODeadline? = nil
    ) async -> ReadResult {
        var timer: Scheduled<Void>?
        let next = await OneShot<ReadResult>.value(whenCancelled: .ended) { promise in
            update { state in
                if state.reader?.promise.isPending == true {
                    promise.resolve(.failed(.invalidArgument("only one task at a time may read")))
                    return
                }
                state.lastProgressAt = eventLoop.now
                if !isContinuation { state.progress.beginRead(for: reader) }
                state.reader = (promise, reader, isContinuation)
                serveReader(&state)
            }
            if let deadline, promise.isPending {
                timer = eventLoop.scheduleTask(deadline: deadline) {
                    _ = promise.resolve(.timedOut)
                }
            }
        }
        timer?.cancel()
        return next
    }

    /// Delivers records or the end of the sequence to the waiting reader, if possible.
    private func serveReader(_ state: inout State) {
        guard let (promise, name, isContinuation) = state.reader else { return }
        // A cancelled reader takes nothing, so that the records remain for the next one.
        guard promise.isPending else { return state.reader = nil }
        if eventLoop.now < state.leaseExpiry, let taken = state.progress.take(for: name) {
            state.reader = nil
            // Time spent waiting for records does not count against `maxPollInterval`.
            state.lastProgressAt = eventLoop.now
            if !promise.resolve(.records(taken)) { state.progress.undo(taken, for: name) }
        } else if let end = state.end, !state.progress.hasRecords {
            // Buffered records may be waiting for the lease to be renewed; the end comes after them.
            state.reader = nil
            // The reader returns its partial result first, and gets the error on its next call.
            if isContinuation, case .failed = end {
                promise.resolve(.timedOut)
                return
            }
            // An error is reported only once.
            if promise.resolve(end) { state.end = .ended }
        }
    }

    /// Waits until a handler may process a record of the partition, and marks the partition as busy.
    func beginProcessing(_ fetcherID: Int) async -> Permission {
        while !Task.isCancelled {
            let permission = update { state -> Permission? in
                guard state.progress.isDeliverable(fetcherID) else { return .revoked }
                guard eventLoop.now < state.leaseExpiry else { return nil }
                state.lastProgressAt = eventLoop.now
                state.progress.beginProcessing(fetcherID)
                return .granted
            }
            if let permission { return permission }
            await OneShot<Void>.value(whenCancelled: ()) { promise in
                update { state in
                    if eventLoop.now < state.leaseExpiry || !state.progress.isDeliverable(fetcherID)
                    {
                        promise.resolve(())
                    } else {
                        state.blockedHandlers.append(promise)
                    }
                }
            }
        }
        return .cancelled
    }

    private func wakeHandlers(_ state: inout State) {
        let blockedHandlers = state.blockedHandlers
        state.blockedHandlers = []
        for promise in blockedHandlers { promise.resolve(()) }
    }
}
