package import Coordination
package import Essentials
package import Groups
import Metadata
package import NodeCore
import Replicas
import Synchronization

/// Receives the events of a member's stream, on any thread; `.ended` is the last.
package typealias MemberListener = @Sendable (MemberEvent) -> Void

/// Drives the group coordinator of one partition of `__consumer_offsets` during one leader epoch.
package final class CoordinatedGroups: CoordinatedState {
    package static let topic = InternalTopics.consumerOffsets
    package static let subject = "the group"

    package let log: CoordinatorLog
    private(set) var coordinator: GroupCoordinator
    /// Verifies the transactions that commit offsets.
    let verificationQueue = TransactionVerificationQueue()
    private let environment: CoordinatorEnvironment
    private let calls = CoordinatorCalls<GroupResponse>()
    private var streams: [MemberStream: MemberListener] = [:]

    init(_ log: CoordinatorLog, in environment: CoordinatorEnvironment) {
        self.log = log
        self.environment = environment
        coordinator = GroupCoordinator(
            settings: environment.settings, topics: environment.topics, quota: log.limits.groups,
            transactionQuota: log.limits.openTransactions)
    }

    package func replay(_ record: StoredRecord) throws(Failure) {
        if let known = try GroupRecord(record) { coordinator.replay(known, owner: record.owner) }
    }

    package func finishLoading() {
        apply(coordinator.finishLoading(now: log.time.now, wallClock: log.time.wallClock))
        // Changes are not reported during loading.
        settingsChanged()
    }

    // MARK: Steps

    package var nextDeadline: MonotonicTime? { coordinator.nextDeadline }
    package var hasOpenStreams: Bool { !streams.isEmpty }

    package func tick() { step(.tick) }
    package func topicsChanged(_ changed: Set<TopicID>) {
        step(.topicsChanged(environment.topics, changed))
    }
    package func settingsChanged() { step(.settingsChanged(environment.settings)) }

    /// Applies an input, even if the log is not writable now.
    private func step(_ input: GroupInput, by caller: Principal? = nil) {
        let time = log.time
        apply(coordinator.step(input, by: caller, now: time.now, wallClock: time.wallClock))
    }

    /// Throws if the log is not writable or too many calls are pending.
    package func perform(
        _ call: ServiceCall<GroupResponse>, _ input: (PendingRequestID) -> GroupInput
    ) throws(Failure) {
        let input = input(calls.next)
        if !input.isKeepAlive { try log.checkWritable() }
        _ = try calls.add(call)
        step(input, by: call.caller.principal)
    }

    /// Throws if the log is not writable.
    func join(
        _ request: MemberHeartbeat, of caller: Principal, by stream: MemberStream,
        revokesImmediately: Bool,
        _ listener: @escaping MemberListener
    ) throws(Failure) {
        try log.checkWritable()
        streams[stream] = listener
        step(.join(request, stream, revokesImmediately: revokesImmediately), by: caller)
    }

    func streamEnded(_ stream: MemberStream, isGone: Bool) {
        // The stream's end may have been handled already.
        guard streams.removeValue(forKey: stream) != nil else { return }
        step(.streamEnded(stream, isGone: isGone))
    }

    private func apply(_ output: GroupOutput) {
        log.add(output.records.map { coordinator.encoded($0) })
        calls.respond(output.responses, after: log)
        guard !output.events.isEmpty else { return }
        log.afterCommit { [self, events = output.events] in
            for (stream, event) in events {
                streams[stream]?(event)
                if case .ended = event { streams[stream] = nil }
            }
        } onFailure: { _ in
        }
    }

    package func end(_ error: Failure) {
        coordinator.close()
        let streams = streams
        self.streams = [:]
        calls.end(error)
        for listener in streams.values { listener(.ended(error)) }
    }
}

extension GroupInput {
    /// Whether this is a heartbeat that changes no subscription, which is accepted even while the log is not writable.
    fileprivate var isKeepAlive: Bool {
        if case .classicHeartbeat = self { return true }
        guard case .heartbeat(let member, _) = self, member.epoch > MemberHeartbeat.joining else {
            return false
        }
        return member.topics == nil && member.topicPattern == nil && member.assignor == nil
            && member.clientAssignors == nil
    }
}

package typealias GroupPartition = CoordinatorPartition<CoordinatedGroups>

private let streamCount = Atomic<UInt64>(0)

/// Group operations, callable from any thread.
extension CoordinatorPartition where State == CoordinatedGroups {
    /// Applies an input to the coordinator, and completes the call with its response.
    package func perform(
        _ call: ServiceCall<GroupResponse>,
        _ input: @escaping @Sendable (PendingRequestID) -> GroupInput
    ) {
        serve(call) { groups throws(Failure) in try groups.perform(call, input) }
    }

    /// Responds with the result of `body`, once the state that it saw is committed.
    package func read<Response>(
        _ call: ServiceCall<Response>,
        _ body: @escaping @Sendable (GroupCoordinator) throws(Failure) -> Response
    ) {
        serve(call) { groups in
            groups.log.respond(call) { () throws(Failure) in try body(groups.coordinator) }
        }
    }

    /// Joins or rejoins a member, which stays alive until `streamEnded` is called.
    package func join(
        _ request: MemberHeartbeat, of caller: Principal, revokesImmediately: Bool,
        _ listener: @escaping MemberListener
    ) -> MemberStream {
        let stream = MemberStream(streamCount.wrappingAdd(1, ordering: .relaxed).newValue)
        serve(ticket: stream.number) { groups throws(Failure) in
            try groups.join(
                request, of: caller, by: stream, revokesImmediately: revokesImmediately, listener)
        } fail: {
            listener(.ended($0))
        }
        return stream
    }

    /// `isGone` means that the member has certainly died or left, rather than being silent or unreachable.
    package func streamEnded(_ stream: MemberStream, isGone: Bool) {
        withdraw(stream.number) { $0.streamEnded(stream, isGone: isGone) }
    }
}
