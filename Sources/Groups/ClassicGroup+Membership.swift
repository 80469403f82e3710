import Coordination
import Essentials

/// The maximum size of a member's metadata, summed over its protocols.
private let maxMetadataBytes = 1 << 20
/// The maximum metadata size of all members, which the leader receives in one response.
private let maxGroupBytes = 64 << 20

extension ClassicJoin {
    /// - Throws: `INCONSISTENT_GROUP_PROTOCOL`, `INVALID_SESSION_TIMEOUT` or `INVALID_REQUEST`.
    func check(_ context: StepContext) throws(Failure) {
        try context.checkSessionTimeout(sessionTimeout)
        guard !protocolType.isEmpty, !protocols.isEmpty else {
            throw Failure(
                .inconsistentGroupProtocol,
                "a member must specify a protocol type and at least one assignor")
        }
        let size = protocolType.utf8.count + protocols.byteCount
        guard size <= maxMetadataBytes else {
            throw Failure(
                .invalidRequest,
                "a member's subscription has \(size) bytes; at most \(maxMetadataBytes) are allowed"
            )
        }
    }

    /// Replaces the member's metadata with that of this request.
    func update(_ member: inout GroupMember) {
        member.client = client
        member.sessionTimeout = sessionTimeout
        member.rebalanceTimeout = max(rebalanceTimeout, .milliseconds(1))
        member.protocols = protocols
    }
}

extension [ClassicProtocol] {
    fileprivate var byteCount: Int {
        reduce(0) { $0 + $1.name.utf8.count + $1.metadata.count }
    }
}

extension ClassicGroup {
    // MARK: Join

    /// Handles JoinGroup, responding immediately or when the next generation starts.
    mutating func join(
        _ request: ClassicJoin, _ call: PendingRequestID, _ context: inout StepContext
    ) throws(Failure) {
        try request.check(context)
        let (id, instance) = (request.id.member, request.id.instance)
        if !id.isEmpty { try checkInstance(id, instance) }
        let existingID =
            id.isEmpty ? instance.flatMap { memberIDsByInstance[$0] } : members[id].map { _ in id }
        try checkProtocols(request, without: existingID)
        try checkSize(request, without: existingID)
        if let existingID, var member = members[existingID] {
            let before = member.footprint
            request.update(&member)
            try context.admit(member.footprint - before, to: name)
        }
        if let existingID, id.isEmpty {
            return replaceStatic(existingID, by: request, call, &context)
        }
        if let existingID {
            return rejoin(existingID, request, call, &context)
        }
        guard id.isEmpty || pendingMembers.contains(id) else { throw .unknownMember(id, of: name) }
        if id.isEmpty {
            try context.checkCapacity(of: name, members: members.count + pendingMembers.count)
        }
        var member = GroupMember(
            sessionTimeout: request.sessionTimeout, rebalanceTimeout: request.rebalanceTimeout)
        member.instance = instance
        request.update(&member)
        // A pending member has already been charged the minimum footprint.
        try context.admit(member.footprint - (id.isEmpty ? 0 : Footprint.member), to: name)
        if id.isEmpty, instance == nil, request.requiresKnownMemberID {
            let id = context.newMemberID(for: request.client)
            pendingMembers.insert(id)
            context.deadlines.set(
                .session(memberName(id)), to: context.now + request.sessionTimeout)
            return context.output.responses.append((call, .success(.classicMemberID(id))))
        }
        let new = id.isEmpty ? context.newMemberID(for: request.client) : id
        pendingMembers.remove(new)
        insert(new, member)
        if protocolInfo.protocolType != request.protocolType {
            metadata.classic = GroupMetadata.Classic(protocolType: request.protocolType)
        }
        parkJoin(new, call, &context)
        startRebalance(&context)
    }

    private func checkProtocols(_ request: ClassicJoin, without id: String?) throws(Failure) {
        guard let common = commonProtocols(without: id) else { return }
        guard request.protocolType == protocolInfo.protocolType,
            request.protocols.contains(where: { common.contains($0.name) })
        else {
            let names = common.sorted().joined(separator: ", ")
            throw Failure(
                .inconsistentGroupProtocol,
                "the members of group '\(name)' are of type '\(protocolInfo.protocolType)' and have the "
                    + "assignors \(names) in common; join with one of them")
        }
    }

