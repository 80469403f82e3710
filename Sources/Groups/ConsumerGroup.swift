internal import Coordination
internal import Essentials

/// The members of a group whose partitions are shared out by the coordinator (KIP-848).
///
/// Each change of members, subscriptions or partitions begins an epoch, for which the partitions are shared out
/// anew: that is each member's *target*. A member goes there by itself:
///
/// 1. What it has and is not in its target moves from `assigned` to `revoking`, and it is told.
/// 2. Once it says that it has given that up, others may have it.
/// 3. What is in its target and nobody else has or is still giving up is assigned to it, in a new epoch of the
///    member.
///
/// A member whose target has not changed notices nothing, whatever the others do.
///
/// Methods change the value, and note in `changes` what is to be written and told. `settle` ends each step.
struct ConsumerGroup: Sendable {
    struct OpenStream: Sendable {
        var stream: MemberStream
        var releasesAtOnce: Bool
        /// The member's epoch when the stream was opened.
        var firstEpoch: Int32 = 0
        /// The later epochs in which it was given partitions.
        var givenIn: [TopicPartition: Int32] = [:]
        /// The partitions that it was told last, or has come with.
        var told: Set<TopicPartition> = []

        init(stream: MemberStream, releasesAtOnce: Bool) {
            self.stream = stream
            self.releasesAtOnce = releasesAtOnce
        }
    }

    struct SubscriptionCount: Sendable {
        var members = 0
        /// `nil` without one.
        var pattern: TopicPattern?
        /// The topics that match it; `nil` until they are looked for.
        var matching: Set<TopicID>?
    }

    /// Since the last `settle`.
    struct Changes: Sendable {
        var isHeadChanged = false
        /// Members that changed, came or went.
        var members: Set<String> = []
        /// Those who got partitions or joined: they have an epoch that they have not been told.
        var inNewEpoch: Set<String> = []
        /// The members that are to be told their partitions, if they have a stream.
        var told: Set<String> = []
        /// Those who may have something to give up or to take.
        var unsettled: [String] = []
        var hasNewTask = false
    }

    let name: String
    var head: GroupHead
    var members: [String: GroupMember] = [:]
    /// Members with an open stream; they have no deadline to be heard of.
    var streams: [String: OpenStream] = [:]
    /// The member that has each instance id.
    var instances: [String: String] = [:]
    /// Who has a partition or is still giving it up: nobody else may have it.
    var owners: [TopicPartition: String] = [:]
    /// Partitions that more than one member may be reading, by a mistake of others: nobody new gets them before all
    /// have given them up.
    var contested: Set<TopicPartition> = []
    /// Who is to have a partition: the members' targets.
    var heirs: [TopicPartition: String] = [:]
    /// The numbers of partitions that were shared out last.
    var sharedTopics: [TopicID: Int] = [:]
    var subscriptions: [Subscription: SubscriptionCount] = [:]
    /// What the subscriptions of all members take.
    var subscriptionBytes = 0
    /// The footprints of the members, and of their patterns.
    var memberBytes = 0
    /// The footprint of the partitions that are assigned, or about to be.
    var assignmentBytes = 0
    /// The footprint of the topics that matched patterns at the last assignment.
    var matchBytes = 0
    /// New topics and partitions are left out of the assignment, because they do not fit the limit on groups (X5).
    var isCapped = false
    /// How many members speak Kafka's classic protocol.
    var classicCount = 0
    /// What members had when they named an epoch before their newest one.
    var earlyReports: [String: Set<TopicPartition>] = [:]
    var task: AssignorTask?
    /// What it took lately to compare topics with patterns, where 1 is as much as a partition costs.
    var matchingCost = 0
    /// Partitions are not shared out before: in a large group that takes time, and changes are combined.
    var assignsFrom = MonotonicTime.zero
    var changes = Changes()

    init(name: String, head: GroupHead = GroupHead()) {
        self.name = name
        self.head = head
        self.head.classic = nil
    }

