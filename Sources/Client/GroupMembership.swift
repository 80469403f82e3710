internal import Essentials
internal import NIOCore
internal import Protocol

/// A consumer's membership in a group, on the client's loop.
///
/// It carries out what `MemberPartitions` decides, one step after another, each with the application's callback.
/// The client keeps it alive until it has left.
final class GroupMembership: ClientObserver, @unchecked Sendable {
    // Sendable: everything mutable is touched on the client's event loop only.

    private enum Stay {
        case member
        /// Waits until everything is given up.
        case leaving
        /// Has told the coordinator.
        case parting
        case left
    }

    let core: ClientCore
    let buffer: ConsumerBuffer
    let configuration: ConsumerConfiguration
    let group: String
    let link: CoordinatorLink
    private let fetchers: ConsumerFetchers
    private weak var consumer: Consumer?

    /// Chosen here, so that a request to join that is sent again names the same member.
    private(set) var memberID = UniqueID.random().description
    private(set) var epoch: Int32 = 0
    private var topics: [String]
    private var topicPattern: String
    private var hasNewSubscription = false

    private var stay = Stay.member
    private var leaveWaiters: [@Sendable () -> Void] = []
    private var partitions = MemberPartitions()
    /// Where to begin in partitions that are on their way, if the application has chosen that.
    private var seeks: [TopicPartition: StartPosition] = [:]
    private var isStepping = false
    private var isConfirming = false
    private var expiry: Scheduled<Void>?
    /// When the coordinator may take the member for dead: it was to give something up, and has not said so.
    private var fencedAt: NIODeadline?
    private var timers: [RepeatedTask] = []
    /// The reader has taken too long; the member joins again when it returns.
    private var isAway = false

    var commits = OffsetCommits()
    /// Partitions that were lost with records that the reader was given, and that were not committed.
    private var lostWork: Set<TopicPartition> = []
    private var isCommitting = false

    private static let lastCommitTimeout = TimeAmount.seconds(5)

    init(
        core: ClientCore, buffer: ConsumerBuffer, fetchers: ConsumerFetchers, group: String,
        topics: [String], topicPattern: String, configuration: ConsumerConfiguration
    ) {
        self.core = core
        self.buffer = buffer
        self.fetchers = fetchers
        self.group = group
        self.topics = topics
        self.topicPattern = topicPattern
        self.configuration = configuration
        link = CoordinatorLink(
            core: core, group: group, sessionTimeout: configuration.sessionTimeout)
    }

    /// Joins the group.
    ///
    /// On the loop, once.
    func start(for consumer: Consumer?) {
        self.consumer = consumer
        link.delegate = self
        fetchers.onNews = { [weak self] in self?.readerMoved() }
        fetchers.onFailure = { [weak self] in self?.leave() }
        fetchers.start()
        core.observe(self)
        guard case .member = stay else { return }
        if let interval = configuration.autoCommitInterval {
            every(interval) { $0.commitInTurn() }
        }
        if let limit = configuration.maxPollInterval {
            every(limit / 4) { $0.checkReader(limit: limit) }
        }
        link.open()
    }

    /// Commits what is finished, unless the last time is still waiting for its coordinator.
    private func commitInTurn() {
        guard !isCommitting else { return }
        isCommitting = true
        commitFinished { self.isCommitting = false }
    }

    private func every(_ interval: Duration, _ body: @escaping @Sendable (GroupMembership) -> Void)
    {
        timers.append(
            core.eventLoop.scheduleRepeatedTask(
                initialDelay: .init(interval), delay: .init(interval)
            ) { [weak self] _ in if let self { body(self) } })
    }

    var hasLeft: Bool { if case .left = stay { true } else { false } }

    // MARK: What the application asks for

    func subscribe(to topics: [String], topicPattern: String) {
        self.topics = topics
        self.topicPattern = topicPattern
        hasNewSubscription = true
        confirm()
    }

