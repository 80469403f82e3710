internal import Coordination
internal import Essentials

/// The members of a group that share out its partitions themselves: Kafka's classic protocol.
///
/// All members join, one of them is the leader and assigns, and each syncs to get its part. That is a generation.
/// Whatever changes, they join again:
///
/// - `empty`: no members. The first one begins to gather.
/// - `gathering`: the first members of an empty group wait for more, so that one generation is enough.
/// - `preparing`: the members are to join again. It ends when all have, or when their time for it is over.
/// - `completing`: everybody has joined, and the leader's assignment is waited for.
/// - `stable`: the members have their parts.
///
/// Calls that have to wait are kept in `joins` and `syncs`.
struct ClassicGroup: Sendable {
    enum Phase: Equatable, Sendable {
        case empty
        /// At most until `latest`, however many come.
        case gathering(latest: MonotonicTime)
        case preparing
        case completing
        case stable
    }

    let name: String
    var head: GroupHead
    var phase = Phase.empty
    /// A member's epoch is the generation that it joined last.
    var members: [String: GroupMember] = [:]
    /// The member that has each instance id.
    var instances: [String: String] = [:]
    var joins: [String: CallNumber] = [:]
    var syncs: [String: CallNumber] = [:]
    /// Ids that were given to clients which have yet to join with them.
    var newcomers: Set<String> = []

    var isHeadChanged = false
    var changedMembers: Set<String> = []
    /// As of the last `settle`.
    private(set) var footprint = 0

    init(name: String, head: GroupHead = GroupHead()) {
        self.name = name
        self.head = head
    }

    /// The group as the log has it; its members have a whole session to be heard of.
    init(
        name: String, head: GroupHead, members: [String: GroupMember],
        _ context: inout StepContext
    ) {
        self.init(name: name, head: head)
        for (id, member) in members.sorted(by: { $0.key < $1.key }) {
            insert(id, member)
            self.head.epoch = max(self.head.epoch, member.epoch)
            renewSession(of: id, &context)
        }
        if members.isEmpty {
            self.head.emptySince = max(self.head.emptySince, 1)
        } else if self.head.assignmentEpoch == self.head.epoch {
            phase = .stable
        } else {
            prepare(&context)
        }
    }

    /// The group after the last member has left for whom the coordinator shared out the partitions: the others
    /// are to join again, and share them out themselves.
    init(_ group: ConsumerGroup, _ context: inout StepContext) {
        self.init(name: group.name, head: group.head)
        head.epoch = head.epoch.nextEpoch
        head.classic = GroupHead.Classic(protocolType: ConsumerProtocol.type)
        isHeadChanged = true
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
        prepare(&context)
    }

    /// Whoever waits is to join again: another protocol goes on with the group.
    func dismissCalls(_ context: inout StepContext) {
        for calls in [joins, syncs] {
            for (_, call) in calls.sorted(by: { $0.key < $1.key }) {
                context.output.answers.append((call, .failure(.rebalancing(name))))
            }
        }
        for id in newcomers { context.deadlines.cancel(.session(memberName(id))) }
        context.deadlines.cancel(.round(group: name))
    }

    /// Whether nothing but ids was ever given out, and those are void.
    var isVoid: Bool { head.epoch == 0 && members.isEmpty && newcomers.isEmpty }

    var terms: GroupHead.Classic { head.classic ?? GroupHead.Classic(protocolType: "") }

    func memberName(_ id: String) -> MemberName { MemberName(group: name, member: id) }

    /// Ends a step: what has changed is written.
    mutating func settle(_ context: inout StepContext) {
        context.write(name, isHeadChanged ? head : nil, members, changed: changedMembers)
        isHeadChanged = false
        changedMembers = []
        footprint = currentFootprint
    }

    var currentFootprint: Int {
        members.values.reduce(head.footprint + newcomers.count * Footprint.member) {
            $0 + $1.footprint
        }
    }

    /// What the members take in addition once the coordinator assigns their partitions.
    var growthAsConsumerGroup: Int {
        members.values.reduce(0) { sum, member in
            let topics = member.classicSubscription?.topics.reduce(0) { $0 + $1.footprint } ?? 0
            return sum + topics + member.footprintInConsumerGroup - member.footprint
        }
    }

    // MARK: Members

    mutating func insert(_ id: String, _ new: GroupMember) {
        var member = new
        // Only a log with damage gives an instance id to two members.
        if let instance = member.instance, instances[instance] != nil { member.instance = nil }
        members[id] = member
        if let instance = member.instance { instances[instance] = id }
        head.emptySince = 0
    }

    /// Takes out a member, with what it waits for.
    mutating func remove(_ id: String, because reason: Failure, _ context: inout StepContext) {
        newcomers.remove(id)
        context.deadlines.cancel(.session(memberName(id)))
        for call in [joins.removeValue(forKey: id), syncs.removeValue(forKey: id)] {
            if let call { context.output.answers.append((call, .failure(reason))) }
        }
        guard let member = members.removeValue(forKey: id) else { return }
        if let instance = member.instance, instances[instance] == id { instances[instance] = nil }
        changedMembers.insert(id)
    }

