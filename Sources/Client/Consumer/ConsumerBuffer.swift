import NIOCore
import Synchronization

/// Holds the records that are fetched but not yet processed, between the client's event loop and the application.
final class ConsumerBuffer: Sendable {
    typealias Reader = ConsumerProgress.Reader
    typealias Taken = ConsumerProgress.Taken

    enum Next: Sendable {
        case records(Taken)
        case ended
        case failed(MillraceError)
        /// No records are available yet.
        case nothing
    }

    /// Whether a handler may start processing a record.
    enum Permission: Sendable {
        case granted
        case gone
        case cancelled
    }

    private struct State: Sendable {
        var progress: ConsumerProgress
        /// The result that follows the buffered records.
        var end: Next?
        /// The waiting reader, with `continues` set if it is adding to records that it has already received.
        var reader: (shot: OneShot<Next>, name: Reader, continues: Bool)?
        /// Records are delivered only until this time; see `MemberLease`.
        var givesUntil: NIODeadline
        /// The handlers that are waiting for the lease to be extended.
        var held: [OneShot<Void>] = []
        /// When the reader last requested or received records.
        var lastMove: NIODeadline
        var isEndConfirmed = true
        var lastLoopNumber = 0
        var onNews: (@Sendable () -> Void)?
    }

    private let eventLoop: any EventLoop
    // Locked, because the reader runs on any thread.
    private let state: Mutex<State>

    /// - Parameter isInGroup: If true, no records are delivered until `setLease(until:)` is called.
    init(_ configuration: ConsumerConfiguration, isInGroup: Bool, eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        state = Mutex(
            State(
                progress: ConsumerProgress(configuration, awaitsReader: isInGroup),
                givesUntil: isInGroup ? .distantPast : .distantFuture, lastMove: eventLoop.now))
    }

    /// Accesses the state under the lock, and notifies the event loop of relevant changes.
    private func update<Result: Sendable>(_ body: (inout State) -> Result) -> Result {
        let (result, onNews) = state.withLock { state -> (Result, (@Sendable () -> Void)?) in
            let result = body(&state)
            return (result, state.progress.takeNews() ? state.onNews : nil)
        }
        onNews?()
        return result
    }

    func withProgress<Result: Sendable>(_ body: (inout ConsumerProgress) -> Result) -> Result {
        update { body(&$0.progress) }
    }

    // MARK: Event loop

    /// Sets a callback that runs on any thread when buffer space is freed or a revoked partition becomes idle.
    func whenThereIsNews(_ body: @escaping @Sendable () -> Void) {
        update { $0.onNews = body }
    }

    var isEndConfirmed: Bool { update { $0.isEndConfirmed } }

    func noteUnconfirmedEnd() { update { $0.isEndConfirmed = false } }

    func push(_ records: ConsumedRecords, fetcher: Int) {
        update { state in
            guard state.end == nil else { return }
            // A gap does not carry a real high watermark.
            if records.gap == nil {
                state.progress.noteHighWatermark(records.committedEnd, of: fetcher)
            }
            state.progress.add(records, of: fetcher)
            serve(&state)
        }
    }

    func setPaused(_ isPaused: Bool, _ names: [TopicPartition]) {
        update { state in
            for name in names { state.progress.setPaused(isPaused, name) }
            serve(&state)
        }
    }

    /// Allows records to be delivered until `deadline`.
    func give(until deadline: NIODeadline) {
        update { state in
            state.givesUntil = deadline
            serve(&state)
            release(&state)
        }
    }

    /// Stops delivering records of these partitions.
    func leave(_ names: [TopicPartition]) {
        update { state in
            for name in names { state.progress.leave(name) }
            serve(&state)
            release(&state)
        }
    }

    func remove(_ names: [TopicPartition]) {
        update { state in
            for name in names { state.progress.remove(name) }
            serve(&state)
            release(&state)
        }
    }

    /// Ends the sequence after the buffered records, unless it has already ended.
    func end(with error: MillraceError? = nil) {
        update { state in
            guard state.end == nil else { return }
            state.end = error.map { .failed($0) } ?? .ended
            serve(&state)
            release(&state)
        }
    }

    /// Whether fetching has ended.
    var isEnded: Bool { update { $0.end != nil } }

    /// Whether fetching has ended and the buffer is empty.
    var isReadToTheEnd: Bool { update { $0.end != nil && !$0.progress.hasRecords } }

    /// The partitions with records that are being processed.
    var busyPartitions: Set<TopicPartition> { update { $0.progress.busyPartitions } }

    var isBusy: Bool { update { $0.progress.isBusy } }

    /// Returns how long the reader has been processing its current records, or `nil` if it is idle.
    func timeAtRecords(now: NIODeadline) -> TimeAmount? {
        update { $0.progress.isBusy ? now - $0.lastMove : nil }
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
            serve(&state)
        }
    }

    /// Waits for the next records, or returns `ended` if the task is cancelled.
    ///
    /// A second concurrent reader gets an error.
    /// - Parameter continues: If true, the previously returned records are not marked as processed.
    func next(
        for reader: Reader, continues: Bool = false, until deadline: NIODeadline? = nil
    ) async -> Next {
        var timer: Scheduled<Void>?
        let next = await OneShot<Next>.value(whenCancelled: .ended) { shot in
            update { state in
                if state.reader?.shot.isOpen == true {
                    shot.give(.failed(.invalidArgument("only one task at a time may read")))
                    return
                }
                state.lastMove = eventLoop.now
                if !continues { state.progress.settle(for: reader) }
                state.reader = (shot, reader, continues)
                serve(&state)
            }
            if let deadline, shot.isOpen {
                timer = eventLoop.scheduleTask(deadline: deadline) { _ = shot.give(.nothing) }
            }
        }
        timer?.cancel()
        return next
    }

    /// Delivers records or the end of the sequence to the waiting reader, if possible.
    private func serve(_ state: inout State) {
        guard let (shot, name, continues) = state.reader else { return }
        // A cancelled reader takes nothing, so that the records remain for the next one.
        guard shot.isOpen else { return state.reader = nil }
        if eventLoop.now < state.givesUntil, let taken = state.progress.take(for: name) {
            state.reader = nil
            // Time spent waiting for records does not count against `maxPollInterval`.
            state.lastMove = eventLoop.now
            if !shot.give(.records(taken)) { state.progress.undo(taken, for: name) }
        } else if let end = state.end, !state.progress.hasRecords {
            // Buffered records may be waiting for the lease to be renewed; the end comes after them.
            state.reader = nil
            // The reader returns its partial result first, and gets the error on its next call.
            if continues, case .failed = end {
                shot.give(.nothing)
                return
            }
            // An error is reported only once.
            if shot.give(end) { state.end = .ended }
        }
    }

    /// Waits until a handler may process a record of the partition, and marks the partition as busy.
    func begin(_ number: Int) async -> Permission {
        while !Task.isCancelled {
            let permission = update { state -> Permission? in
                guard state.progress.isGiven(number) else { return .gone }
                guard eventLoop.now < state.givesUntil else { return nil }
                state.lastMove = eventLoop.now
                state.progress.begin(number)
                return .granted
            }
            if let permission { return permission }
            await OneShot<Void>.value(whenCancelled: ()) { shot in
                update { state in
                    if eventLoop.now < state.givesUntil || !state.progress.isGiven(number) {
                        shot.give(())
                    } else {
                        state.held.append(shot)
                    }
                }
            }
        }
        return .cancelled
    }

    private func release(_ state: inout State) {
        let held = state.held
        state.held = []
        for shot in held { shot.give(()) }
    }
}
