import Coordination
import Essentials

/// A group with coordinator-driven assignment (KIP-848).
///
/// Each change of members, subscriptions or partitions bumps the group epoch, for which a *target* assignment is
/// computed. Each member then reconciles independently:
///
/// 1. Partitions outside its target move from `assigned` to `revoking`, and the member is notified.
/// 2. When the member confirms the revocation, they become unowned.
/// 3. Unowned partitions of its target are assigned to it in a new member epoch.
///
/// A member whose target is unchanged is not disturbed. Methods collect in `changes` what must be written and sent, and
/// `finishStep` emits it.
struct ConsumerGroup: Sendable {
    struct OpenStream: Sendable {
        var stream: MemberStream
        var revokesImmediately: Bool
        /// The member's epoch when the stream was opened.
        var firstEpoch: Int32 = 0
        /// The later member epoch in which each partition was assigned.
        var assignmentEpochs: [TopicPartition: Int32] = [:]
        /// The partitions last sent to the member, or those it owned when it connected.
        var lastSent: Set<TopicPartition> = []

        init(stream: MemberStream, revokesImmediately: Bool) {
            self.stream = stream
            self.revokesImmediately = revokesImmediately
        }
    }

    struct SubscriptionState: Sendable {
        var members = 0
        var pattern: TopicPattern?
        /// The topics that match the pattern; `nil` until computed.
        var matching: Set<TopicID>?
    }

    /// The changes since the last `finishStep`.
    struct Changes: Sendable {
        var isMetadataChanged = false
        /// Members that were added, changed or removed.
        var members: Set<String> = []
        /// Members whose epoch was bumped in this step.
        var membersWithBumpedEpoch: Set<String> = []
        /// Members whose assignment must be sent, if they have a stream.
        var toNotify: Set<String> = []
        /// Members that may have partitions to revoke or to receive.
        var toReconcile: [String] = []
        var hasNewTask = false
    }

    let name: String
    var metadata: GroupMetadata
    var members: [String: GroupMember] = [:]
    /// Members with an open stream, which have no session deadline.
    var streams: [String: OpenStream] = [:]
    /// Member ids by instance id.
    var memberIDsByInstance: [String: String] = [:]
    /// The member that owns or is still revoking each partition (G1).
    var owners: [TopicPartition: String] = [:]
    /// Partitions that several members may be consuming; they are reassigned only after all have revoked them.
    var contestedPartitions: Set<TopicPartition> = []
    /// Each partition's owner in the target assignment.
    var targetOwners: [TopicPartition: String] = [:]
    /// The partition count of each topic in the target assignment.
    var assignedTopics: [TopicID: Int] = [:]
    var subscriptions: [Subscription: SubscriptionState] = [:]
    /// The total size of the members' subscriptions.
    var subscriptionBytes = 0
    /// The footprints of the members, and of their patterns.
    var memberBytes = 0
    /// The footprint of the partitions that are assigned, or about to be.
    var assignmentBytes = 0
    /// The footprint of the topics that matched patterns at the last assignment.
    var matchBytes = 0
    /// Whether new topics and partitions are left unassigned because they exceed the group quota (X5).
    var isLimitedByQuota = false
    /// The number of members that use the classic protocol.
    var classicCount = 0
    /// Owned partitions that members reported with their previous epoch.
    var deferredOwnedPartitions: [String: Set<TopicPartition>] = [:]
    var assignorTask: AssignorTask?
    /// The cost of pattern matching since the last assignment, where 1 is the cost of assigning a partition.
    var matchingCost = 0
    /// The earliest time of the next assignment, which batches changes in large groups.
    var nextAssignmentTime = MonotonicTime.zero
    var changes = Changes()

    init(name: String, metadata: GroupMetadata = GroupMetadata()) {
        self.name = name
        self.metadata = metadata
        self.metadata.classic = nil
    }

