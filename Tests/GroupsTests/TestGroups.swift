import Coordination
import Essentials
import Groups
import Testing

/// The topics of a test's cluster.
struct TestTopics: GroupTopics {
    var all: [GroupTopic] = []
    var deleted: Set<TopicID> = []

    func topic(named name: String) -> GroupTopic? { all.first { $0.name == name } }
    func topic(_ id: TopicID) -> GroupTopic? { all.first { $0.id == id } }
    func topics(where matches: (String) -> Bool) -> [GroupTopic] { all.filter { matches($0.name) } }
    func isDeleted(_ id: TopicID) -> Bool { deleted.contains(id) }
    func racks(of partition: TopicPartition) -> Set<String> { [] }

    mutating func delete(_ name: String) {
        for topic in all where topic.name == name { deleted.insert(topic.id) }
        all.removeAll { $0.name == name }
    }
}

/// A coordinator, its log, and the members that it talks to.
struct TestGroups {
    /// The last assignment sent to a member with a stream.
    struct SentAssignment: Equatable {
        var epoch: Int32
        var partitions: [Int32]
    }

    private(set) var coordinator: GroupCoordinator
    private(set) var topics = TestTopics()
    var settings = GroupSettings()
    private(set) var now = MonotonicTime.zero + .seconds(1_000)
    private(set) var log: [GroupRecord] = []
    /// The owner that each record of `log` is stored with.
    private var owners: [Principal] = []
    private let quota: StateQuota?
    private let transactionQuota: StateQuota?
    /// The principal of the following requests.
    var caller = Principal.anonymous
    /// The events of each stream that the test has not read yet.
    private(set) var events: [MemberStream: [MemberEvent]] = [:]
    /// The errors that ended streams.
    private(set) var ended: [MemberStream: Failure] = [:]
    /// The responses to parked requests.
    private(set) var deferredResponses: [UInt64: Result<GroupResponse, Failure>] = [:]
    /// The newest of each member.
    private var streams: [String: MemberStream] = [:]
    private var lastNumber: UInt64 = 0
    /// The ids of classic members, by the client names that tests use.
    var classicIDs: [String: String] = [:]

    let group = "readers"
    /// Invariant checks scan every member, which is too slow in huge groups.
    var checksInvariants = true

    /// - Parameter partitions: the number of each topic's partitions; the topics are called `a`, `b` and so on.
    init(
        partitions: Int..., settings: GroupSettings = GroupSettings(), quota: StateQuota? = nil,
        transactionQuota: StateQuota? = nil
    ) {
        (self.quota, self.transactionQuota) = (quota, transactionQuota)
        for (index, count) in partitions.enumerated() {
            let name = String(Unicode.Scalar(UInt8(ascii: "a") + UInt8(index)))
            topics.all.append(
                GroupTopic(id: Self.id(index), name: name, partitionCount: count))
        }
        self.settings = settings
        coordinator = GroupCoordinator(
            settings: settings, topics: topics, quota: quota, transactionQuota: transactionQuota,
            seed: 1)
        _ = coordinator.finishLoading(now: now, wallClock: wallClock)
    }

    static func id(_ index: Int) -> TopicID { TopicID(high: 0, low: UInt64(index + 1)) }

    var wallClock: Int64 { now.nanoseconds / 1_000_000 }

    // MARK: Steps

    mutating func step(_ input: GroupInput) {
        take(coordinator.step(input, by: caller, now: now, wallClock: wallClock))
    }

    private mutating func take(_ output: GroupOutput) {
        log += output.records
        owners += output.records.map { quota == nil ? .anonymous : coordinator.encoded($0).owner }
        for (stream, event) in output.events {
            if case .ended(let failure) = event {
                ended[stream] = failure
            } else {
                events[stream, default: []].append(event)
            }
        }
        for (call, result) in output.responses { deferredResponses[call.number] = result }
        if checksInvariants { coordinator.checkInvariants() }
    }

    /// - Returns: the id of the request, under which a deferred response is recorded.
    @discardableResult
    mutating func send(_ input: (PendingRequestID) -> GroupInput) -> UInt64 {
        lastNumber += 1
        step(input(PendingRequestID(lastNumber)))
        return lastNumber
    }

    @discardableResult
    mutating func call(_ input: (PendingRequestID) -> GroupInput) throws -> GroupResponse {
        try awaitResponse(send(input))
    }

    /// Returns the response to an earlier request.
    mutating func awaitResponse(_ call: UInt64) throws -> GroupResponse {
        let response = deferredResponses.removeValue(forKey: call)
        return try #require(response, "the call waits").get()
    }

