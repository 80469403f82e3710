package import Coordination
package import Essentials
package import Groups
import Metadata
import NIOCore
package import NodeCore
import Replicas
import Synchronization
import Transactions

/// What a member with a stream is told, on any thread; after `.ended` nothing more.
package typealias MemberListener = @Sendable (MemberEvent) -> Void

/// The groups of one partition of `__consumer_offsets` during one leader epoch: steps their coordinator, and carries
/// out what it decides.
package final class CoordinatedGroups: CoordinatedState {
    package static let topic = InternalTopics.consumerOffsets
    package static let subject = "the group"

    package let log: CoordinatorLog
    private(set) var coordinator: GroupCoordinator
    /// The transactions that may send offsets.
    let admission = TransactionAdmission()
    private let environment: CoordinatorEnvironment
    private let calls = CoordinatorCalls<GroupAnswer>()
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

    package func loaded() { take(coordinator.loaded(now: log.time.now, wallClock: log.time.wallClock)) }

    // MARK: Steps

    package var nextDeadline: MonotonicTime? { coordinator.nextDeadline }
    package var hasListeners: Bool { !streams.isEmpty }

    package func tick() { step(.tick) }
    package func topicsChanged(_ changed: Set<TopicID>) {
        step(.topicsChanged(environment.topics, changed))
    }
    package func settingsChanged() { step(.settingsChanged(environment.settings)) }

    /// Takes what has happened, whether it can be written down at once or not.
    private func step(_ input: GroupInput, by caller: Principal? = nil) {
        let time = log.time
        take(coordinator.step(input, by: caller, now: time.now, wallClock: time.wallClock))
    }

    /// - Throws: why nothing new is begun at the moment.
    package func perform(
        _ call: ServiceCall<GroupAnswer>, _ input: (CallNumber) -> GroupInput
    ) throws(Failure) {
        let input = input(calls.next)
        if !input.isOnlySignOfLife { try log.checkWritable() }
        _ = try calls.add(call)
        step(input, by: call.caller.principal)
    }

    /// - Throws: why nothing new is begun at the moment.
    func join(
        _ request: MemberHeartbeat, of caller: Principal, by stream: MemberStream,
        releasesAtOnce: Bool,
        _ listener: @escaping MemberListener
    ) throws(Failure) {
        try log.checkWritable()
        streams[stream] = listener
        step(.join(request, stream, releasesAtOnce: releasesAtOnce), by: caller)
    }

    func streamEnded(_ stream: MemberStream, isGone: Bool) {
        // The stream's end may have been handled already.
        guard streams.removeValue(forKey: stream) != nil else { return }
        step(.streamEnded(stream, isGone: isGone))
    }

    private func take(_ output: GroupOutput) {
        log.add(output.records.map { coordinator.encoded($0) })
        calls.tell(output.answers, after: log)
        guard !output.events.isEmpty else { return }
        log.hold { [self, events = output.events] in
            for (stream, event) in events {
                streams[stream]?(event)
                if case .ended = event { streams[stream] = nil }
            }
        } giveUp: { _ in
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
    /// A member says that it lives, and what it has, and nothing else: it is heard also while nothing can be written.
    fileprivate var isOnlySignOfLife: Bool {
        if case .classicHeartbeat = self { return true }
        guard case .heartbeat(let member, _) = self, member.epoch > MemberHeartbeat.joining else {
            return false
        }
        return member.topics == nil && member.topicPattern == nil && member.assignor == nil
            && member.ownAssignors == nil
    }
}

package typealias GroupPartition = CoordinatorPartition<CoordinatedGroups>

private let streamCount = Atomic<UInt64>(0)

/// What others want of groups, on any thread.
extension CoordinatorPartition where State == CoordinatedGroups {
    /// Hands the coordinator an input, and the call its answer.
    package func perform(
        _ call: ServiceCall<GroupAnswer>, _ input: @escaping @Sendable (CallNumber) -> GroupInput
    ) {
        serve(call) { groups throws(Failure) in try groups.perform(call, input) }
    }

    /// Answers with what `body` sees of the groups, once that is committed.
    package func read<Answer>(
        _ call: ServiceCall<Answer>,
        _ body: @escaping @Sendable (GroupCoordinator) throws(Failure) -> Answer
    ) {
        serve(call) { groups in
            groups.log.answer(call) { () throws(Failure) in try body(groups.coordinator) }
        }
    }

    /// Lets a member join, or come back, that is alive until `streamEnded` is called.
    package func join(
        _ request: MemberHeartbeat, of caller: Principal, releasesAtOnce: Bool,
        _ listener: @escaping MemberListener
    ) -> MemberStream {
        let stream = MemberStream(streamCount.wrappingAdd(1, ordering: .relaxed).newValue)
        serve(ticket: stream.number) { groups throws(Failure) in
            try groups.join(
                request, of: caller, by: stream, releasesAtOnce: releasesAtOnce, listener)
        } fail: {
            listener(.ended($0))
        }
        return stream
    }

    /// - Parameter isGone: the member is certainly dead or has left, rather than silent or cut off.
    package func streamEnded(_ stream: MemberStream, isGone: Bool) {
        withdraw(stream.number) { $0.streamEnded(stream, isGone: isGone) }
    }
}