    /// The group as the log has it; its members have a whole session to be heard of.
    init(
        name: String, head: GroupHead?, members: [String: GroupMember],
        _ context: inout StepContext
    ) {
        self.init(name: name, head: head ?? GroupHead())
        if members.isEmpty, self.head.emptySince == 0 {
            self.head.emptySince = max(context.wallClock, 1)
        }
        for (id, member) in members.sorted(by: { $0.key < $1.key }) {
            insert(id, member)
            // The group's own record may be lost, but epochs never fall.
            self.head.epoch = max(self.head.epoch, member.epoch)
            let session =
                context.breaks(.sessionsNotRenewedAtTakeover) ? .zero : member.sessionTimeout
            context.deadlines.set(.session(memberName(id)), to: context.now + session)
            if self.members[id]?.revoking.isEmpty == false {
                context.deadlines.set(
                    .rebalance(memberName(id)), to: context.now + member.timeToGiveUp)
            }
        }
        for partition in heirs.keys { sharedTopics[partition.topic, default: 0] += 1 }
        assignmentBytes = heirs.count * Footprint.partition
        if context.breaks(.epochsRestartAtTakeover) { self.head.epoch = 0 }
        changes = Changes()
        keepNamedPartitions(&context)
        matchTopics(context.topics)
        if isOutdated(context.topics) { beginEpoch() }
    }

    var footprint: Int {
        // The indexes also have the partitions that are being revoked, and never give back their capacity.
        let indexBytes = (owners.capacity + heirs.capacity) * Footprint.partition / 4
        return head.footprint + memberBytes + max(assignmentBytes, indexBytes) + matchBytes
    }

    func memberName(_ id: String) -> MemberName { MemberName(group: name, member: id) }

    // MARK: Members

    /// Enters a member into all indexes.
    mutating func insert(_ id: String, _ new: GroupMember) {
        var member = new
        // Only a log with damage, or a careless leader of a classic group, gives a partition to two members. Then
        // the second one has to give it up.
        member.assigned.subtract(member.revoking)
        let taken = member.assigned.filter { owners[$0] != nil }
        member.assigned.subtract(taken)
        member.revoking.formUnion(taken)
        contested.formUnion(member.revoking.filter { owners[$0] != nil })
        member.target = member.target.filter { heirs[$0] == nil }
        for partition in member.assigned { owners[partition] = id }
        for partition in member.revoking where owners[partition] == nil { owners[partition] = id }
        for partition in member.target { heirs[partition] = id }
        if let instance = member.instance, instances[instance] != nil { member.instance = nil }
        if let instance = member.instance { instances[instance] = id }
        count(member.subscription, by: 1)
        if member.isClassic { classicCount += 1 }
        members[id] = member
        memberBytes += member.footprintInConsumerGroup
        changes.members.insert(id)
        if head.emptySince != 0 {
            head.emptySince = 0
            head.knownTopics = [:]
            changes.isHeadChanged = true
        }
    }

    /// Takes a member out of all indexes; what it had is free.
    ///
    /// - Parameter reason: what its stream ends with, if it has one.
    mutating func remove(_ id: String, because reason: Failure, _ context: inout StepContext) {
        guard let member = members.removeValue(forKey: id) else { return }
        context.deadlines.cancel(.session(memberName(id)))
        context.deadlines.cancel(.rebalance(memberName(id)))
        if let open = streams.removeValue(forKey: id) {
            context.streams[open.stream] = nil
            context.output.events.append((open.stream, .ended(reason)))
        }
        if let instance = member.instance, instances[instance] == id { instances[instance] = nil }
        earlyReports[id] = nil
        memberBytes -= member.footprintInConsumerGroup
        count(member.subscription, by: -1)
        if member.isClassic { classicCount -= 1 }
        for partition in member.target { heirs[partition] = nil }
        release(member.assigned.union(member.revoking), of: id)
        changes.members.insert(id)
    }