    /// Goes on reading at `start`; false if the member does not have the partition.
    func seek(_ name: TopicPartition, to start: StartPosition) -> Bool {
        if partitions.isArriving(name) {
            seeks[name] = start
            return true
        }
        return fetchers.seek(name, to: start)
    }

    /// Gives everything back once the reader is done with it, and leaves; `done` is called afterwards.
    func leave(_ done: @escaping @Sendable () -> Void = {}) {
        if hasLeft { return done() }
        leaveWaiters.append(done)
        guard case .member = stay else { return }
        stay = .leaving
        assign([:], since: core.now)
        buffer.end()
        proceed()
    }

    /// Everything has been given up.
    private func part() {
        stay = .parting
        // A static member only closes its connection: its partitions wait for it.
        if configuration.instanceID != nil { return end() }
        link.leave(memberID) { self.end() }
    }

    private func end() {
        if hasLeft { return }
        stay = .left
        core.stopObserving(self)
        link.close()
        fetchers.stop()
        expiry?.cancel()
        for timer in timers { timer.cancel() }
        timers = []
        for outcome in commits.end(.closed) { outcome.tell() }
        let waiters = leaveWaiters
        leaveWaiters = []
        for waiter in waiters { waiter() }
    }

    // MARK: Partitions

    /// - Parameter time: when the coordinator may have sent this; it ends the membership one rebalance timeout
    ///   later, unless it hears that what is not assigned any more was given up.
    private func assign(
        _ assigned: [TopicPartition: MemberPartitions.Assigned], since time: NIODeadline
    ) {
        let change = partitions.assign(
            assigned, until: time + .init(configuration.rebalanceTimeout * 2 / 3))
        if !change.leaving.isEmpty, fencedAt == nil, case .member = stay {
            fencedAt = time + .init(configuration.rebalanceTimeout * 5 / 6)
        }
        fetchers.leave(change.leaving)
        drop(change.lost)
        scheduleExpiry()
    }

    private func scheduleExpiry() {
        expiry?.cancel()
        expiry = [partitions.nextDeadline, fencedAt].compactMap { $0 }.min().map { deadline in
            core.eventLoop.scheduleTask(deadline: deadline) { self.expire() }
        }
    }

    private func expire() {
        guard !hasLeft else { return }
        if let fencedAt, fencedAt <= core.now {
            return link.rejoin(
                because: MillraceError(
                    .fencedMemberEpoch,
                    "the coordinator of group '\(group)' has not heard within the rebalance timeout that"
                        + " partitions were given up; the member joins again"))
        }
        drop(partitions.expire(now: core.now))
        scheduleExpiry()
        proceed()
    }

    /// Another member may have these already.
    private func drop(_ names: [TopicPartition]) {
        guard !names.isEmpty else { return }
        lose(names)
        for outcome in commits.drop(names, Self.loss(of: names)) { outcome.tell() }
    }

    private func lose(_ names: [TopicPartition]) {
        let given = buffer.withProgress { $0.given(of: names) }
        lostWork.formUnion(commits.news(in: given).map(\.topicPartition))
        fetchers.remove(names)
    }

    func takeLostWork() -> Set<TopicPartition> {
        defer { lostWork = [] }
        return lostWork
    }

    /// Whether the offset is of records from before the partition went to another member and came back.
    func isOutdated(_ offset: GroupOffset) -> Bool {
        let name = offset.topicPartition
        let awaited = seeks[name] == nil ? partitions.awaitedStart(of: name) : nil
        let start = buffer.withProgress { $0.start(of: name)?.rawValue } ?? awaited
        return start.map { offset.offset < $0 } ?? false
    }

    /// Takes the next step towards what the coordinator has assigned.
    private func proceed() {
        confirm()
        guard !isStepping, !hasLeft else { return }
        guard let step = partitions.nextStep(busy: { buffer.busyPartitions }) else {
            if case .leaving = stay, partitions.isEmpty { part() }
            return
        }
        isStepping = true
        switch step {
        case .lose(let names):
            tell(.lost(names)) { self.stepped() }
        case .take(let names):
            tell(.assigned(names)) {
                self.begin(names)
                self.stepped()
            }
        case .release(let names):
            // The commit with which the reader has finished these may still wait in the loop's queue, and must go first.
            tell(.revoked(names)) { self.core.eventLoop.execute { self.release(names) } }
        }
    }