    /// Restores a group from the log and restarts its members' sessions.
    init(
        name: String, metadata: GroupMetadata?, members: [String: GroupMember],
        _ context: inout StepContext
    ) {
        self.init(name: name, metadata: metadata ?? GroupMetadata())
        if members.isEmpty, self.metadata.emptySince == 0 {
            self.metadata.emptySince = max(context.wallClock, 1)
        }
        for (id, member) in members.sorted(by: { $0.key < $1.key }) {
            insert(id, member)
            // G3: epochs never decrease, even if the group's own record is lost.
            self.metadata.epoch = max(self.metadata.epoch, member.epoch)
            let session =
                context.breaks(.sessionsNotRenewedAtTakeover) ? .zero : member.sessionTimeout
            context.deadlines.set(.session(memberName(id)), to: context.now + session)
            if self.members[id]?.revoking.isEmpty == false {
                context.deadlines.set(
                    .rebalance(memberName(id)), to: context.now + member.revocationTimeout)
            }
        }
        for partition in targetOwners.keys { assignedTopics[partition.topic, default: 0] += 1 }
        assignmentBytes = targetOwners.count * Footprint.partition
        if context.breaks(.epochsRestartAtTakeover) { self.metadata.epoch = 0 }
        changes = Changes()
        reserveClassicPartitions(&context)
        matchTopics(context.topics)
        if isOutdated(context.topics) { bumpEpoch() }
    }

    var footprint: Int {
        // The indexes also hold partitions being revoked, and never shrink.
        let indexBytes = (owners.capacity + targetOwners.capacity) * Footprint.partition / 4
        return metadata.footprint + memberBytes + max(assignmentBytes, indexBytes) + matchBytes
    }

    func memberName(_ id: String) -> MemberName { MemberName(group: name, member: id) }

    // MARK: Members

    /// Adds a member to all indexes.
    mutating func insert(_ id: String, _ new: GroupMember) {
        var member = new
        // G1: a corrupt log or a faulty classic leader can give a partition two owners. The second must revoke it.
        member.assigned.subtract(member.revoking)
        let taken = member.assigned.filter { owners[$0] != nil }
        member.assigned.subtract(taken)
        member.revoking.formUnion(taken)
        contestedPartitions.formUnion(member.revoking.filter { owners[$0] != nil })
        member.target = member.target.filter { targetOwners[$0] == nil }
        for partition in member.assigned { owners[partition] = id }
        for partition in member.revoking where owners[partition] == nil { owners[partition] = id }
        for partition in member.target { targetOwners[partition] = id }
        if let instance = member.instance, memberIDsByInstance[instance] != nil {
            member.instance = nil
        }
        if let instance = member.instance { memberIDsByInstance[instance] = id }
        updateSubscriptionCount(member.subscription, by: 1)
        if member.isClassic { classicCount += 1 }
        members[id] = member
        memberBytes += member.footprintInConsumerGroup
        changes.members.insert(id)
        if metadata.emptySince != 0 {
            metadata.emptySince = 0
            metadata.knownTopics = [:]
            changes.isMetadataChanged = true
        }
    }

    /// Removes a member from all indexes and releases its partitions.
    ///
    /// - Parameter reason: the error that ends its stream, if it has one.
    mutating func remove(_ id: String, because reason: Failure, _ context: inout StepContext) {
        guard let member = members.removeValue(forKey: id) else { return }
        context.deadlines.cancel(.session(memberName(id)))
        context.deadlines.cancel(.rebalance(memberName(id)))
        if let open = streams.removeValue(forKey: id) {
            context.streams[open.stream] = nil
            context.output.events.append((open.stream, .ended(reason)))
        }
        if let instance = member.instance, memberIDsByInstance[instance] == id {
            memberIDsByInstance[instance] = nil
        }
        deferredOwnedPartitions[id] = nil
        memberBytes -= member.footprintInConsumerGroup
        updateSubscriptionCount(member.subscription, by: -1)
        if member.isClassic { classicCount -= 1 }
        for partition in member.target { targetOwners[partition] = nil }
        release(member.assigned.union(member.revoking), of: id)
        changes.members.insert(id)
    }