    /// A member is gone for good: the others share its partitions.
    mutating func end(_ id: String, because reason: Failure, _ context: inout StepContext) {
        guard members[id] != nil else { return }
        remove(id, because: reason, &context)
        beginEpoch()
        if members.isEmpty {
            head.emptySince = max(context.wallClock, 1)
            head.assignmentEpoch = head.epoch
            head.knownTopics = sharedTopics
            (sharedTopics, owners, heirs, members) = ([:], [:], [:], [:])
            (assignmentBytes, matchBytes, isCapped) = (0, 0, false)
            context.deadlines.cancel(.assignment(group: name))
        }
    }

    private mutating func count(_ subscription: Subscription, by change: Int) {
        subscriptionBytes += change * subscription.byteCount
        var count = subscriptions[subscription] ?? SubscriptionCount()
        if count.members == 0, !subscription.pattern.isEmpty {
            // The pattern was checked when the member joined.
            count.pattern = try? TopicPattern(subscription.pattern)
        }
        // Members with the same subscription share its compiled pattern.
        if count.members == 0 || count.members + change == 0 {
            memberBytes += change * (count.pattern?.cost ?? 0) * Footprint.patternInstruction
        }
        count.members += change
        subscriptions[subscription] = count.members > 0 ? count : nil
    }

    /// Puts what a member now says of itself in the place of what it said before.
    mutating func update(_ id: String, to member: GroupMember) {
        guard let old = members.updateValue(member, forKey: id) else { return }
        memberBytes += member.footprintInConsumerGroup - old.footprintInConsumerGroup
        changes.members.insert(id)
        if old.subscription != member.subscription {
            count(member.subscription, by: 1)
            count(old.subscription, by: -1)
        }
        if old.wantsOther(than: member) { beginEpoch() }
    }

    // MARK: Epochs

    /// Something has changed: the partitions have to be shared out again.
    mutating func beginEpoch() {
        head.epoch = head.epoch.nextEpoch
        task = nil
        changes.isHeadChanged = true
    }

    /// Gives a member an epoch that it has not had.
    mutating func beginEpoch(of id: String) {
        guard let member = members[id], changes.inNewEpoch.insert(id).inserted else { return }
        if member.epoch >= head.epoch {
            // The partitions stay shared out as they are.
            let isCurrent = head.assignmentEpoch == head.epoch
            head.epoch = head.epoch.nextEpoch
            if isCurrent { head.assignmentEpoch = head.epoch }
            changes.isHeadChanged = true
        }
        members[id]?.epoch = head.epoch
        changes.members.insert(id)
        changes.told.insert(id)
    }

    // MARK: The end of a step

    /// Shares out the partitions if that is due, lets members give up and take what they can, and has all that
    /// written and told.
    ///
    /// - Parameters:
    ///   - speaker: the member whose call this is. Members without a stream give up and take partitions only when they
    ///     call, since they can't be told before.
    ///   - unstable: partitions whose offset an open transaction is about to commit.
    mutating func settle(
        speaker: String? = nil, offsets: GroupOffsets?, unstable: Set<TopicPartition>,
        _ context: inout StepContext
    ) {
        if head.assignmentEpoch != head.epoch, !members.isEmpty { shareOut(&context) }
        reconcile(speaker: speaker, unstable: unstable, &context)

        context.write(
            name, changes.isHeadChanged ? head : nil, members, changed: changes.members)
        var untold: Set<String> = []
        for id in changes.told.sorted() {
            guard let open = streams[id], let member = members[id] else { continue }
            // G5: a process that takes a member's place waits for the transaction that the last one has left open.
            if unstable.contains(where: { member.assigned.contains($0) && !open.told.contains($0) })
            {
                untold.insert(id)
                continue
            }
            streams[id]?.told = member.assigned
            let assignment = MemberAssignment(
                member: id, epoch: member.epoch, sessionTimeout: member.sessionTimeout,
                partitions: member.assigned.sorted().map { ($0, offsets?[$0]) })
            context.output.events.append((open.stream, .assigned(assignment)))
        }
        if changes.hasNewTask { sendTask(&context) }
        changes = Changes()
        changes.told = untold
    }
}

extension Int32 {
    /// The epoch after this one.
    var nextEpoch: Int32 { self == .max ? self : self + 1 }
}
