import Essentials
import Logging
import NIOCore
import NodeCore
import Replicas

/// Runs the coordinator of one internal partition while this broker leads the partition.
///
/// - *inactive* → *loading* when this broker becomes the leader.
/// - *loading* → *serving* when all committed records have been replayed.
/// - *serving* → *suspended* when neither a controller nor the other replicas confirm the leadership.
/// - *suspended* → *loading* when a controller confirms this broker again.
/// - Any state → *inactive* when this broker stops leading.
package final class CoordinatorPartition<State: CoordinatedState>: PartitionListener,
    @unchecked Sendable
{
    // Sendable: the constants are, and everything else is used only on `eventLoop`.

    private enum Phase {
        case inactive
        /// `changed` holds the topics that were created, resized or deleted during loading.
        case loading(State, changed: Set<TopicID>)
        case serving(State)
        case suspended(Replica)
    }

    /// A call or stream that arrived before loading finished.
    private struct PendingRequest {
        let until: MonotonicTime
        /// Identifies the request for `withdraw`.
        let ticket: UInt64?
        let begin: (State) -> Void
        let fail: (Failure) -> Void
    }

    private let eventLoop: any EventLoop
    private let environment: CoordinatorEnvironment
    private let onRemoved: @Sendable (CoordinatorPartition) -> Void
    private let make: @Sendable (CoordinatorLog) -> State
    private var phase = Phase.inactive
    private var unreadableCount = 0
    private var pendingRequests: [PendingRequest] = []
    /// The timer of the next `tick`.
    private var timer: (deadline: MonotonicTime, task: Scheduled<Void>)?
    private var isPollScheduled = false

    private static var maxPendingRequests: Int { 10_000 }
    private static var loadTimeout: Duration { .seconds(5) }
    private static var pollInterval: TimeAmount { .milliseconds(500) }

    /// `onRemoved` is called when this broker no longer hosts the partition.
    init(
        on eventLoop: any EventLoop, in environment: CoordinatorEnvironment,
        make: @escaping @Sendable (CoordinatorLog) -> State,
        onRemoved: @escaping @Sendable (CoordinatorPartition) -> Void
    ) {
        self.eventLoop = eventLoop
        self.environment = environment
        self.make = make
        self.onRemoved = onRemoved
    }

    // MARK: Requests, on any thread

    /// Calls `begin` on the partition's event loop once the coordinator is serving; an error fails the call.
    func serve<Response>(
        _ call: ServiceCall<Response>, _ begin: @escaping @Sendable (State) throws(Failure) -> Void
    ) {
        serve(ticket: nil, begin) { call.fail($0) }
    }

    /// Like `serve(_:_:)` for work that is not a call; `ticket` lets the caller withdraw it while it waits.
    func serve(
        ticket: UInt64?, _ begin: @escaping @Sendable (State) throws(Failure) -> Void,
        fail: @escaping @Sendable (Failure) -> Void
    ) {
        eventLoop.executeInlineOrEnqueue { [self] in
            whenServing(
                for: ticket,
                { state in
                    do throws(Failure) {
                        try begin(state)
                    } catch {
                        fail(error)
                    }
                }, fail: fail)
        }
    }

    /// Withdraws the waiting request with this ticket, and calls `body` if the coordinator is serving.
    func withdraw(_ ticket: UInt64, _ body: @escaping @Sendable (State) -> Void) {
        eventLoop.executeInlineOrEnqueue { [self] in
            pendingRequests.removeAll { $0.ticket == ticket }
            guard case .serving(let state) = phase else { return }
            body(state)
            scheduleTimers()
        }
    }

    func topicsChanged(_ changed: Set<TopicID>) {
        eventLoop.executeInlineOrEnqueue { [self] in
            switch phase {
            case .inactive, .suspended: break
            case .loading(let state, let earlier):
                phase = .loading(state, changed: earlier.union(changed))
            case .serving(let state):
                state.topicsChanged(changed)
                scheduleTimers()
            }
        }
    }

    func settingsChanged() {
        eventLoop.executeInlineOrEnqueue { [self] in
            guard case .serving(let state) = phase else { return }
            state.settingsChanged()
            scheduleTimers()
        }
    }

    private func whenServing(
        for ticket: UInt64?, _ begin: @escaping (State) -> Void,
        fail: @escaping (Failure) -> Void
    ) {
        if let state = servingState() {
            begin(state)
            return scheduleTimers()
        }
        if case .suspended(let replica) = phase, !environment.isLeadershipUncertain {
            replica.restartFeed(self)
        }
        if case .suspended = phase { return fail(unconfirmedLeadershipError) }
        guard pendingRequests.count < Self.maxPendingRequests else {
            return fail(loadInProgressError)
        }
        pendingRequests.append(
            PendingRequest(until: now + Self.loadTimeout, ticket: ticket, begin: begin, fail: fail))
        schedulePoll()
    }

    // MARK: Leadership

    func startedLeading(_ replica: Replica, epoch: LeaderEpoch, start: Offset) -> Offset {
        let log = CoordinatorLog(of: replica, epoch: epoch)
        log.afterStep = { [self] in scheduleTimers() }
        phase = .loading(make(log), changed: [])
        unreadableCount = 0
        return start
    }

    func committed(_ batches: CommittedBatches, epoch: LeaderEpoch) {
        switch phase {
        case .inactive, .suspended: break
        case .loading(let state, _): replay(batches.bytes, into: state)
        case .serving(let state): state.log.committed(to: batches.end)
        }
    }

    private func replay(_ batches: ByteBuffer, into state: State) {
        let new = CoordinatorBatch.decode(batches) { record throws(Failure) in
            try state.replay(record)
        }
        if new.count > 0, unreadableCount == 0 {
            state.log.replica.environment.logger.error(
                "skipping unreadable records in a coordinator's log",
                metadata: [
                    "partition": "\(state.log.replica.name)", "reason": "\(new.firstReason)",
                ])
        }
        unreadableCount += new.count
    }

    func loaded(epoch: LeaderEpoch) {
        guard case .loading(let state, let changed) = phase else { return }
        if unreadableCount > 0 {
            state.log.replica.environment.logger.error(
                "coordinator loaded without its unreadable records",
                metadata: [
                    "partition": "\(state.log.replica.name)", "records": "\(unreadableCount)",
                ])
        }
        phase = .serving(state)
        state.finishLoading()
        if !changed.isEmpty { state.topicsChanged(changed) }
        let due = pendingRequests
        pendingRequests = []
        for work in due { whenServing(for: work.ticket, work.begin, fail: work.fail) }
        scheduleTimers()
    }

    func stoppedLeading(epoch: LeaderEpoch) {
        transition(to: .inactive, because: Self.notCoordinator)
    }

    func removed() { onRemoved(self) }

    private func transition(to next: Phase, because error: Failure) {
        let last = phase
        phase = next
        timer?.task.cancel()
        timer = nil
        switch last {
        case .inactive, .suspended: break
        case .loading(let state, _), .serving(let state):
            state.log.end(error)
            state.end(error)
        }
        let pendingRequests = pendingRequests
        self.pendingRequests = []
        for work in pendingRequests { work.fail(error) }
    }

    /// Returns the state if the coordinator is serving.
    ///
    /// G6: only the fully loaded leader coordinates. If the leadership is uncertain, responses wait until the other
    /// replicas confirm it.
    private func servingState() -> State? {
        guard case .serving(let state) = phase else { return nil }
        guard environment.isLeadershipUncertain else { return state }
        if state.log.oldestWait >= environment.confirmationTimeout {
            transition(to: .suspended(state.log.replica), because: unconfirmedLeadershipError)
            schedulePoll()
            return nil
        }
        state.log.confirmLeadership()
        return state
    }

    // MARK: Time

    private var now: MonotonicTime {
        MonotonicTime(nanoseconds: Int64(clamping: eventLoop.now.uptimeNanoseconds))
    }

    /// Schedules the next poll and tick; called after each step.
    private func scheduleTimers() {
        guard case .serving(let state) = phase else { return }
        if state.log.needsPoll || state.hasOpenStreams { schedulePoll() }
        // A timer that fires early is harmless.
        guard let next = state.nextDeadline, timer.map({ next < $0.deadline }) ?? true else {
            return
        }
        timer?.task.cancel()
        let deadline = NIODeadline.uptimeNanoseconds(UInt64(clamping: next.nanoseconds))
        timer = (
            next,
            eventLoop.assumeIsolated().scheduleTask(deadline: deadline) { [self] in
                timer = nil
                guard let state = servingState() else { return }
                state.tick()
                scheduleTimers()
            }
        )
    }

    private func schedulePoll() {
        guard !isPollScheduled else { return }
        isPollScheduled = true
        eventLoop.assumeIsolated().scheduleTask(in: Self.pollInterval) { [self] in
            isPollScheduled = false
            poll()
        }
    }

    /// Times out waiting requests and rechecks the leadership; scheduled only while something waits.
    private func poll() {
        let now = now
        let overdue = pendingRequests.filter { $0.until <= now }
        pendingRequests.removeAll { $0.until <= now }
        for work in overdue { work.fail(loadInProgressError) }
        if !pendingRequests.isEmpty { schedulePoll() }
        switch phase {
        case .inactive, .loading: break
        case .suspended(let replica):
            schedulePoll()
            if !environment.isLeadershipUncertain { replica.restartFeed(self) }
        case .serving:
            guard let state = servingState() else { return }
            state.log.poll()
            scheduleTimers()
        }
    }

    // MARK: Errors

    private static var notCoordinator: Failure {
        Failure(
            .notCoordinator,
            "this broker no longer coordinates \(State.subject); find the coordinator again"
        )
    }

    private var unconfirmedLeadershipError: Failure {
        Failure(
            .notCoordinator,
            "neither a controller nor the other replicas confirm that this broker coordinates \(State.subject); "
                + "find the coordinator through another broker, or retry shortly")
    }

    private var loadInProgressError: Failure {
        Failure(
            .coordinatorLoadInProgress,
            "the coordinator of \(State.subject) is still loading its state; retry shortly")
    }
}