    /// Removes a member and bumps the group epoch, so that its partitions are reassigned.
    mutating func removeAndRebalance(
        _ id: String, because reason: Failure, _ context: inout StepContext
    ) {
        guard members[id] != nil else { return }
        remove(id, because: reason, &context)
        bumpEpoch()
        if members.isEmpty {
            metadata.emptySince = max(context.wallClock, 1)
            metadata.assignmentEpoch = metadata.epoch
            metadata.knownTopics = assignedTopics
            (assignedTopics, owners, targetOwners, members) = ([:], [:], [:], [:])
            (assignmentBytes, matchBytes, isLimitedByQuota) = (0, 0, false)
            context.deadlines.cancel(.assignment(group: name))
        }
    }

    private mutating func updateSubscriptionCount(_ subscription: Subscription, by change: Int) {
        subscriptionBytes += change * subscription.byteCount
        var count = subscriptions[subscription] ?? SubscriptionState()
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

    /// Replaces a member's metadata.
    mutating func update(_ id: String, to member: GroupMember) {
        guard let old = members.updateValue(member, forKey: id) else { return }
        memberBytes += member.footprintInConsumerGroup - old.footprintInConsumerGroup
        changes.members.insert(id)
        if old.subscription != member.subscription {
            updateSubscriptionCount(member.subscription, by: 1)
            updateSubscriptionCount(old.subscription, by: -1)
        }
        if old.needsReassignment(toBecome: member) { bumpEpoch() }
    }

    // MARK: Epochs

    /// Bumps the group epoch, which invalidates the target assignment.
    mutating func bumpEpoch() {
        metadata.epoch = metadata.epoch.nextEpoch
        assignorTask = nil
        changes.isMetadataChanged = true
    }

    /// Gives a member a new epoch, at most once per step.
    mutating func bumpEpoch(of id: String) {
        guard let member = members[id], changes.membersWithBumpedEpoch.insert(id).inserted else {
            return
        }
        if member.epoch >= metadata.epoch {
            // This bump does not invalidate the target assignment.
            let isCurrent = metadata.assignmentEpoch == metadata.epoch
            metadata.epoch = metadata.epoch.nextEpoch
            if isCurrent { metadata.assignmentEpoch = metadata.epoch }
            changes.isMetadataChanged = true
        }
        members[id]?.epoch = metadata.epoch
        changes.members.insert(id)
        changes.toNotify.insert(id)
    }

    // MARK: Finishing a step

    /// Computes the target assignment if due, reconciles members, and emits records and events.
    ///
    /// - Parameters:
    ///   - requester: the member that sent the request. Members without a stream reconcile only in their own requests,
    ///     since they cannot be notified.
    ///   - unstable: partitions with a pending transactional offset commit.
    mutating func finishStep(
        requester: String? = nil, offsets: GroupOffsets?, unstable: Set<TopicPartition>,
        _ context: inout StepContext
    ) {
        if metadata.assignmentEpoch != metadata.epoch, !members.isEmpty { computeTarget(&context) }
        reconcile(requester: requester, unstable: unstable, &context)

        context.write(
            name, changes.isMetadataChanged ? metadata : nil, members, changed: changes.members)
        var deferred: Set<String> = []
        for id in changes.toNotify.sorted() {
            guard let open = streams[id], let member = members[id] else { continue }
            // G5: a replacement process must wait for its predecessor's open transaction to learn the offsets.
            if unstable.contains(where: {
                member.assigned.contains($0) && !open.lastSent.contains($0)
            }) {
                deferred.insert(id)
                continue
            }
            streams[id]?.lastSent = member.assigned
            let assignment = MemberAssignment(
                member: id, epoch: member.epoch, sessionTimeout: member.sessionTimeout,
                partitions: member.assigned.sorted().map { partition in
                    (partition, offsets?[partition].flatMap { $0.hasValidOffset ? $0 : nil })
                })
            context.output.events.append((open.stream, .assigned(assignment)))
        }
        if changes.hasNewTask { sendTask(&context) }
        changes = Changes()
        changes.toNotify = deferred
    }
}

extension Int32 {
    /// The next epoch, saturating at the maximum.
    var nextEpoch: Int32 { self == .max ? self : self + 1 }
}
