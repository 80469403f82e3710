import Coordination
import DataProtos
import Essentials
import Groups
import NIOCore
import RPC
import SwiftProtobuf
import Synchronization

/// The group coordinator of a `FakeCluster`: the real state machine without a log, so every step commits at once.
///
/// All calls arrive on the cluster's single event loop.
final class FakeGroups: Sendable {
    struct Commit: Hashable, Sendable {
        var member: String
        var partition: Int32
        var offset: Int64
    }

    struct State: Sendable {
        fileprivate var coordinator: GroupCoordinator
        fileprivate var streams: [MemberStream: ServerCall] = [:]
        fileprivate var calls:
            [PendingRequestID: @Sendable (Result<GroupResponse, Failure>) -> Void] = [:]
        fileprivate var lastNumber: UInt64 = 0
        /// The accepted commits, in order.
        var commits: [Commit] = []
        fileprivate var commitFaults: [Failure] = []
        /// The coordinator; other brokers reject group requests.
        var broker: NodeID = 1
        /// Whether a lost connection is treated as the exit of the member's process.
        var treatsDisconnectAsExit = false
        /// How many streams were opened.
        var joins = 0
    }

    private struct Topic: GroupTopics {
        var topic: GroupTopic

        func topic(named name: String) -> GroupTopic? { name == topic.name ? topic : nil }
        func topic(_ id: TopicID) -> GroupTopic? { id == topic.id ? topic : nil }
        func topics(where matches: (String) -> Bool) -> [GroupTopic] {
            matches(topic.name) ? [topic] : []
        }
        func isDeleted(_ id: TopicID) -> Bool { id != topic.id }
        func racks(of partition: TopicPartition) -> Set<String> { [] }
    }

    let state: Mutex<State>
    private let topic: GroupTopic

    init(topic: String, id: TopicID, partitions: Int) {
        self.topic = GroupTopic(id: id, name: topic, partitionCount: partitions)
        var coordinator = GroupCoordinator(
            settings: GroupSettings(), topics: Topic(topic: self.topic), seed: 1)
        _ = coordinator.finishLoading(now: .zero, wallClock: 0)
        state = Mutex(State(coordinator: coordinator))
    }

    // MARK: For tests

    /// The offsets that the group has committed, by partition.
    func offsets(of group: String) -> [Int32: Int64] {
        state.withLock { state in
            Dictionary(
                uniqueKeysWithValues: state.coordinator.offsets(of: group).map {
                    ($0.partition.partition, $0.offset.rawValue)
                })
        }
    }

    /// Returns the current assignment of each member.
    func members(of group: String) -> [String: [Int32]] {
        state.withLock { state in
            let members = state.coordinator.describe(group)?.members ?? []
            return Dictionary(
                uniqueKeysWithValues: members.map { ($0.id, $0.assigned.map(\.partition).sorted()) }
            )
        }
    }

    /// Returns the target assignment of each member.
    func targets(of group: String) -> [[Int32]] {
        state.withLock { state in
            let members = state.coordinator.describe(group)?.members ?? []
            return members.map { $0.target.map(\.partition).sorted() }
        }
    }

    /// The next commits fail with these errors, one after another.
    func rejectCommits(_ codes: [ErrorCode]) {
        state.withLock { $0.commitFaults = codes.map { Failure($0, "not now") } }
    }

    /// Moves the coordinator to another broker, and notifies the members.
    func move(to broker: NodeID) {
        let streams = state.withLock { state in
            state.broker = broker
            return state.streams
        }
        for (stream, call) in streams {
            call.eventLoop.execute {
                self.state.withLock { $0.streams[stream] = nil }
                call.fail(Self.notCoordinator)
                self.step(.streamEnded(stream, isGone: false), call.eventLoop)
            }
        }
    }

    // MARK: Services

    private static var notCoordinator: Failure { Failure(.notCoordinator, "ask another broker") }

