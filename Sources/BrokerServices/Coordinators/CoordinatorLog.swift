package import Coordination
import DequeModule
import Essentials
import NIOCore
import NodeCore
import Replicas
import Synchronization

/// Writes a coordinator's decisions during one leader epoch, and defers their effects until they are committed.
///
/// The coordinator runs ahead of the log. Its responses wait in order until the high watermark passes all earlier
/// decisions. While the log is not writable, records wait too, and new requests are rejected. If the epoch ends first,
/// no client has seen the uncommitted decisions.
package final class CoordinatorLog: @unchecked Sendable {
    // Sendable: used only on the partition's event loop.

    private struct DeferredEvent {
        /// The offset that the high watermark must reach; `nil` until the records are written.
        var end: Offset?
        let since: MonotonicTime
        /// `nil` once a read has timed out.
        var onCommit: (() -> Void)?
        /// Fails the waiting requests; the decision itself stands.
        var onFailure: ((Failure) -> Void)?
        /// Whether the response is the only effect.
        var isRead = false
    }

    let replica: Replica
    let epoch: LeaderEpoch
    /// Returns the decisions whose records are generated only when a batch is written.
    var collectRecords: (() -> [[StoredRecord]])?
    /// Called after a step that the coordinator's own call or timer triggered.
    var afterStep: (() -> Void)?

    /// The records of each decision that is not in the log yet.
    private var unwrittenDecisions: [[StoredRecord]] = []
    /// Whether a batch must be written, even if only to confirm the leadership.
    private var needsWrite = false
    private var isWriteScheduled = false
    private var logEndOffset: Offset = 0
    private var highWatermark: Offset = 0
    private var deferredEvents = Deque<DeferredEvent>()
    private var isRunningCommittedEvents = false
    private(set) var hasEnded = false

    /// The limit on pending calls.
    static let maxCalls = 50_000
    private static let commitTimeout = Duration.seconds(30)

    init(of replica: Replica, epoch: LeaderEpoch) {
        self.replica = replica
        self.epoch = epoch
    }

    var limits: StateLimits { replica.environment.limits }
    package var time: CoordinatorTime { CoordinatorTime(now: now, wallClock: wallClock) }

    // MARK: Decisions

    /// Throws if the log is not writable, so that no new request starts.
    func checkWritable() throws(Failure) {
        do throws(Failure) {
            try replica.checkWritable()
        } catch {
            throw Failure(
                .coordinatorNotAvailable,
                "the coordinator cannot write to its log: \(error.message)")
        }
    }

    /// Queues the records of one decision, which are written in the same batch.
    func add(_ records: [StoredRecord]) {
        guard !records.isEmpty else { return }
        unwrittenDecisions.append(records)
        scheduleWrite()
    }

    /// Responds with the result of `body` once all decisions so far are committed.
    func respond<Response>(_ call: ServiceCall<Response>, _ body: () throws(Failure) -> Response) {
        guard deferredEvents.count < Self.maxCalls else {
            return call.fail(
                Failure(
                    .coordinatorNotAvailable,
                    "too many requests are waiting for the coordinator's log to be committed; "
                        + "retry when more replicas are in sync"))
        }
        let result = Result(catching: body)
        afterCommit({ call.complete(result) }, onFailure: { call.fail($0) }, isRead: true)
    }

    // MARK: Outgoing calls and timers

    /// Returns a call with this broker as the caller; `completion` is not called after the epoch has ended.
    func makeCall<Response>(_ completion: @escaping (Result<Response, Failure>) -> Void)
        -> ServiceCall<
            Response
        >
    {
        ServiceCall(node: self, on: replica.eventLoop) { [self] result in
            resume { completion(result) }
        }
    }

    /// Calls `body` after a delay, unless the epoch has ended by then.
    func schedule(after delay: Duration, _ body: @escaping () -> Void) {
        replica.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(delay)) { [self] in
            resume(body)
        }
    }

    private func resume(_ body: () -> Void) {
        guard !hasEnded else { return }
        body()
        afterStep?()
    }

    // MARK: The log

    /// Writes at the end of this event loop iteration, so that all its decisions share a batch.
    func scheduleWrite() {
        needsWrite = true
        guard !isWriteScheduled else { return }
        isWriteScheduled = true
        replica.eventLoop.assumeIsolated().execute { [self] in
            isWriteScheduled = false
            write()
        }
    }

    private func write() {
        guard needsWrite, !hasEnded else { return }
        unwrittenDecisions += collectRecords?() ?? []
        if !limits.storesOwners.load(ordering: .relaxed) {
            unwrittenDecisions = unwrittenDecisions.map { $0.map { $0.owned(by: .anonymous) } }
        }
        repeat {
            var rest = unwrittenDecisions
            do throws(Failure) {
                try replica.checkWritable()
                logEndOffset = try replica.append(
                    own: CoordinatorBatch.encode(first: &rest, timestamp: wallClock))
            } catch {
                // Nothing of this batch was appended, and `poll` retries.
                return
            }
            unwrittenDecisions = rest
        } while !unwrittenDecisions.isEmpty
        needsWrite = false
        var index = deferredEvents.count
        while index > 0, deferredEvents[index - 1].end == nil {
            index -= 1
            deferredEvents[index].end = logEndOffset
        }
    }

    /// Defers all later responses until a new batch is committed.
    ///
    /// A commit needs all in-sync replicas, and any new leader would be one of them.
    func confirmLeadership() {
        scheduleWrite()
        afterCommit({}, onFailure: { _ in })
    }

    /// How long the oldest deferred event has waited for a commit.
    var oldestWait: Duration { deferredEvents.first.map { now - $0.since } ?? .zero }

    func committed(to end: Offset) {
        highWatermark = max(highWatermark, end)
        runCommittedEvents()
    }

    /// Calls `onCommit` once all decisions so far are committed.
    func afterCommit(
        _ onCommit: @escaping () -> Void, onFailure: @escaping (Failure) -> Void,
        isRead: Bool = false
    ) {
        deferredEvents.append(
            DeferredEvent(
                end: needsWrite ? nil : logEndOffset, since: now, onCommit: onCommit,
                onFailure: onFailure,
                isRead: isRead))
        runCommittedEvents()
    }

    private func runCommittedEvents() {
        // A callback may trigger the next step, whose events must run after this one.
        guard !isRunningCommittedEvents else { return }
        isRunningCommittedEvents = true
        defer { isRunningCommittedEvents = false }
        // G5: an acknowledged commit outlives the coordinator, as no response leaves before its records commit.
        while let first = deferredEvents.first,
            first.end.map({ $0 <= highWatermark }) ?? false || BrokenRule.tellUncommitted.isBroken
        {
            deferredEvents.removeFirst().onCommit?()
        }
    }

    // MARK: Time

    var needsPoll: Bool { !deferredEvents.isEmpty || needsWrite }

    /// Retries failed writes, and times out requests that have waited too long.
    func poll() {
        write()
        let start = now - Self.commitTimeout
        var index = 0
        while index < deferredEvents.count, deferredEvents[index].since <= start {
            let onFailure = deferredEvents[index].onFailure
            deferredEvents[index].onFailure = nil
            if deferredEvents[index].isRead { deferredEvents[index].onCommit = nil }
            index += 1
            onFailure?(
                Failure(
                    .requestTimedOut,
                    "the coordinator accepted the change, but it was not replicated in time; "
                        + "the outcome is unknown"))
        }
    }

    private var now: MonotonicTime { replica.shard.now }
    private var wallClock: Int64 { replica.environment.wallClock() }

    // MARK: Ending the epoch

    /// Fails all pending requests because this broker is no longer the coordinator.
    func end(_ error: Failure) {
        hasEnded = true
        let deferredEvents = deferredEvents
        self.deferredEvents = []
        unwrittenDecisions = []
        (collectRecords, afterStep) = (nil, nil)
        for waiting in deferredEvents { waiting.onFailure?(error) }
    }
}

