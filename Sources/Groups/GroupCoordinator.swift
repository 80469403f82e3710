package import Coordination
package import Essentials

/// The groups of one partition of `__consumer_offsets`: their members, who has which partition, and how far
/// they have read.
///
/// What happens goes into `step`, and what is to be written and told comes out. A broker that begins to
/// coordinate makes a new value, gives it all committed records by `replay`, and then `loaded`.
///
/// The value runs ahead of the log: `step` changes it at once. So whatever it tells, in answers, events and
/// looks such as `describe`, is true only when the records of this step and of all earlier ones are committed.
/// Whoever can't write them throws the value away, and loads a new one.
package struct GroupCoordinator: Sendable {
    /// What the log says of a group that is not loaded yet.
    private struct StoredGroup: Sendable {
        var owner = Principal.anonymous
        var head: GroupHead?
        var members: [String: GroupMember] = [:]
    }

    var context: StepContext
    /// The groups that have, or last had, members of KIP-848's protocol.
    var consumers: [String: ConsumerGroup] = [:]
    /// Those whose members share out the partitions themselves; none is in `consumers` too.
    var classics: [String: ClassicGroup] = [:]
    /// What groups have committed, whether they have members or not.
    var offsets: [String: GroupOffsets] = [:]
    /// What open transactions are going to commit, by group and producer id.
    var pending: [String: [Int64: PendingOffsets]] = [:]
    /// Charged apart from the groups, so that those never block a transaction.
    var pendingAccounts: StateAccounts
    private var stored: [String: StoredGroup] = [:]

    /// - Parameters:
    ///   - quota: limits the groups with their members and offsets.
    ///   - transactionQuota: limits the offsets of open transactions.
    ///   - seed: for the ids of members that have none; a random one, but in tests.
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

    /// Frees what is charged to the quotas, before the value is thrown away.
    package mutating func close() {
        context.accounts.close()
        pendingAccounts.close()
    }

    /// A record of the last step as it is to be written, with its group's owner.
    package func encoded(_ record: GroupRecord) -> StoredRecord {
        record.encoded().owned(by: context.accounts.owner(of: record.group))
    }

    // MARK: Loading

    /// Takes a committed record into account, before `loaded`.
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
        // The log may hold far more deleted groups than there ever were at a time.
        let name = record.group
        if offsets[name]?.isEmpty == true { offsets[name] = nil }
        if !exists(name), stored[name]?.head == nil, stored[name]?.members.isEmpty == true {
            stored[name] = nil
        }
    }

    /// All records are here: the members that they name have a whole session to be heard of again.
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
                // If nothing else had changed, these have come since the last coordinator shared out.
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
    ///   - caller: who is charged if the input makes a group grow; without one, the group's owner.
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
            // A member that has left, or has another stream, is not concerned.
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

    /// - Parameter work: returns `nil` if the call has its answer or has to wait for it.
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

    /// Ends what a step does to a group's members.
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

    /// When `tick` is due; `nil` while nothing runs out.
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