    func register(
        in router: inout Router, at broker: NodeID, address: @escaping @Sendable (NodeID) -> Int?
    ) {
        router.register("/millrace.v1.Groups/FindCoordinator") { call in
            let coordinator = self.state.withLock { $0.broker }
            guard let port = address(coordinator) else {
                return call.fail(Failure(.coordinatorNotAvailable, "no coordinator"))
            }
            var response = WireFindCoordinatorResponse()
            response.broker.id = coordinator.rawValue
            response.broker.host = "127.0.0.1"
            response.broker.port = Int32(port)
            call.respond(response)
        }
        router.register("/millrace.v1.Groups/Join", streaming: true) { call in
            self.serve(call, at: broker) { self.join($0, call) }
        }
        router.register("/millrace.v1.Groups/UpdateMember") { call in
            self.serve(call, at: broker) { self.update($0, call) }
        }
        router.register("/millrace.v1.Groups/Leave") { call in
            self.serve(call, at: broker) { (request: WireLeaveGroupRequest) in
                self.submit(call) {
                    .leave(group: request.group, member: request.memberID, instance: nil, $0)
                } completion: { _ in
                    call.respond(WireLeaveGroupResponse())
                }
            }
        }
        router.register("/millrace.v1.Groups/CommitOffsets") { call in
            self.serve(call, at: broker) { self.commit($0, call) }
        }
        router.register("/millrace.v1.Groups/FetchOffsets") { call in
            self.serve(call, at: broker) { self.fetch($0, call) }
        }
    }

    private func serve<Request: Message>(
        _ call: ServerCall, at broker: NodeID, _ body: (Request) -> Void
    ) {
        guard state.withLock({ $0.broker }) == broker else { return call.fail(Self.notCoordinator) }
        do throws(Failure) {
            body(try call.decode(Request.self))
        } catch {
            call.fail(error)
        }
    }

    private func join(_ request: WireJoinGroupRequest, _ call: ServerCall) {
        var member = MemberHeartbeat(
            group: request.group, member: request.memberID, epoch: request.memberEpoch)
        member.instance = request.instanceID.isEmpty ? nil : request.instanceID
        member.topics = request.topics
        member.topicPattern = request.topicPattern
        member.assignor = request.assignor
        member.clientAssignors = request.clientAssignors
        member.sessionTimeout = .milliseconds(request.sessionTimeoutMs)
        member.rebalanceTimeout = .milliseconds(request.rebalanceTimeoutMs)
        if member.epoch > 0 { member.owned = partitions(request.owned) }
        let stream = state.withLock { state in
            state.lastNumber += 1
            state.joins += 1
            let stream = MemberStream(state.lastNumber)
            state.streams[stream] = call
            return stream
        }
        call.onCancel = {
            let isGone = self.state.withLock { state in
                state.streams[stream] = nil
                return state.treatsDisconnectAsExit
            }
            self.step(.streamEnded(stream, isGone: isGone), call.eventLoop)
        }
        step(.join(member, stream, revokesImmediately: request.revokeImmediately), call.eventLoop)
    }

    private func update(_ request: WireUpdateMemberRequest, _ call: ServerCall) {
        if request.hasProposal {
            var shares: [String: [TopicPartition]] = [:]
            for share in request.proposal.members {
                shares[share.memberID] = partitions(share.partitions)
            }
            let proposal = ProposedAssignment(
                group: request.group, member: request.memberID, memberEpoch: request.memberEpoch,
                groupEpoch: request.proposal.groupEpoch, assignments: shares)
            return submit(call) {
                .propose(proposal, $0)
            } completion: { _ in
                call.respond(WireUpdateMemberResponse())
            }
        }
        var member = MemberHeartbeat(
            group: request.group, member: request.memberID, epoch: request.memberEpoch)
        if request.hasOwned_p { member.owned = partitions(request.owned) }
        if request.hasSubscription_p {
            member.topics = request.topics
            member.topicPattern = request.topicPattern
        }
        submit(call) { [member] in
            .heartbeat(member, $0)
        } completion: { reply in
            var response = WireUpdateMemberResponse()
            if case .heartbeat(let reply) = reply { response.memberEpoch = reply.epoch }
            call.respond(response)
        }
    }

    private func commit(_ request: WireCommitOffsetsRequest, _ call: ServerCall) {
        let fault = state.withLock { $0.commitFaults.isEmpty ? nil : $0.commitFaults.removeFirst() }
        if let fault { return call.fail(fault) }
        let entries = request.offsets.map { offset in
            OffsetCommitRequest.Entry(
                partition: TopicPartition(topic: topic.id, partition: offset.partition),
                offset: Offset(offset.offset),
                leaderEpoch: offset.hasLeaderEpoch ? LeaderEpoch(offset.leaderEpoch) : nil,
                metadata: offset.metadata)
        }
        let commit = OffsetCommitRequest(
            group: request.group, member: request.memberID, epoch: request.memberEpoch,
            entries: entries)
        submit(call) {
            .commit(commit, $0)
        } completion: { reply in
            guard case .committed(let rejections) = reply else { return }
            var response = WireCommitOffsetsResponse()
            for (offset, rejection) in zip(request.offsets, rejections) {
                var result = WireOffsetCommitResult()
                result.topic = offset.topic
                result.partition = offset.partition
                result.error = rejection?.code?.name ?? ""
                result.message = rejection?.message ?? ""
                response.results.append(result)
                guard rejection == nil else { continue }
                self.state.withLock {
                    $0.commits.append(
                        Commit(
                            member: request.memberID, partition: offset.partition,
                            offset: offset.offset))
                }
            }
            call.respond(response)
        }
    }

