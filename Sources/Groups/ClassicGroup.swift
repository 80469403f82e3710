import Coordination
import Essentials

/// A group that uses Kafka's classic protocol, in which the members compute the assignment.
///
/// In each generation all members join, the leader assigns, and each member syncs to get its assignment. Any change
/// starts a rebalance. The phases are:
///
/// - `empty`: no members. The first join moves to `initialDelay`.
/// - `initialDelay`: the first members wait for more, to avoid repeated rebalances.
/// - `preparing`: waits until all members have rejoined or the rebalance timeout expires.
/// - `completing`: waits for the leader's assignment.
/// - `stable`: the assignment is known.
///
/// Parked requests are kept in `parkedJoins` and `parkedSyncs`.
struct ClassicGroup: Sendable {
    enum Phase: Equatable, Sendable {
        case empty
        /// Each join extends the delay, at most until `latest`.
        case initialDelay(latest: MonotonicTime)
        case preparing
        case completing
        case stable
    }

    let name: String
    var metadata: GroupMetadata
    var phase = Phase.empty
    /// A member's epoch is the generation it last joined.
    var members: [String: GroupMember] = [:]
    /// Member ids by instance id.
    var memberIDsByInstance: [String: String] = [:]
    var parkedJoins: [String: PendingRequestID] = [:]
    var parkedSyncs: [String: PendingRequestID] = [:]
    /// Member ids issued to clients that have not yet joined with them (KIP-394).
    var pendingMembers: Set<String> = []

    var isMetadataChanged = false
    var changedMembers: Set<String> = []
    /// As of the last `finishStep`.
    private(set) var footprint = 0

    init(name: String, metadata: GroupMetadata = GroupMetadata()) {
        self.name = name
        self.metadata = metadata
    }

    /// Restores a group from the log and restarts its members' sessions.
    init(
        name: String, metadata: GroupMetadata, members: [String: GroupMember],
        _ context: inout StepContext
    ) {
        self.init(name: name, metadata: metadata)
        for (id, member) in members.sorted(by: { $0.key < $1.key }) {
            insert(id, member)
            self.metadata.epoch = max(self.metadata.epoch, member.epoch)
            renewSession(of: id, &context)
        }
        if members.isEmpty {
            self.metadata.emptySince = max(self.metadata.emptySince, 1)
        } else if self.metadata.assignmentEpoch == self.metadata.epoch {
            phase = .stable
        } else {
            prepareRebalance(&context)
        }
    }

    /// Downgrades a consumer group whose last KIP-848 member has left, and starts a rebalance.
    init(_ group: ConsumerGroup, _ context: inout StepContext) {
        self.init(name: group.name, metadata: group.metadata)
        metadata.epoch = metadata.epoch.nextEpoch
        metadata.classic = GroupMetadata.Classic(protocolType: ConsumerProtocol.type)
        isMetadataChanged = true
        changedMembers = group.changes.members.union(group.members.keys)
        context.deadlines.cancel(.assignment(group: name))
        for (id, old) in group.members {
            context.deadlines.cancel(.rebalance(memberName(id)))
            var member = old
            member.subscription = Subscription()
            member.assigned = []
            member.revoking = []
            member.target = []
            insert(id, member)
        }
        prepareRebalance(&context)
    }

    /// Fails all parked requests with `REBALANCE_IN_PROGRESS`, before the group is converted or removed.
    func failParkedRequests(_ context: inout StepContext) {
        for calls in [parkedJoins, parkedSyncs] {
            for (_, call) in calls.sorted(by: { $0.key < $1.key }) {
                context.output.responses.append((call, .failure(.rebalancing(name))))
            }
        }
        for id in pendingMembers { context.deadlines.cancel(.session(memberName(id))) }
        context.deadlines.cancel(.phase(group: name))
    }

    /// Whether the group has never had a generation, and has no members or pending members.
    var isUnused: Bool { metadata.epoch == 0 && members.isEmpty && pendingMembers.isEmpty }

