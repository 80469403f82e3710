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
        var metadata: GroupMetadata?
        var members: [String: GroupMember] = [:]
        var isSnapshotCurrent = false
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
            stored[group, default: StoredGroup()].metadata = head
        case .groupRemoved(let group):
            stored[group]?.metadata = nil
        case .member(let group, let id, let member):
            stored[group, default: StoredGroup()].members[id] = member
        case .memberRemoved(let group, let id):
            stored[group]?.members[id] = nil
        case .snapshot(let group, _):
            stored[group]?.isSnapshotCurrent = true
        }
        if record.changesMembership { stored[record.group]?.isSnapshotCurrent = false }
        // Drop deleted groups now: the log may hold far more of them than ever existed at once.
        let name = record.group
        if offsets[name]?.isEmpty == true { offsets[name] = nil }
        if !exists(name), stored[name]?.metadata == nil, stored[name]?.members.isEmpty == true {
            stored[name] = nil
        }
    }

    /// Builds the replayed groups and restarts their members' sessions.
    package mutating func finishLoading(now: MonotonicTime, wallClock: Int64) -> GroupOutput {
        begin(now, wallClock)
        removeOffsetsOfDeletedTopics()
        for (name, group) in stored.sorted(by: { $0.key < $1.key }) {
            context.accounts.setOwner(group.owner, of: name)
            pendingAccounts.setOwner(group.owner, of: name)
            chargePending(of: name)
            guard group.metadata != nil || !group.members.isEmpty else {
                charge(name)
                continue
            }
            if let head = group.metadata, head.classic != nil {
                classics[name] = ClassicGroup(
                    name: name, metadata: head, members: group.members, &context)
            } else {
                let restored = ConsumerGroup(
                    name: name, metadata: group.metadata, members: group.members, &context)
                consumers[name] = restored
                // The target was current, so these partitions were created after the previous coordinator computed it.
                if let head = group.metadata, head.assignmentEpoch == head.epoch {
                    initializeOffsets(restored.partitionsWithoutTarget(context.topics), of: name)
                }
            }
            finishStep(name)
        }
        scheduleSnapshots(
            of: stored.filter { $1.metadata != nil && !$1.isSnapshotCurrent }.map(\.key))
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
            var open = ConsumerGroup.OpenStream(stream: stream, revokesImmediately: releasesAtOnce)
            open.lastSent = Set(request.owned ?? [])
            do throws(Failure) {
                _ = try join(request, open)
            } catch {
                context.output.events.append((stream, .ended(error)))
            }
        case .streamEnded(let stream, let isGone):
            // Expected race: the member has already left or opened another stream.
            if let member = context.streams.removeValue(forKey: stream) {
                consumers[member.group]?.streamEnded(member.member, isGone: isGone, &context)
                finishStep(member.group)
            }
        case .heartbeat(let request, let call):
            respond(call) { (groups) throws(Failure) in try groups.heartbeat(request) }
        case .propose(let proposal, let call):
            respond(call) { (groups) throws(Failure) in try groups.applyProposal(proposal) }
        case .leave(let group, let member, let instance, let call):
            respond(call) { (groups) throws(Failure) in
                try groups.leave(group, member: member, instance: instance)
            }
        case .classicJoin(let request, let call):
            respond(call) { (groups) throws(Failure) in try groups.join(request, call) }
        case .classicSync(let request, let call):
            respond(call) { (groups) throws(Failure) in try groups.sync(request, call) }
        case .classicHeartbeat(let member, let call):
            respond(call) { (groups) throws(Failure) in try groups.heartbeat(member) }
        case .commit(let request, let call):
            respond(call) { (groups) throws(Failure) in try groups.commit(request) }
        case .commitInTransaction(let request, let producerID, let number, let call):
            respond(call) { (groups) throws(Failure) in
                try groups.commit(request, producerID: producerID, number: number)
            }
        case .endTransaction(let group, let producerID, let number, let commits, let call):
            endTransaction(in: group, producerID: producerID, number: number, commits: commits)
            context.output.responses.append((call, .success(.done)))
        case .deleteOffsets(let group, let partitions, let call):
            respond(call) { (groups) throws(Failure) in
                try groups.deleteOffsets(of: group, partitions)
            }
        case .deleteGroup(let group, let call):
            respond(call) { (groups) throws(Failure) in try groups.deleteGroup(group) }
        case .topicsChanged(let topics, let changed):
            topicsChanged(topics, changed)
        case .settingsChanged(let settings):
            let hadSnapshots = context.settings.storesKafkaRecords
            context.settings = settings
            if !hadSnapshots { scheduleSnapshots(of: Array(consumers.keys) + classics.keys) }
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
        updateSnapshots()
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
        context.deadlines.normalize()
        defer { context.output = GroupOutput() }
        return context.output
    }

    /// - Parameter work: returns `nil` if it has responded itself or parked the request.
    private mutating func respond(
        _ call: PendingRequestID, _ work: (inout Self) throws(Failure) -> GroupResponse?
    ) {
        do throws(Failure) {
            if let response = try work(&self) {
                context.output.responses.append((call, .success(response)))
            }
        } catch {
            context.output.responses.append((call, .failure(error)))
        }
    }

    /// Finishes a step for one group: downgrades it if needed, emits its changes and updates its charge.
    mutating func finishStep(_ group: String, requester: String? = nil) {
        if consumers[group]?.hasOnlyClassicMembers == true,
            let left = consumers.removeValue(forKey: group)
        {
            classics[group] = ClassicGroup(left, &context)
        }
        classics[group]?.finishStep(&context)
        if classics[group]?.isUnused == true { classics[group] = nil }
        let unstable = unstablePartitions(of: group)
        consumers[group]?.finishStep(
            requester: requester, offsets: offsets[group], unstable: unstable, &context)
        charge(group)
    }

    private mutating func topicsChanged(_ topics: any GroupTopics, _ changed: Set<TopicID>) {
        let old = context.topics
        context.topics = topics
        if context.breaks(.offsetsInherited) || changed.contains(where: topics.isDeleted) {
            removeOffsetsOfDeletedTopics()
        }
        var affected: Set<String> = []
        for group in Array(consumers.keys) {
            let isOutdated = consumers[group]?.topicsChanged(changed, topics) == true
            if isOutdated { affected.insert(group) }
        }
        for group in consumers.values.filter({ $0.classicCount > 0 }).map(\.name).sorted() {
            let keepsMore = consumers[group]?.reserveClassicPartitions(&context) == true
            if keepsMore { affected.insert(group) }
        }
        initializeNewPartitions(of: changed, since: old)
        for group in affected.sorted() { finishStep(group) }
    }
}