    /// Advances the clock, ticking the coordinator at each deadline.
    mutating func wait(_ duration: Duration) {
        let end = now + duration
        while let due = coordinator.nextDeadline, due <= end {
            now = max(now, due)
            step(.tick)
        }
        now = end
    }

    /// Another broker takes over, while topics change.
    mutating func takeOver(_ change: (inout TestTopics) -> Void = { _ in }) throws {
        change(&topics)
        coordinator.close()
        coordinator = GroupCoordinator(
            settings: settings, topics: topics, quota: quota, transactionQuota: transactionQuota,
            seed: 2)
        for (record, owner) in zip(log, owners) {
            coordinator.replay(try #require(try GroupRecord(record.encoded())), owner: owner)
        }
        take(coordinator.finishLoading(now: now, wallClock: wallClock))
    }

    mutating func changeTopics(_ change: (inout TestTopics) -> Void) {
        let before = topics
        change(&topics)
        let ids = Set((before.all + topics.all).map(\.id))
        step(.topicsChanged(topics, ids))
    }

    // MARK: Members with a stream

    /// Joins with a subscription to `a`, unless `change` overrides it.
    @discardableResult
    mutating func join(
        _ member: String, epoch: Int32 = 0, owned: [Int32]? = nil, releasesAtOnce: Bool = false,
        _ change: (inout MemberHeartbeat) -> Void = { _ in }
    ) -> MemberStream {
        lastNumber += 1
        let stream = MemberStream(lastNumber)
        streams[member] = stream
        var request = heartbeat(member, epoch, owned: owned)
        if epoch == 0 { request.topics = ["a"] }
        change(&request)
        step(.join(request, stream, revokesImmediately: releasesAtOnce))
        return stream
    }

    func heartbeat(_ member: String, _ epoch: Int32, owned: [Int32]? = nil) -> MemberHeartbeat {
        var request = MemberHeartbeat(group: group, member: member, epoch: epoch)
        request.owned = owned?.map { partition($0) }
        return request
    }

    func partition(_ number: Int32, topic: Int = 0) -> TopicPartition {
        TopicPartition(topic: Self.id(topic), partition: number)
    }

    /// Reports the member's owned partitions.
    @discardableResult
    mutating func confirm(_ member: String, _ epoch: Int32, owned: [Int32]) throws -> Int32 {
        let request = heartbeat(member, epoch, owned: owned)
        guard case .heartbeat(let response) = try call({ .heartbeat(request, $0) }) else {
            return -1
        }
        return response.epoch
    }

    /// Returns the member's latest assignment, if there is a new one.
    ///
    /// - Throws: the error that ended its stream.
    mutating func assignmentUpdate(_ member: String) throws -> SentAssignment? {
        let stream = try #require(streams[member])
        if let failure = ended[stream] { throw failure }
        var sentAssignment: SentAssignment?
        for case .assigned(let assignment) in events.removeValue(forKey: stream) ?? [] {
            sentAssignment = SentAssignment(
                epoch: assignment.epoch,
                partitions: assignment.partitions.map(\.partition.partition))
        }
        return sentAssignment
    }

    /// The last event of the member's stream.
    func lastEvent(_ member: String) -> MemberEvent? {
        streams[member].flatMap { events[$0]?.last }
    }

    // MARK: Offsets

    /// Commits one offset, and throws if it is rejected.
    mutating func commit(
        _ member: String = "", _ epoch: Int32 = -1, partition: Int32, offset: Offset,
        metadata: String = ""
    ) throws {
        let entry = OffsetCommitRequest.Entry(
            partition: self.partition(partition), offset: offset, metadata: metadata)
        let request = OffsetCommitRequest(
            group: group, member: classicIDs[member] ?? member, epoch: epoch, entries: [entry])
        if case .committed(let rejections) = try call({ .commit(request, $0) }),
            let rejection = rejections.first ?? nil
        {
            throw rejection
        }
    }

    /// By partition.
    var committed: [Int32: Offset] {
        Dictionary(
            uniqueKeysWithValues: coordinator.offsets(of: group).map {
                ($0.partition.partition, $0.offset)
            })
    }

    var state: GroupState? { coordinator.describe(group)?.summary.state }
}

/// Whether `body` fails with the code.
func fails(with code: ErrorCode, _ body: () throws -> Void) -> Bool {
    do {
        try body()
        return false
    } catch {
        return (error as? Failure)?.code == code
    }
}