    var protocolInfo: GroupMetadata.Classic {
        metadata.classic ?? GroupMetadata.Classic(protocolType: "")
    }

    func memberName(_ id: String) -> MemberName { MemberName(group: name, member: id) }

    /// Emits the records for this step's changes.
    mutating func finishStep(_ context: inout StepContext) {
        context.write(name, isMetadataChanged ? metadata : nil, members, changed: changedMembers)
        isMetadataChanged = false
        changedMembers = []
        footprint = currentFootprint
    }

    var currentFootprint: Int {
        members.values.reduce(metadata.footprint + pendingMembers.count * Footprint.member) {
            $0 + $1.footprint
        }
    }

    /// The additional memory that the members need after an upgrade to a consumer group.
    var additionalBytesAfterUpgrade: Int {
        members.values.reduce(0) { sum, member in
            let topics = member.classicSubscription?.topics.reduce(0) { $0 + $1.footprint } ?? 0
            return sum + topics + member.footprintInConsumerGroup - member.footprint
        }
    }

    // MARK: Members

    mutating func insert(_ id: String, _ new: GroupMember) {
        var member = new
        // G7: one member per instance id. Only a corrupt log has a duplicate.
        if let instance = member.instance, memberIDsByInstance[instance] != nil {
            member.instance = nil
        }
        members[id] = member
        if let instance = member.instance { memberIDsByInstance[instance] = id }
        metadata.emptySince = 0
    }

    /// Removes a member and fails its parked requests.
    mutating func remove(_ id: String, because reason: Failure, _ context: inout StepContext) {
        pendingMembers.remove(id)
        context.deadlines.cancel(.session(memberName(id)))
        for call in [parkedJoins.removeValue(forKey: id), parkedSyncs.removeValue(forKey: id)] {
            if let call { context.output.responses.append((call, .failure(reason))) }
        }
        guard let member = members.removeValue(forKey: id) else { return }
        if let instance = member.instance, memberIDsByInstance[instance] == id {
            memberIDsByInstance[instance] = nil
        }
        changedMembers.insert(id)
    }

    /// Removes a member and rebalances the group.
    mutating func removeAndRebalance(
        _ id: String, because reason: Failure, _ context: inout StepContext
    ) {
        let wasMember = members[id] != nil
        remove(id, because: reason, &context)
        if wasMember, phase == .stable || phase == .completing {
            prepareRebalance(&context)
        } else {
            completeIfAllHaveJoined(&context)
        }
    }

    mutating func sessionExpired(_ id: String, _ context: inout StepContext) {
        guard !context.breaks(.sessionsNeverEnd) else { return renewSession(of: id, &context) }
        removeAndRebalance(id, because: .unknownMember(id, of: name), &context)
    }

    func renewSession(of id: String, _ context: inout StepContext) {
        guard let member = members[id] else { return }
        context.deadlines.set(.session(memberName(id)), to: context.now + member.sessionTimeout)
    }

    // MARK: Rebalancing

    /// Enters the `preparing` phase, in which all members must rejoin.
    mutating func prepareRebalance(_ context: inout StepContext) {
        let reason = Failure.rebalancing(name)
        for (id, call) in parkedSyncs.sorted(by: { $0.key < $1.key }) {
            context.output.responses.append((call, .failure(reason)))
            renewSession(of: id, &context)
        }
        parkedSyncs = [:]
        // G8: the group must become stable again, so record that the assignment is stale. Otherwise the next
        // coordinator would load a stable group in which a removed member's partitions have no owner.
        if metadata.assignmentEpoch == metadata.epoch, metadata.epoch > 0 {
            metadata.assignmentEpoch = metadata.epoch - 1
            isMetadataChanged = true
        }
        phase = .preparing
        waitForMembers(&context)
        completeIfAllHaveJoined(&context)
    }

    private func waitForMembers(_ context: inout StepContext) {
        let longest = members.values.map(\.rebalanceTimeout).max() ?? .zero
        context.deadlines.set(.phase(group: name), to: context.now + longest)
    }