    /// Commits what is done of these partitions, and gives them up.
    private func release(_ names: [TopicPartition]) {
        var limit: Scheduled<Void>?
        if case .leaving = stay {
            // A coordinator that can't be reached must not hold up the end of a program.
            limit = core.eventLoop.scheduleTask(in: Self.lastCommitTimeout) {
                for outcome in self.commits.end(.closed) { outcome.tell() }
            }
        }
        commitFinished(of: names) { [limit] in
            limit?.cancel()
            let offsets = self.buffer.withProgress { $0.finished(of: names) }
            self.fetchers.remove(self.partitions.released(names, at: offsets))
            self.stepped()
        }
    }

    private func stepped() {
        isStepping = false
        proceed()
    }

    private func tell(_ change: PartitionChange, then next: @escaping @Sendable () -> Void) {
        guard let callback = configuration.onPartitionChange, let consumer else { return next() }
        Task { [core] in
            await callback(consumer, change)
            core.eventLoop.execute(next)
        }
    }

    private func begin(_ names: [TopicPartition]) {
        let taken = partitions.taken(names)
        commits.note(taken.compactMap(\.from))
        var starts: [(assignment: ConsumerAssignment, epoch: LeaderEpoch?)] = []
        for (name, committed) in taken {
            let reset = (configuration.reset ?? .earliest).start
            let start = seeks[name] ?? committed.map { .offset($0.offset) } ?? reset
            guard let start else {
                return failed(
                    MillraceError(
                        .offsetOutOfRange,
                        "group '\(group)' has committed no offset in \(name); set its offsets, or let"
                            + " ConsumerConfiguration.reset say where to begin"))
            }
            let epoch = seeks[name] == nil ? committed?.leaderEpoch.map { LeaderEpoch($0) } : nil
            starts.append((ConsumerAssignment(name, start: start), epoch))
        }
        for name in names { seeks[name] = nil }
        fetchers.begin(starts)
    }

    /// Tells the coordinator what the member has given up, and what it wants to read.
    private func confirm() {
        guard partitions.isUnconfirmed || hasNewSubscription, !isConfirming, link.isJoined,
            case .member = stay
        else { return }
        var request = WireUpdateMemberRequest()
        request.group = group
        request.memberID = memberID
        request.memberEpoch = epoch
        request.hasOwned_p = true
        request.owned = owned
        request.hasSubscription_p = hasNewSubscription
        if hasNewSubscription {
            request.topics = topics
            request.topicPattern = topicPattern
        }
        partitions.isUnconfirmed = false
        hasNewSubscription = false
        isConfirming = link.call(
            "UpdateMember", request, timeout: core.configuration.requestTimeout
        ) { [request] result in self.confirmed(request, result) }
    }

    private func confirmed(
        _ request: WireUpdateMemberRequest, _ result: Result<WireUpdateMemberResponse, Failure>
    ) {
        isConfirming = false
        switch result {
        case .success(let answer):
            // The coordinator relies only on members that have heard of its newest event: it is on its way.
            let isStale = answer.memberEpoch != request.memberEpoch
            if isStale { partitions.isUnconfirmed = true }
            if !partitions.isUnconfirmed, partitions.nextDeadline == nil {
                fencedAt = nil
                scheduleExpiry()
            }
            // More may have been given up meanwhile.
            if !isStale || epoch != request.memberEpoch { confirm() }
        case .failure(let error):
            partitions.isUnconfirmed = true
            hasNewSubscription = hasNewSubscription || request.hasSubscription_p
            core.eventLoop.scheduleTask(in: .seconds(1)) { [weak self] in self?.confirm() }
            link.callFailed(error)
        }
    }

