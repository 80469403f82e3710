import Essentials

@testable import Groups

/// A classic member with eager rebalancing: on any change it revokes everything, rejoins and syncs.
extension SimulatedClient {
    /// Where the member is in a generation.
    enum Round {
        case outside
        case joining(call: Int, sentAt: MonotonicTime)
        case syncing(call: Int, sentAt: MonotonicTime, generation: Int32)
        /// Consuming; `isOver` once it has learned of a rebalance.
        case reading(isOver: Bool)
    }

    func keepGeneration(on link: Int) {
        learnTopics()
        switch round {
        case .outside:
            guard now >= retryAt, leavesBy == nil else { return }
            join(on: link)
        case .joining(_, let sentAt), .syncing(_, let sentAt, _):
            // Other members may use their whole rebalance timeout.
            let joinTimeout = max(simulation.plan.rebalanceTimeout, sessionTimeout) + .seconds(2)
            if now > sentAt + joinTimeout { abandonLink() }
        case .reading(let isOver):
            if isOver, holdings.isEmpty, commit == nil, leavesBy == nil {
                join(on: link)
            } else if !isOver,
                joinedNames != subscribedNames || assignedVersion ?? topicsVersion != topicsVersion
            {
                // The subscribed topics changed, or the leader sees different partitions.
                endRound(contact: now)
            } else if report == nil, now >= lastReport + .milliseconds(300) {
                let call = nextCall()
                report = Report(call: call, sentAt: now, epoch: epoch, owned: [])
                lastReport = now
                simulation.send(.call(call, .classicHeartbeat(classicID(epoch))), on: link)
            }
        }
    }

    private var knownTopics: SimulatedTopics { simulation.topics[topicsVersion] }

    private var subscribedNames: [String] {
        pattern.isEmpty ? topicNames : knownTopics.topics.keys.sorted()
    }

    /// Refreshes the topic metadata, before or after the coordinator does.
    ///
    /// A client that identifies topics by name keeps consuming a recreated topic.
    private func learnTopics() {
        guard topicsVersion < simulation.topics.count - 1, simulation.chance(0.2) else { return }
        topicsVersion = simulation.topics.count - 1
        guard case .reading(let isOver) = round else { return }
        let named = Set(lastAssignment, knownTopics)
        for partition in holdings.keys.sorted() where !named.contains(partition) {
            holdings[partition] = nil
        }
        guard !isOver else { return }
        for partition in named.sorted() where holdings[partition] == nil {
            simulation.checkOwner(self, of: partition)
            holdings[partition] = Holding(since: now)
        }
    }

    private func classicID(_ generation: Int32) -> ClassicMemberID {
        ClassicMemberID(group: group, member: member, instance: instance, generation: generation)
    }

    private func join(on link: Int) {
        epoch = 0
        revocationDeadline = .distantFuture
        report = nil
        let call = nextCall()
        round = .joining(call: call, sentAt: now)
        var metadata = KafkaFieldWriter()
        metadata.write(Int16(0))
        joinedNames = subscribedNames
        metadata.write(Int32(joinedNames.count))
        for name in joinedNames { metadata.write(name) }
        metadata.write(Int32(-1))
        let request = ClassicJoin(
            id: classicID(-1), sessionTimeout: sessionTimeout,
            rebalanceTimeout: simulation.plan.rebalanceTimeout,
            protocolType: ConsumerProtocol.type,
            protocols: [ClassicProtocol(name: "range", metadata: metadata.bytes)])
        simulation.send(.call(call, .classicJoin(request)), on: link)
    }

    /// Handles the start of a rebalance.
    func endRound(contact: MonotonicTime) {
        guard case .reading(isOver: false) = round else { return }
        round = .reading(isOver: true)
        take([], contact: contact)
    }

    // MARK: Responses

    func receive(_ call: Int, _ result: Result<GroupWorkDone, Failure>) {
        switch round {
        case .joining(let pendingCall, _) where pendingCall == call: joined(result)
        case .syncing(let pendingCall, let sentAt, let generation) where pendingCall == call:
            synced(result, sentAt, generation)
        case .reading where report?.call == call: handleHeartbeatResponse(result)
        case .outside, .joining, .syncing, .reading: break
        }
    }

    private func joined(_ result: Result<GroupWorkDone, Failure>) {
        round = .outside
        switch result {
        case .failure(let failure): refused(failure)
        case .success(.groups(.classicMemberID(let id))): member = id
        case .success(.groups(.classicJoined(let joined))):
            guard let link else { return }
            member = joined.member
            simulation.checker.receivedEpoch(
                joined.generation, GroupChecker.MemberKey(group: group, member: member))
            assignedVersion = nil
            var request = ClassicSync(id: classicID(joined.generation))
            if joined.leader == member {
                // A leader that skips the assignment does not know which topics it was computed for.
                assignedVersion = joined.skipsAssignment ? -1 : topicsVersion
                if !joined.skipsAssignment {
                    request.assignments = computeAssignment(to: joined.members)
                }
            }
            let call = nextCall()
            round = .syncing(call: call, sentAt: now, generation: joined.generation)
            simulation.send(.call(call, .classicSync(request)), on: link)
        case .success: simulation.checker.fail("a join got an unexpected response")
        }
    }

    private func computeAssignment(to members: [ClassicJoinResponse.Member]) -> [String: [UInt8]] {
        var shares: [String: [ConsumerProtocol.Partitions]] = [:]
        for (name, topic) in knownTopics.topics.sorted(by: { $0.key < $1.key }) {
            let readers = members.filter { member in
                let subscription = try? ConsumerProtocol.Subscription(member.metadata)
                return subscription?.topics.contains(name) == true
            }
            for (place, reader) in readers.enumerated() {
                let numbers = stride(from: place, to: topic.partitionCount, by: readers.count)
                shares[reader.id, default: []].append(
                    ConsumerProtocol.Partitions(topic: name, numbers: numbers.map { Int32($0) }))
            }
        }
        return shares.mapValues { ConsumerProtocol.encoded(assignment: $0) }
    }

    private func synced(
        _ result: Result<GroupWorkDone, Failure>, _ sentAt: MonotonicTime, _ generation: Int32
    ) {
        round = .outside
        switch result {
        case .failure(let failure): refused(failure)
        case .success(.groups(.classicSynced(let synced))):
            leaseEnd = sentAt + sessionTimeout
            // The response took so long that the session may have expired.
            guard isLeaseValid else { return }
            round = .reading(isOver: false)
            epoch = generation
            lastContact = sentAt
            do {
                lastAssignment = try ConsumerProtocol.assignment(synced.assignment)
                take(Set(lastAssignment, knownTopics).sorted(), contact: now)
            } catch {
                simulation.checker.fail("an assignment can't be read: \(error)")
            }
        case .success: simulation.checker.fail("a sync got an unexpected response")
        }
    }

    private func handleHeartbeatResponse(_ result: Result<GroupWorkDone, Failure>) {
        guard let report else { return }
        self.report = nil
        switch result {
        case .success:
            leaseEnd = max(leaseEnd, report.sentAt + sessionTimeout)
            lastContact = report.sentAt
        case .failure(let failure) where failure.code == .rebalanceInProgress:
            leaseEnd = max(leaseEnd, report.sentAt + sessionTimeout)
            endRound(contact: lastContact)
        case .failure(let failure): refused(failure)
        }
    }
}
