import Essentials
import Groups
import Testing

/// Members of Kafka's classic protocol that subscribe to `a`.
extension TestGroups {
    func classicJoin(_ member: String, owned: [Int32] = []) -> ClassicJoin {
        // Version 1: one topic, no user data, and the owned partitions.
        var metadata: [UInt8] = [0, 1, 0, 0, 0, 1, 0, 1, 0x61, 255, 255, 255, 255]
        metadata += [0, 0, 0, owned.isEmpty ? 0 : 1]
        if !owned.isEmpty { metadata += [0, 1, 0x61] + bytes(owned) }
        var request = ClassicJoin(
            id: ClassicMemberID(group: group, member: classicIDs[member] ?? ""),
            sessionTimeout: .seconds(10), rebalanceTimeout: .seconds(300), protocolType: "consumer",
            protocols: [ClassicProtocol(name: "range", metadata: metadata)])
        request.client = ClientIdentity(clientID: member)
        return request
    }

    private func bytes(_ partitions: [Int32]) -> [UInt8] {
        ([Int32(partitions.count)] + partitions).flatMap { value in
            withUnsafeBytes(of: value.bigEndian) { Array($0) }
        }
    }

    /// Obtains a member id and joins with it.
    ///
    /// - Returns: the id of the request, whose response may be deferred.
    mutating func sendJoin(
        _ member: String, owned: [Int32] = [], _ change: (inout ClassicJoin) -> Void = { _ in }
    ) throws -> UInt64 {
        var request = classicJoin(member, owned: owned)
        change(&request)
        if request.id.member.isEmpty, request.id.instance == nil {
            guard case .classicMemberID(let id) = try call({ .classicJoin(request, $0) }) else {
                throw Failure(.unknownServerError, "no member id was returned")
            }
            classicIDs[member] = id
            request.id.member = id
        }
        return send { .classicJoin(request, $0) }
    }

    /// The JoinGroup response, with the members' names instead of their ids.
    mutating func joined(_ call: UInt64) throws -> ClassicJoinResponse {
        guard case .classicJoined(var joined) = try awaitResponse(call) else {
            throw Failure(.unknownServerError, "not a join response")
        }
        joined.member = name(joined.member)
        joined.leader = name(joined.leader)
        for index in joined.members.indices {
            joined.members[index].id = name(joined.members[index].id)
        }
        return joined
    }

    /// Joins an empty group.
    mutating func joinAlone(_ member: String) throws -> ClassicJoinResponse {
        let call = try sendJoin(member)
        wait(settings.initialRebalanceDelay)
        return try joined(call)
    }

    private func name(_ id: String) -> String {
        classicIDs.first { $0.value == id }?.key ?? id
    }

    func classicID(_ member: String, _ generation: Int32) -> ClassicMemberID {
        ClassicMemberID(
            group: group, member: classicIDs[member] ?? member, generation: generation)
    }

    mutating func beat(_ member: String, _ generation: Int32) throws {
        let id = classicID(member, generation)
        try call { .classicHeartbeat(id, $0) }
    }

    mutating func sendSync(
        _ member: String, _ generation: Int32, _ assignments: [String: [Int32]] = [:]
    ) -> UInt64 {
        var request = ClassicSync(id: classicID(member, generation))
        for (member, partitions) in assignments {
            request.assignments[classicIDs[member] ?? member] =
                [0, 0, 0, 0, 0, 1, 0, 1, 0x61] + bytes(partitions) + [255, 255, 255, 255]
        }
        return send { .classicSync(request, $0) }
    }

    /// The partitions in a SyncGroup response.
    mutating func synced(_ call: UInt64) throws -> [Int32] {
        guard case .classicSynced(let synced) = try awaitResponse(call) else {
            throw Failure(.unknownServerError, "not a sync response")
        }
        // One topic at most: after its name comes the number of partitions.
        return synced.assignment.dropFirst(13).dropLast(4).chunks(of: 4).map {
            $0.reduce(0) { $0 << 8 | Int32($1) }
        }
    }

    /// All members sync, the leader last.
    mutating func share(
        _ generation: Int32, leader: String, _ assignments: [String: [Int32]]
    ) throws {
        let followers = assignments.keys.filter { $0 != leader }.map {
            ($0, sendSync($0, generation))
        }
        #expect(try synced(sendSync(leader, generation, assignments)) == assignments[leader])
        for (member, call) in followers { #expect(try synced(call) == assignments[member]) }
    }
}

extension Collection {
    fileprivate func chunks(of size: Int) -> [SubSequence] {
        var rest = self[...]
        var chunks: [SubSequence] = []
        while !rest.isEmpty {
            chunks.append(rest.prefix(size))
            rest = rest.dropFirst(size)
        }
        return chunks
    }
}