    private func checkSize(_ request: ClassicJoin, without id: String?) throws(Failure) {
        let others = members.reduce(0) { sum, member in
            sum + (member.key == id ? 0 : member.value.protocols.byteCount)
        }
        guard others + request.protocols.byteCount <= maxGroupBytes else {
            throw Failure(
                .groupMaxSizeReached,
                "the subscriptions of the members of group '\(name)' have \(others) bytes already, and at "
                    + "most \(maxGroupBytes) are allowed; subscribe to fewer topics, or by a pattern"
            )
        }
    }

    private func checkInstance(_ id: String, _ instance: String?) throws(Failure) {
        guard let instance, let holder = memberIDsByInstance[instance], holder != id else { return }
        throw .fencedInstance(instance, of: name)
    }

    /// Parks the member's JoinGroup; its session cannot expire meanwhile.
    private mutating func parkJoin(
        _ id: String, _ call: PendingRequestID, _ context: inout StepContext
    ) {
        context.deadlines.cancel(.session(memberName(id)))
        if let superseded = parkedJoins.updateValue(call, forKey: id) {
            let reason = Failure(.rebalanceInProgress, "member '\(id)' has resent JoinGroup")
            context.output.responses.append((superseded, .failure(reason)))
        }
    }

    private mutating func startRebalance(_ context: inout StepContext) {
        let delay = context.settings.initialRebalanceDelay
        switch phase {
        case .empty:
            let latest = context.now + (members.values.map(\.rebalanceTimeout).max() ?? .zero)
            phase = .initialDelay(latest: latest)
            context.deadlines.set(.phase(group: name), to: min(context.now + delay, latest))
            if delay <= .zero { phaseTimedOut(&context) }
        case .initialDelay(let latest):
            context.deadlines.set(.phase(group: name), to: min(context.now + delay, latest))
        case .preparing:
            completeIfAllHaveJoined(&context)
        case .completing, .stable:
            prepareRebalance(&context)
        }
    }

    private mutating func rejoin(
        _ id: String, _ request: ClassicJoin, _ call: PendingRequestID, _ context: inout StepContext
    ) {
        let isUnchanged = members[id]?.protocols == request.protocols
        if var member = members[id] {
            request.update(&member)
            members[id] = member
        }
        let isRetry =
            isUnchanged && members[id]?.epoch == metadata.epoch
            && (phase == .completing || phase == .stable && id != protocolInfo.leader)
        guard !isRetry else {
            renewSession(of: id, &context)
            return context.output.responses.append(
                (call, .success(.classicJoined(joinResponse(id)))))
        }
        parkJoin(id, call, &context)
        startRebalance(&context)
    }

    /// Replaces a static member with the restarted process that has its instance id (G7).
    private mutating func replaceStatic(
        _ old: String, by request: ClassicJoin, _ call: PendingRequestID,
        _ context: inout StepContext
    ) {
        guard var member = members[old] else { return }
        let id = context.newMemberID(for: request.client)
        let topics = member.classicSubscription?.topics
        request.update(&member)
        remove(old, because: .fencedInstance(member.instance ?? "", of: name), &context)
        insert(id, member)
        changedMembers.insert(id)
        if protocolInfo.leader == old {
            metadata.classic?.leader = id
            isMetadataChanged = true
        }
        let keepsAssignment =
            phase == .stable && member.epoch == metadata.epoch
            && preferredProtocol == protocolInfo.protocolName
            && topics == member.classicSubscription?.topics
        guard !keepsAssignment else {
            renewSession(of: id, &context)
            let response = joinResponse(id, skipsAssignment: true)
            return context.output.responses.append((call, .success(.classicJoined(response))))
        }
        parkJoin(id, call, &context)
        startRebalance(&context)
    }

    // MARK: Sync and heartbeat