    private var owned: [WireTopicPartitions] {
        partitions.owned.map { topic, topicID, partitions in
            var owned = WireTopicPartitions()
            owned.topic = topic
            owned.topicID = topicID
            owned.partitions = partitions
            return owned
        }
    }

    // MARK: The reader

    func readerMoved() {
        if isAway, !buffer.isBusy, case .member = stay {
            isAway = false
            link.open()
        }
        proceed()
    }

    /// Leaves the group while the reader is at the same records for too long.
    private func checkReader(limit: Duration) {
        guard !isAway, let time = buffer.timeAtRecords(now: core.now), time > .init(limit) else {
            return
        }
        let error = MillraceError(
            .rebalanceInProgress,
            "the reader has been at the same records for more than maxPollInterval (\(limit)), so"
                + " other members get its partitions; it joins again when it asks for more")
        core.configuration.onRetry?(error)
        isAway = true
        link.close()
        expelled(error)
    }

    // MARK: What the client tells

    func metadataChanged() {}

    func timePassed(now: NIODeadline) { link.look(now: now) }

    func clientClosed() {
        // The reader is not to wait for records that it can't get any more.
        fetchers.remove(partitions.loseAll())
        end()
    }
}

extension GroupMembership: CoordinatorLinkDelegate {
    func joinRequest() -> WireJoinGroupRequest {
        var request = WireJoinGroupRequest()
        request.group = group
        request.topics = topics
        request.topicPattern = topicPattern
        request.memberID = memberID
        request.memberEpoch = epoch
        request.instanceID = configuration.instanceID ?? ""
        request.assignor = configuration.assignor.name
        if configuration.assignor.body != nil { request.ownAssignors = [request.assignor] }
        request.rack = configuration.rack ?? ""
        request.sessionTimeoutMs = Int32(clamping: configuration.sessionTimeout.milliseconds)
        request.rebalanceTimeoutMs = Int32(clamping: configuration.rebalanceTimeout.milliseconds)
        request.owned = owned
        hasNewSubscription = false
        // An event that never arrived may have given the member something, and the next one have taken it.
        partitions.isUnconfirmed = epoch > 0
        return request
    }

    func received(_ event: WireGroupEvent) {
        if !event.memberID.isEmpty { memberID = event.memberID }
        epoch = event.memberEpoch
        switch event.event {
        case .assignment(let assignment):
            // What comes while the member leaves goes to the others with everything else.
            if case .member = stay {
                // The event may have waited while this process was paused, so it counts from the last contact.
                assign(Self.partitions(in: assignment), since: link.lastContact)
            }
        case .task(let task):
            share(task)
        case .records, nil:
            break
        }
        proceed()
        sendCommits()
    }

    private static func partitions(
        in assignment: WireAssignment
    ) -> [TopicPartition: MemberPartitions.Assigned] {
        var assigned: [TopicPartition: MemberPartitions.Assigned] = [:]
        for partition in assignment.partitions {
            var committed: GroupOffset?
            if partition.hasCommittedOffset {
                committed = GroupOffset(
                    topic: partition.topic, partition: partition.partition,
                    offset: partition.committedOffset)
                if partition.hasCommittedLeaderEpoch {
                    committed?.leaderEpoch = partition.committedLeaderEpoch
                }
            }
            assigned[TopicPartition(topic: partition.topic, partition: partition.partition)] =
                MemberPartitions.Assigned(topicID: partition.topicID, committed: committed)
        }
        return assigned
    }

    func mayGive(until deadline: NIODeadline) { buffer.give(until: deadline) }

    func expelled(_ error: MillraceError) {
        epoch = 0
        fencedAt = nil
        lose(partitions.loseAll())
        for outcome in commits.end(error) { outcome.tell() }
        proceed()
    }

    func failed(_ error: MillraceError) {
        buffer.end(with: error)
        expelled(error)
        leave()
    }
}
