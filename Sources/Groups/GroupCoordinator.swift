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
    var consumerGroups: [String: ConsumerGroup] = [:]
    /// The classic groups, disjoint from `consumerGroups`.
    var classicGroups: [String: ClassicGroup] = [:]
    /// Committed offsets by group, including groups without members.
    var offsets: [String: GroupOffsets] = [:]
    /// Pending transactional offsets, by group and producer id.
    var pendingOffsets: [String: [Int64: PendingOffsets]] = [:]
    /// Charged separately, so that a full group quota never blocks a transaction.
    var pendingAccounts: StateAccounts
    private var replayedGroups: [String: StoredGroup] = [:]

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
        replayedGroups[record.group, default: StoredGroup()].owner = owner
        switch record {
        case .offset(let group, let committed):
            offsets[group, default: GroupOffsets()].set(committed)
        case .offsetRemoved(let group, let topicName, let partition):
            offsets[group]?.remove(topicName: topicName, partition: partition)
        case .pending(let group, let producerID, let offsets):
            pendingOffsets[group, default: [:]][producerID] = offsets
            if pendingOffsets[group]?.isEmpty == true { pendingOffsets[group] = nil }
        case .group(let group, let metadata):
            replayedGroups[group, default: StoredGroup()].metadata = metadata
        case .groupRemoved(let group):
            replayedGroups[group]?.metadata = nil
        case .member(let group, let id, let member):
            replayedGroups[group, default: StoredGroup()].members[id] = member
        case .memberRemoved(let group, let id):
            replayedGroups[group]?.members[id] = nil
        case .snapshot(let group, _):
            replayedGroups[group]?.isSnapshotCurrent = true
        }
        if record.changesMembership { replayedGroups[record.group]?.isSnapshotCurrent = false }
        // Drop deleted groups now: the log may hold far more of them than ever existed at once.
        let name = record.group
        if offsets[name]?.isEmpty == true { offsets[name] = nil }
        if !exists(name), replayedGroups[name]?.metadata == nil,
            replayedGroups[name]?.members.isEmpty == true
        {
            replayedGroups[name] = nil
        }
    }

    /// Builds the replayed groups and restarts their members' sessions.
    package mutating func finishLoading(now: MonotonicTime, wallClock: Int64) -> GroupOutput {
        beginStep(now, wallClock)
        removeOffsetsOfDeletedTopics()
        for (name, group) in replayedGroups.sorted(by: { $0.key < $1.key }) {
            context.accounts.setOwner(group.owner, of: name)
            pendingAccounts.setOwner(group.owner, of: name)
            chargePendingOffsets(of: name)
            guard group.metadata != nil || !group.members.isEmpty else {
                charge(name)
                continue
            }
            if let metadata = group.metadata, metadata.classic != nil {
                classicGroups[name] = ClassicGroup(
                    name: name, metadata: metadata, members: group.members, &context)
            } else {
                let restored = ConsumerGroup(
                    name: name, metadata: group.metadata, members: group.members, &context)
                consumerGroups[name] = restored
                // The target was current, so these partitions were created after the previous coordinator computed it.
                if let metadata = group.metadata, metadata.assignmentEpoch == metadata.epoch {
                    initializeOffsets(restored.partitionsWithoutTarget(context.topics), of: name)
                }
            }
            finishStep(name)
        }
        scheduleSnapshots(
            of: replayedGroups.filter { $1.metadata != nil && !$1.isSnapshotCurrent }.map(\.key))
        replayedGroups = [:]
        return endStep()
    }

    // MARK: Steps

    /// - Parameters:
    ///   - caller: the principal charged for growth; defaults to the group's owner.
    ///   - wallClock: milliseconds since 1970.
    package mutating func step(
        _ input: GroupInput, by caller: Principal? = nil, now: MonotonicTime, wallClock: Int64
    ) -> GroupOutput {
        beginStep(now, wallClock)
        (context.caller, context.isGroupNew) = (caller, false)
        switch input {
        case .join(let request, let stream, let revokesImmediately):
            var open = ConsumerGroup.OpenStream(
                stream: stream, revokesImmediately: revokesImmediately)
            open.lastSent = Set(request.owned ?? [])
            do throws(Failure) {
                _ = try join(request, open)
            } catch {
                context.output.events.append((stream, .ended(error)))
            }
        case .streamEnded(let stream, let isGone):
            // Expected race: the member has already left or opened another stream.
            if let member = context.streams.removeValue(forKey: stream) {
                consumerGroups[member.group]?.streamEnded(member.member, isGone: isGone, &context)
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
            if !hadSnapshots {
                scheduleSnapshots(of: Array(consumerGroups.keys) + classicGroups.keys)
            }
        case .tick:
            tick()
        }
        return endStep()
    }

    private mutating func beginStep(_ now: MonotonicTime, _ wallClock: Int64) {
        context.now = now
        context.wallClock = wallClock
    }

    private mutating func endStep() -> GroupOutput {
        updateSnapshots()
        var last: String?
        for record in context.output.records where record.group != last {
            last = record.group
            charge(record.group)
        }
        if !context.deadlines.contains(.retention),
            !consumerGroups.isEmpty || !classicGroups.isEmpty || !offsets.isEmpty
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
        if consumerGroups[group]?.hasOnlyClassicMembers == true,
            let left = consumerGroups.removeValue(forKey: group)
        {
            classicGroups[group] = ClassicGroup(left, &context)
        }
        classicGroups[group]?.finishStep(&context)
        if classicGroups[group]?.isUnused == true { classicGroups[group] = nil }
        let unstable = unstablePartitions(of: group)
        consumerGroups[group]?.finishStep(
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
        for group in Array(consumerGroups.keys) {
            let isOutdated = consumerGroups[group]?.topicsChanged(changed, topics) == true
            if isOutdated { affected.insert(group) }
        }
        for group in consumerGroups.values.filter({ $0.classicCount > 0 }).map(\.name).sorted() {
            let hasReservedPartitions =
                consumerGroups[group]?.reserveClassicPartitions(&context) == true
            if hasReservedPartitions { affected.insert(group) }
        }
        initializeNewPartitions(of: changed, since: old)
        for group in affected.sorted() { finishStep(group) }
    }
}