    /// A member is gone for good.
    mutating func end(_ id: String, because reason: Failure, _ context: inout StepContext) {
        let wasMember = members[id] != nil
        remove(id, because: reason, &context)
        if wasMember, phase == .stable || phase == .completing {
            prepare(&context)
        } else {
            completeIfAllHaveJoined(&context)
        }
    }

    mutating func sessionEnded(_ id: String, _ context: inout StepContext) {
        guard !context.breaks(.sessionsNeverEnd) else { return renewSession(of: id, &context) }
        end(id, because: .unknownMember(id, of: name), &context)
    }

    func renewSession(of id: String, _ context: inout StepContext) {
        guard let member = members[id] else { return }
        context.deadlines.set(.session(memberName(id)), to: context.now + member.sessionTimeout)
    }

    // MARK: Rounds

    /// The members are to join again.
    mutating func prepare(_ context: inout StepContext) {
        let reason = Failure.rebalancing(name)
        for (id, call) in syncs.sorted(by: { $0.key < $1.key }) {
            context.output.answers.append((call, .failure(reason)))
            renewSession(of: id, &context)
        }
        syncs = [:]
        // G8: the log must say that the assignment is out of date. Otherwise the next coordinator would find a stable
        // group, in which nobody has the partitions of a member that was removed.
        if head.assignmentEpoch == head.epoch, head.epoch > 0 {
            head.assignmentEpoch = head.epoch - 1
            isHeadChanged = true
        }
        phase = .preparing
        waitForMembers(&context)
        completeIfAllHaveJoined(&context)
    }

    private func waitForMembers(_ context: inout StepContext) {
        let longest = members.values.map(\.rebalanceTimeout).max() ?? .zero
        context.deadlines.set(.round(group: name), to: context.now + longest)
    }

    mutating func completeIfAllHaveJoined(_ context: inout StepContext) {
        let isComplete = joins.count == members.count && newcomers.isEmpty
        switch phase {
        case .preparing where isComplete: complete(&context)
        case .gathering where members.isEmpty && newcomers.isEmpty: complete(&context)
        case .empty, .gathering, .preparing, .completing, .stable: break
        }
    }

    /// The time of the phase is over.
    mutating func roundTimedOut(_ context: inout StepContext) {
        switch phase {
        case .gathering, .preparing:
            complete(&context)
        case .completing:
            // Without the leader's assignment nobody gets anything.
            for id in members.keys.sorted()
            where syncs[id] == nil && members[id]?.epoch == head.epoch {
                remove(id, because: .unknownMember(id, of: name), &context)
            }
            prepare(&context)
        case .empty, .stable:
            break
        }
    }

    /// Begins a generation with those who have joined.
    private mutating func complete(_ context: inout StepContext) {
        context.deadlines.cancel(.round(group: name))
        // A static member is missed only when its session is over.
        for id in members.keys.sorted() where joins[id] == nil && members[id]?.instance == nil {
            remove(id, because: .unknownMember(id, of: name), &context)
        }
        guard !joins.isEmpty || members.isEmpty else {
            phase = .preparing
            return waitForMembers(&context)
        }
        head.epoch = head.epoch.nextEpoch
        isHeadChanged = true
        guard !members.isEmpty else {
            phase = .empty
            head.assignmentEpoch = head.epoch
            head.emptySince = max(context.wallClock, 1)
            head.classic?.protocolName = ""
            head.classic?.leader = ""
            return
        }
        phase = .completing
        waitForMembers(&context)
        let assignor = preferredProtocol
        head.classic?.protocolName = assignor
        if joins[terms.leader] == nil { head.classic?.leader = joins.keys.min() ?? "" }
        for (id, call) in joins.sorted(by: { $0.key < $1.key }) {
            members[id]?.epoch = head.epoch
            renewSession(of: id, &context)
            context.output.answers.append((call, .success(.classicJoined(joined(id)))))
        }
        joins = [:]
    }

    /// What a member is told of the generation.
    func joined(_ id: String, skipsAssignment: Bool = false) -> ClassicJoined {
        let terms = terms
        let isLeader = id == terms.leader
        return ClassicJoined(
            member: id, generation: head.epoch, protocolType: terms.protocolType,
            protocolName: terms.protocolName, leader: terms.leader,
            members: isLeader
                ? members.sorted { $0.key < $1.key }.map { id, member in
                    ClassicJoined.Member(
                        id: id, instance: member.instance,
                        metadata: member.metadata(for: terms.protocolName))
                } : [],
            skipsAssignment: isLeader && skipsAssignment)
    }

    // MARK: Protocols

    /// The protocols that all members know, leaving out the member `id`.
    func commonProtocols(without id: String? = nil) -> Set<String>? {
        var common: Set<String>?
        for (other, member) in members where other != id {
            let names = Set(member.protocols.map(\.name))
            common = common?.intersection(names) ?? names
        }
        return common
    }

    /// The protocol that most members prefer, among those that all members know.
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