    private func fetch(_ request: WireFetchOffsetsRequest, _ call: ServerCall) {
        var response = WireFetchOffsetsResponse()
        for committed in state.withLock({ $0.coordinator.offsets(of: request.group) }) {
            var offset = WireCommittedOffset()
            offset.topic = committed.topicName
            offset.partition = committed.partition.partition
            offset.offset = committed.offset.rawValue
            offset.metadata = committed.metadata
            response.offsets.append(offset)
        }
        call.respond(response)
    }

    private func partitions(_ topics: [WireTopicPartitions]) -> [TopicPartition] {
        topics.flatMap(\.partitions).map { TopicPartition(topic: topic.id, partition: $0) }
    }

    // MARK: Steps

    private func submit(
        _ call: ServerCall, _ input: (PendingRequestID) -> GroupInput,
        completion: @escaping @Sendable (GroupResponse) -> Void
    ) {
        let name = state.withLock { state in
            state.lastNumber += 1
            let name = PendingRequestID(state.lastNumber)
            state.calls[name] = { result in
                switch result {
                case .success(let reply): completion(reply)
                case .failure(let error): call.fail(error)
                }
            }
            return name
        }
        step(input(name), call.eventLoop)
    }

    private func step(_ input: GroupInput, _ loop: any EventLoop) {
        let now = MonotonicTime(nanoseconds: Int64(loop.now.uptimeNanoseconds))
        let (output, next) = state.withLock { state in
            let output = state.coordinator.step(
                input, now: now, wallClock: SystemClock.unixMilliseconds)
            return (output, state.coordinator.nextDeadline)
        }
        for (stream, event) in output.events { send(event, to: stream) }
        for (name, result) in output.responses {
            state.withLock { $0.calls.removeValue(forKey: name) }?(result)
        }
        guard let next else { return }
        let deadline = NIODeadline.uptimeNanoseconds(UInt64(max(next.nanoseconds, 0)))
        loop.scheduleTask(deadline: deadline) {
            let isDue = self.state.withLock { state in
                state.coordinator.nextDeadline.map {
                    $0.nanoseconds <= Int64(loop.now.uptimeNanoseconds)
                } ?? false
            }
            if isDue { self.step(.tick, loop) }
        }
    }

    private func send(_ event: MemberEvent, to stream: MemberStream) {
        guard let call = state.withLock({ $0.streams[stream] }) else { return }
        var message = WireGroupEvent()
        switch event {
        case .ended(let error):
            state.withLock { $0.streams[stream] = nil }
            return call.fail(error)
        case .assigned(let assignment):
            message.memberID = assignment.member
            message.memberEpoch = assignment.epoch
            message.sessionTimeoutMs = Int32(clamping: assignment.sessionTimeout.milliseconds)
            message.assignment.partitions = assignment.partitions.map { partition, committed in
                var assigned = WireAssignedPartition()
                assigned.topic = topic.name
                assigned.topicID = partition.topic.description
                assigned.partition = partition.partition
                if let committed { assigned.committedOffset = committed.offset.rawValue }
                if let epoch = committed?.leaderEpoch {
                    assigned.committedLeaderEpoch = epoch.rawValue
                }
                return assigned
            }
        case .assign(let task):
            message.memberID = task.member
            message.memberEpoch = task.memberEpoch
            message.task.assignor = task.assignor
            message.task.groupEpoch = task.groupEpoch
            message.task.partitions = [named(task.partitions)]
            message.task.members = task.members.map { member in
                var described = WireAssignmentTaskMember()
                described.memberID = member.id
                described.topics = [topic.name]
                described.partitions = [named(member.partitions)]
                return described
            }
        }
        if let bytes = try? call.encoding.encode(message) { call.send([bytes]) }
    }

    private func named(_ partitions: [TopicPartition]) -> WireTopicPartitions {
        var named = WireTopicPartitions()
        named.topic = topic.name
        named.topicID = topic.id.description
        named.partitions = partitions.map(\.partition)
        return named
    }
}
