package import Coordination
package import Essentials

/// The state machine for the groups of one `__consumer_offsets` partition: members, assignments and offsets.
///
/// `step` takes an input and returns records, responses and events. A new coordinator passes all committed records to
/// `replay`, then calls `finishLoading`.
///
/// The state runs ahead of the log. Responses, events and query results such as `describe` are valid only once the
/// records of this and all earlier steps are committed (G5). If a write fails, discard the value and reload.
package struct GroupCoordinator: Sendable {
    /// A group's replayed state, before `finishLoading`.
    private struct StoredGroup: Sendable {
        var owner = Principal.anonymous
        var head: GroupHead?
        var members: [String: GroupMember] = [:]
    }

    var context: StepContext
    /// The groups whose current or last members use the KIP-848 protocol.
    var consumers: [String: ConsumerGroup] = [:]
    /// The classic groups, disjoint from `consumers`.
    var classics: [String: ClassicGroup] = [:]
    /// Committed offsets by group, including groups without members.
    var offsets: [String: GroupOffsets] = [:]
    /// Pending transactional offsets, by group and producer id.
    var pending: [String: [Int64: PendingOffsets]] = [:]
    /// Charged separately, so that a full group quota never blocks a transaction.
    var pendingAccounts: StateAccounts
    private var stored: [String: StoredGroup] = [:]

    /// - Parameters:
    ///   - quota: limits the groups with their members and offsets.
    ///   - transactionQuota: limits the offsets of open transactions.
    ///   - seed: for generated member ids; fixed only in tests.
    package init(
        settings: GroupSettings, topics: any GroupTopics, quota: StateQuota? = nil,
        transactionQuota: StateQuota? = nil,
        seed: UInt64 = .random(in: .min ... .max)
    ) {
        context = StepContext(
            settings: settings, topics: topics, generator: SeededGenerator(seed: seed),
            accounts: StateAccounts(quota))
        pendingAccounts = StateAccounts(transactionQuota)
    }

    /// Releases the quota charges; call it before discarding the value.
    package mutating func close() {
        context.accounts.close()
        pendingAccounts.close()
    }

    /// Encodes a record of the last step, with its group's owner.
    package func encoded(_ record: GroupRecord) -> StoredRecord {
        record.encoded().owned(by: context.accounts.owner(of: record.group))
    }

    // MARK: Loading

    /// Applies a committed record, before `finishLoading`.
    package mutating func replay(_ record: GroupRecord, owner: Principal = .anonymous) {
        stored[record.group, default: StoredGroup()].owner = owner
        switch record {
        case .offset(let group, let committed):
            offsets[group, default: GroupOffsets()].set(committed)
        case .offsetRemoved(let group, let topicName, let partition):
            offsets[group]?.remove(topicName: topicName, partition: partition)
        case .pending(let group, let producerID, let offsets):
            pending[group, default: [:]][producerID] = offsets
            if pending[group]?.isEmpty == true { pending[group] = nil }
        case .group(let group, let head):
            stored[group, default: StoredGroup()].head = head
        case .groupRemoved(let group):
            stored[group]?.head = nil
        case .member(let group, let id, let member):
            stored[group, default: StoredGroup()].members[id] = member
        case .memberRemoved(let group, let id):
            stored[group]?.members[id] = nil
        }
        // Drop deleted groups now: the log may hold far more of them than ever existed at once.
        let name = record.group
        if offsets[name]?.isEmpty == true { offsets[name] = nil }
        if !exists(name), stored[name]?.head == nil, stored[name]?.members.isEmpty == true {
            stored[name] = nil
        }
    }

    /// Builds the replayed groups and restarts their members' sessions.
    package mutating func loaded(now: MonotonicTime, wallClock: Int64) -> GroupOutput {
        begin(now, wallClock)
        removeOffsetsOfDeletedTopics()
        for (name, group) in stored.sorted(by: { $0.key < $1.key }) {
            context.accounts.setOwner(group.owner, of: name)
            pendingAccounts.setOwner(group.owner, of: name)
            chargePending(of: name)
            guard group.head != nil || !group.members.isEmpty else {
                charge(name)
                continue
            }
            if let head = group.head, head.classic != nil {
                classics[name] = ClassicGroup(
                    name: name, head: head, members: group.members, &context)
            } else {
                let loaded = ConsumerGroup(
                    name: name, head: group.head, members: group.members, &context)
                consumers[name] = loaded
                // The target was current, so these partitions were created after the previous coordinator computed it.
                if let head = group.head, head.assignmentEpoch == head.epoch {
                    begin(loaded.partitionsWithoutHeir(context.topics), of: name)
                }
            }
            settle(name)
        }
        stored = [:]
        return end()
    }

    // MARK: Steps

    /// - Parameters:
    ///   - caller: the principal charged for growth; defaults to the group's owner.
    ///   - wallClock: milliseconds since 1970.
    package mutating func step(
        _ input: GroupInput, by caller: Principal? = nil, now: MonotonicTime, wallClock: Int64
    ) -> GroupOutput {
        begin(now, wallClock)
        (context.caller, context.isGroupNew) = (caller, false)
        switch input {
        case .join(let request, let stream, let releasesAtOnce):
            var open = ConsumerGroup.OpenStream(stream: stream, releasesAtOnce: releasesAtOnce)
            open.told = Set(request.owned ?? [])
            do throws(Failure) {
                _ = try join(request, open)
            } catch {
                context.output.events.append((stream, .ended(error)))
            }
        case .streamEnded(let stream, let isGone):
            // Expected race: the member has already left or opened another stream.
            if let member = context.streams.removeValue(forKey: stream) {
                consumers[member.group]?.streamEnded(member.member, isGone: isGone, &context)
                settle(member.group)
            }
        case .heartbeat(let request, let call):
            answer(call) { (groups) throws(Failure) in try groups.heartbeat(request) }
        case .propose(let proposal, let call):
            answer(call) { (groups) throws(Failure) in try groups.take(proposal) }
        case .leave(let group, let member, let instance, let call):
            answer(call) { (groups) throws(Failure) in
                try groups.leave(group, member: member, instance: instance)
            }
        case .classicJoin(let request, let call):
            answer(call) { (groups) throws(Failure) in try groups.join(request, call) }
        case .classicSync(let request, let call):
            answer(call) { (groups) throws(Failure) in try groups.sync(request, call) }
        case .classicHeartbeat(let member, let call):
            answer(call) { (groups) throws(Failure) in try groups.heartbeat(member) }
        case .commit(let request, let call):
            answer(call) { (groups) throws(Failure) in try groups.commit(request) }
        case .commitInTransaction(let request, let producerID, let number, let call):
            answer(call) { (groups) throws(Failure) in
                try groups.commit(request, producerID: producerID, number: number)
            }
        case .endTransaction(let group, let producerID, let number, let commits, let call):
            endTransaction(in: group, producerID: producerID, number: number, commits: commits)
            context.output.answers.append((call, .success(.done)))
        case .deleteOffsets(let group, let partitions, let call):
            answer(call) { (groups) throws(Failure) in
                try groups.deleteOffsets(of: group, partitions)
            }
        case .deleteGroup(let group, let call):
            answer(call) { (groups) throws(Failure) in try groups.deleteGroup(group) }
        case .topicsChanged(let topics, let changed):
            topicsChanged(topics, changed)
        case .settingsChanged(let settings):
            context.settings = settings
        case .tick:
            tick()
        }
        return end()
    }

    private mutating func begin(_ now: MonotonicTime, _ wallClock: Int64) {
        context.now = now
        context.wallClock = wallClock
    }

    private mutating func end() -> GroupOutput {
        var last: String?
        for record in context.output.records where record.group != last {
            last = record.group
            charge(record.group)
        }
        if !context.deadlines.contains(.retention),
            !consumers.isEmpty || !classics.isEmpty || !offsets.isEmpty
        {
            context.deadlines.set(
                .retention, to: context.now + context.settings.retentionCheckInterval)
        }
        context.deadlines.settle()
        defer { context.output = GroupOutput() }
        return context.output
    }

    /// - Parameter work: returns `nil` if it has responded itself or parked the request.
    private mutating func answer(
        _ call: CallNumber, _ work: (inout Self) throws(Failure) -> GroupAnswer?
    ) {
        do throws(Failure) {
            if let answer = try work(&self) {
                context.output.answers.append((call, .success(answer)))
            }
        } catch {
            context.output.answers.append((call, .failure(error)))
        }
    }

    /// Finishes a step for one group: downgrades it if needed, emits its changes and updates its charge.
    mutating func settle(_ group: String, speaker: String? = nil) {
        if consumers[group]?.hasOnlyClassicMembers == true,
            let left = consumers.removeValue(forKey: group)
        {
            classics[group] = ClassicGroup(left, &context)
        }
        classics[group]?.settle(&context)
        if classics[group]?.isVoid == true { classics[group] = nil }
        let unstable = unstablePartitions(of: group)
        consumers[group]?.settle(
            speaker: speaker, offsets: offsets[group], unstable: unstable, &context)
        charge(group)
    }

    /// When `tick` is due; `nil` without deadlines.
    package var nextDeadline: MonotonicTime? { context.deadlines.next }

    private mutating func tick() {
        var groups: Set<String> = []
        while let due = context.deadlines.removeFirst(until: context.now) {
            switch due {
            case .session(let name):
                consumers[name.group]?.sessionEnded(name.member, &context)
                classics[name.group]?.sessionEnded(name.member, &context)
                groups.insert(name.group)
            case .rebalance(let name):
                consumers[name.group]?.rebalanceTimedOut(name.member, &context)
                groups.insert(name.group)
            case .assignment(let group):
                consumers[group]?.assignmentIsDue(&context)
                groups.insert(group)
            case .round(let group):
                classics[group]?.roundTimedOut(&context)
                groups.insert(group)
            case .retention:
                removeExpired()
            }
        }
        for group in groups.sorted() { settle(group) }
    }

    private mutating func topicsChanged(_ topics: any GroupTopics, _ changed: Set<TopicID>) {
        let old = context.topics
        context.topics = topics
        if context.breaks(.offsetsInherited) || changed.contains(where: topics.isDeleted) {
            removeOffsetsOfDeletedTopics()
        }
        var concerned: Set<String> = []
        for group in Array(consumers.keys) {
            let isOutdated = consumers[group]?.topicsChanged(changed, topics) == true
            if isOutdated { concerned.insert(group) }
        }
        for group in consumers.values.filter({ $0.classicCount > 0 }).map(\.name).sorted() {
            let keepsMore = consumers[group]?.keepNamedPartitions(&context) == true
            if keepsMore { concerned.insert(group) }
        }
        beginNewPartitions(of: changed, since: old)
        for group in concerned.sorted() { settle(group) }
    }
}