    mutating func sync(
        _ request: ClassicSync, _ call: PendingRequestID, _ context: inout StepContext
    ) throws(Failure) {
        let id = request.id.member
        try check(request.id)
        let info = protocolInfo
        guard request.protocolType ?? info.protocolType == info.protocolType,
            request.protocolName ?? info.protocolName == info.protocolName
        else {
            throw Failure(
                .inconsistentGroupProtocol,
                "group '\(name)' uses the assignor '\(info.protocolName)' of type "
                    + "'\(info.protocolType)'; join again")
        }
        switch phase {
        case .empty, .initialDelay, .preparing:
            throw .rebalancing(name)
        case .stable:
            renewSession(of: id, &context)
            context.output.responses.append((call, .success(syncResponse(id))))
        case .completing:
            if id == info.leader { try context.admit(growth(by: request.assignments), to: name) }
            // A parked SyncGroup blocks the member's heartbeats, so suspend its session.
            context.deadlines.cancel(.session(memberName(id)))
            if let superseded = parkedSyncs.updateValue(call, forKey: id) {
                context.output.responses.append((superseded, .failure(.rebalancing(name))))
            }
            if id == info.leader { assign(request.assignments, &context) }
        }
    }

    private func growth(by assignments: [String: [UInt8]]) -> Int {
        members.reduce(0) { sum, old in
            var member = old.value
            member.classicAssignment = assignments[old.key] ?? []
            return sum + member.footprint - old.value.footprint
        }
    }

    private mutating func assign(
        _ assignments: [String: [UInt8]], _ context: inout StepContext
    ) {
        for id in members.keys {
            members[id]?.classicAssignment = assignments[id] ?? []
            changedMembers.insert(id)
        }
        metadata.assignmentEpoch = metadata.epoch
        isMetadataChanged = true
        phase = .stable
        context.deadlines.cancel(.phase(group: name))
        for (id, call) in parkedSyncs.sorted(by: { $0.key < $1.key }) {
            context.output.responses.append((call, .success(syncResponse(id))))
            renewSession(of: id, &context)
        }
        parkedSyncs = [:]
    }

    private func syncResponse(_ id: String) -> GroupResponse {
        .classicSynced(
            ClassicSyncResponse(
                protocolType: protocolInfo.protocolType, protocolName: protocolInfo.protocolName,
                assignment: members[id]?.classicAssignment ?? []))
    }

    mutating func heartbeat(
        _ id: ClassicMemberID, _ context: inout StepContext
    ) throws(Failure) -> GroupResponse {
        try check(id)
        if !hasParkedRequest(id.member) { renewSession(of: id.member, &context) }
        switch phase {
        case .empty, .initialDelay, .preparing: throw .rebalancing(name)
        case .completing, .stable: return .done
        }
    }

    /// Returns whether the member has a parked request, and therefore cannot send heartbeats.
    private func hasParkedRequest(_ id: String) -> Bool {
        parkedJoins[id] != nil || parkedSyncs[id] != nil
    }

    /// G4: rejects unknown members and stale generations.
    ///
    /// - Throws: `UNKNOWN_MEMBER_ID`, `FENCED_INSTANCE_ID` or `ILLEGAL_GENERATION`.
    func check(_ id: ClassicMemberID) throws(Failure) {
        try checkInstance(id.member, id.instance)
        guard let member = members[id.member] else { throw .unknownMember(id.member, of: name) }
        // While a rebalance is being prepared, each member is still in the generation it last joined.
        let isCurrent = member.epoch == metadata.epoch || phase == .preparing
        guard id.generation == member.epoch, isCurrent else {
            throw .illegalGeneration(id.generation, of: name, now: metadata.epoch)
        }
    }

    /// Returns whether a member may be reading the topic; members of other protocol types may read any.
    func subscribes(to topic: String) -> Bool {
        members.values.contains { member in
            protocolInfo.protocolType != ConsumerProtocol.type
                || member.classicSubscription?.topics.contains(topic) ?? true
        }
    }

    /// Returns whether a member is known to subscribe to the topic.
    func consumes(_ topic: String) -> Bool {
        protocolInfo.protocolType == ConsumerProtocol.type
            && members.values.contains {
                $0.classicSubscription?.topics.contains(topic) == true
            }
    }

    /// Validates the committer; between the start of a generation and its assignment, only transactions may commit.
    mutating func checkCommit(
        _ request: OffsetCommitRequest, isTransactional: Bool, _ context: inout StepContext
    ) throws(Failure) {
        if request.member.isEmpty, request.epoch < 0 {
            guard members.isEmpty else { throw .commitByNonMember(name, count: members.count) }
            return
        }
        try check(
            ClassicMemberID(
                group: name, member: request.member, instance: request.instance,
                generation: request.epoch))
        guard phase != .completing || isTransactional else { throw .rebalancing(name) }
        if !hasParkedRequest(request.member) { renewSession(of: request.member, &context) }
    }
}