/// The calls that await a coordinator's responses; used only on its event loop.
final class CoordinatorCalls<Response: Sendable> {
    private var calls: [PendingRequestID: ServiceCall<Response>] = [:]
    private(set) var next = PendingRequestID(1)

    /// Registers a call, and returns the id under which the coordinator responds to it.
    func add(_ call: ServiceCall<Response>) throws(Failure) -> PendingRequestID {
        guard calls.count < CoordinatorLog.maxCalls else {
            throw Failure(
                .coordinatorNotAvailable,
                "\(calls.count) requests are already pending at this coordinator; retry shortly")
        }
        calls[next] = call
        defer { next.number += 1 }
        return next
    }

    /// Sends the responses once all decisions so far are committed.
    func respond(
        _ responses: [(call: PendingRequestID, result: Result<Response, Failure>)],
        after log: CoordinatorLog
    ) {
        guard !responses.isEmpty else { return }
        log.afterCommit { [self] in
            for (call, result) in responses { calls.removeValue(forKey: call)?.complete(result) }
        } onFailure: { [self] error in
            for (call, _) in responses { calls.removeValue(forKey: call)?.fail(error) }
        }
    }

    func end(_ error: Failure) {
        let waiting = calls.sorted { $0.key.number < $1.key.number }
        calls = [:]
        for (_, call) in waiting { call.fail(error) }
    }
}