    mutating func completeIfAllHaveJoined(_ context: inout StepContext) {
        let isComplete = parkedJoins.count == members.count && pendingMembers.isEmpty
        switch phase {
        case .preparing where isComplete: completeJoin(&context)
        case .initialDelay where members.isEmpty && pendingMembers.isEmpty: completeJoin(&context)
        case .empty, .initialDelay, .preparing, .completing, .stable: break
        }
    }

    mutating func phaseTimedOut(_ context: inout StepContext) {
        switch phase {
        case .initialDelay, .preparing:
            completeJoin(&context)
        case .completing:
            // The leader sent no assignment: remove the members that have not synced.
            for id in members.keys.sorted()
            where parkedSyncs[id] == nil && members[id]?.epoch == metadata.epoch {
                remove(id, because: .unknownMember(id, of: name), &context)
            }
            prepareRebalance(&context)
        case .empty, .stable:
            break
        }
    }

    /// Starts a generation with the members that have joined.
    private mutating func completeJoin(_ context: inout StepContext) {
        context.deadlines.cancel(.phase(group: name))
        // A static member is removed only when its session expires.
        for id in members.keys.sorted() where parkedJoins[id] == nil && members[id]?.instance == nil
        {
            remove(id, because: .unknownMember(id, of: name), &context)
        }
        guard !parkedJoins.isEmpty || members.isEmpty else {
            phase = .preparing
            return waitForMembers(&context)
        }
        metadata.epoch = metadata.epoch.nextEpoch
        isMetadataChanged = true
        guard !members.isEmpty else {
            phase = .empty
            metadata.assignmentEpoch = metadata.epoch
            metadata.emptySince = max(context.wallClock, 1)
            metadata.classic?.protocolName = ""
            metadata.classic?.leader = ""
            return
        }
        phase = .completing
        waitForMembers(&context)
        let assignor = preferredProtocol
        metadata.classic?.protocolName = assignor
        if parkedJoins[protocolInfo.leader] == nil {
            metadata.classic?.leader = parkedJoins.keys.min() ?? ""
        }
        for (id, call) in parkedJoins.sorted(by: { $0.key < $1.key }) {
            members[id]?.epoch = metadata.epoch
            renewSession(of: id, &context)
            context.output.responses.append((call, .success(.classicJoined(joinResponse(id)))))
        }
        parkedJoins = [:]
    }

    /// Returns a member's JoinGroup response for the current generation.
    func joinResponse(_ id: String, skipsAssignment: Bool = false) -> ClassicJoinResponse {
        let info = protocolInfo
        let isLeader = id == info.leader
        return ClassicJoinResponse(
            member: id, generation: metadata.epoch, protocolType: info.protocolType,
            protocolName: info.protocolName, leader: info.leader,
            members: isLeader
                ? members.sorted { $0.key < $1.key }.map { id, member in
                    ClassicJoinResponse.Member(
                        id: id, instance: member.instance,
                        metadata: member.metadata(for: info.protocolName))
                } : [],
            skipsAssignment: isLeader && skipsAssignment)
    }

    // MARK: Protocols

    /// Returns the protocols supported by all members other than `id`.
    func commonProtocols(without id: String? = nil) -> Set<String>? {
        var common: Set<String>?
        for (other, member) in members where other != id {
            let names = Set(member.protocols.map(\.name))
            common = common?.intersection(names) ?? names
        }
        return common
    }

    /// The protocol that most members prefer, among those that all support.
    var preferredProtocol: String {
        let common = commonProtocols() ?? []
        var votes: [String: Int] = [:]
        for member in members.values {
            guard let choice = member.protocols.first(where: { common.contains($0.name) })
            else { continue }
            votes[choice.name, default: 0] += 1
        }
        return votes.max { ($0.value, $1.key) < ($1.value, $0.key) }?.key ?? ""
    }
}

extension GroupMember {
    fileprivate func metadata(for name: String) -> [UInt8] {
        protocols.first { $0.name == name }?.metadata ?? []
    }
}
