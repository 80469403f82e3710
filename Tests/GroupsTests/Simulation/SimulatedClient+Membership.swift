import Essentials
import Groups

/// A client's requests to its coordinator, and its handling of the responses.
extension SimulatedClient {
    func sendDueRequests(on link: Int) {
        switch kind {
        case .stream: keepStream(on: link)
        case .classic: keepGeneration(on: link)
        case .heartbeats:
            if report == nil, now >= max(retryAt, lastReport + .milliseconds(300)), leavesBy == nil
            {
                sendReport(on: link, isComplete: needsReport || epoch == 0)
            }
        }
        guard self.link == link else { return }
        // A missing response may mean that the connection is dead.
        let oldest = [report?.sentAt, commit?.sentAt].compactMap(\.self).min() ?? now
        guard now < oldest + .milliseconds(1_500) else { return abandonLink() }
        guard epoch > 0 else { return }
        if commit == nil, !mayBeRemoved { sendCommit(on: link) }
        if fetch == nil, !hasStream, holdings.values.contains(where: { $0.position == nil }) {
            let call = nextCall()
            fetch = (call, now)
            simulation.send(.call(call, .fetchOffsets(group: group)), on: link)
        }
    }

    private func keepStream(on link: Int) {
        // Try another connection well before the lease expires.
        guard now < max(lastContact, connectedAt) + sessionTimeout / 2 else { return abandonLink() }
        if now >= lastPing + .milliseconds(300) {
            lastPing = now
            simulation.send(.ping(sentAt: now), on: link)
        }
        switch stream {
        case .closed:
            guard now >= retryAt, leavesBy == nil else { return }
            stream = .requested(at: now)
            simulation.send(
                .join(heartbeat(isComplete: true), releasesAtOnce: releasesAtOnce), on: link)
        case .requested: break
        case .open:
            let isGivingUp = holdings.values.contains { $0.dropAt != nil }
            if needsReport, !isGivingUp, report == nil { sendReport(on: link, isComplete: true) }
        }
    }

    private func heartbeat(isComplete: Bool) -> MemberHeartbeat {
        var heartbeat = MemberHeartbeat(group: group, member: member, epoch: epoch)
        heartbeat.instance = instance
        guard isComplete else { return heartbeat }
        heartbeat.sessionTimeout = sessionTimeout
        heartbeat.rebalanceTimeout = simulation.plan.rebalanceTimeout
        heartbeat.topics = topicNames
        heartbeat.topicPattern = pattern
        heartbeat.owned = holdings.keys.sorted()
        return heartbeat
    }

    private func sendReport(on link: Int, isComplete: Bool) {
        let call = nextCall()
        report = Report(call: call, sentAt: now, epoch: epoch, owned: holdings.keys.sorted())
        lastReport = now
        simulation.send(.call(call, .heartbeat(heartbeat(isComplete: isComplete))), on: link)
    }

    /// The member's leave request.
    func leaveRequest() -> GroupWork {
        guard !hasStream else { return .leave(group: group, member: member) }
        var heartbeat = heartbeat(isComplete: false)
        // A static member may only be restarting.
        heartbeat.epoch =
            instance != nil && simulation.chance(0.7)
            ? MemberHeartbeat.leavingTemporarily : MemberHeartbeat.leaving
        return .heartbeat(heartbeat)
    }

    private func sendCommit(on link: Int) {
        let entries = entriesToCommit()
        guard !entries.isEmpty, now >= lastCommit + .milliseconds(200) else { return }
        lastCommit = now
        let call = nextCall()
        commit = Commit(
            call: call, sentAt: now,
            entries: entries.map { partition, offset in
                let attempt = simulation.checker.tries(toCommit: offset, key(partition))
                return (partition, offset, attempt)
            })
        var request = OffsetCommitRequest(
            group: group, member: member, instance: instance, epoch: epoch,
            entries: entries.map { partition, offset in
                OffsetCommitRequest.Entry(partition: partition, offset: Offset(offset))
            })
        request.followsKafkaRules = if case .stream = kind { false } else { true }
        simulation.send(.call(call, .commit(request)), on: link)
    }

    // MARK: Responses

    func receive(_ reply: GroupReply) {
        checkLease()
        guard link != nil else { return }
        switch reply {
        case .pong(let sentAt):
            lastContact = max(lastContact, sentAt)
            if stream == .open { leaseEnd = max(leaseEnd, sentAt + sessionTimeout) }
        case .event(.assigned(let assignment)): receive(assignment)
        case .event(.ended(let failure)):
            stream = .closed
            report = nil
            refused(failure)
        case .event(.assign): break
        case .response(let call, let result):
            if call == commit?.call { committed(result) }
            if isClassic {
                receive(call, result)
            } else if call == report?.call {
                reported(result)
            }
            if call == fetch?.call { fetched(result) }
        case .end: break
        }
    }

    private func receive(_ assignment: MemberAssignment) {
        if case .requested(let time) = stream {
            leaseEnd = max(leaseEnd, time + sessionTimeout)
            stream = .open
        }
        guard stream == .open, isLeaseValid else { return startOver() }
        enter(assignment.epoch)
        if mayBeRemoved {
            mayBeRemoved = false
            // Partitions missing from the assignment may have been reassigned immediately.
            let left = Set(assignment.partitions.map(\.partition))
            holdings = holdings.filter { left.contains($0.key) }
            needsReport = true
        }
        take(assignment.partitions.map(\.partition), contact: lastContact)
        for (partition, committed) in assignment.partitions
        where holdings[partition]?.position == nil {
            begin(partition, at: committed?.offset.rawValue)
        }
    }

    private func enter(_ newEpoch: Int32) {
        simulation.logEvent("\(member) is in epoch \(newEpoch)")
        epoch = newEpoch
        simulation.checker.receivedEpoch(
            newEpoch, GroupChecker.MemberKey(group: group, member: member))
    }

    private func reported(_ result: Result<GroupWorkDone, Failure>) {
        guard let report else { return }
        self.report = nil
        switch result {
        case .failure(let failure): return refused(failure)
        case .success(.groups(.heartbeat(let response))):
            guard !hasStream else { break }
            leaseEnd = max(leaseEnd, report.sentAt + sessionTimeout)
            guard isLeaseValid else { return startOver() }
            enter(response.epoch)
            if let assignment = response.assignment { take(assignment, contact: report.sentAt) }
        case .success: simulation.checker.fail("a heartbeat got an unexpected response")
        }
        // Changes since then must be sent again.
        needsReport =
            report.epoch != epoch || report.owned != holdings.keys.sorted()
            || holdings.values.contains { $0.dropAt != nil }
        if !needsReport { revocationDeadline = .distantFuture }
    }

    private func committed(_ result: Result<GroupWorkDone, Failure>) {
        guard let commit else { return }
        self.commit = nil
        switch result {
        case .failure(let failure):
            // A resigning coordinator does not know the outcome of its last records.
            if failure.code != .notCoordinator {
                for entry in commit.entries {
                    simulation.checker.responded(
                        entry.attempt, key(entry.partition), isAccepted: false)
                }
            }
            refused(failure)
        case .success(.groups(.committed(let rejections))):
            for (entry, rejection) in zip(commit.entries, rejections) {
                simulation.checker.responded(
                    entry.attempt, key(entry.partition), isAccepted: rejection == nil)
                guard rejection == nil else { continue }
                simulation.checkCommit(of: self, entry.partition, sentAt: commit.sentAt)
                holdings[entry.partition]?.committed = entry.offset
            }
        case .success: simulation.checker.fail("a commit got an unexpected response")
        }
    }

    private func fetched(_ result: Result<GroupWorkDone, Failure>) {
        guard let fetch else { return }
        self.fetch = nil
        guard case .success(.offsets(let offsets)) = result else { return }
        for partition in holdings.keys.sorted() {
            // For a partition assigned later, the previous owner may also have committed later.
            guard let holding = holdings[partition], holding.position == nil,
                holding.since < fetch.sentAt
            else { continue }
            begin(partition, at: offsets.first { $0.partition == partition }?.offset.rawValue)
        }
    }

    func refused(_ failure: Failure) {
        simulation.logEvent("\(member): \(failure)")
        retryAt = now + .milliseconds(simulation.random(20...200))
        switch failure.code {
        case .unknownMemberID, .fencedMemberEpoch, .fencedInstanceID, .illegalGeneration:
            startOver()
            if isClassic { member = "" }
        case .rebalanceInProgress: endRound(contact: lastContact)
        case .notCoordinator: leaveLink()
        // Retriable: wait for the coordinator, a newer epoch, or the expiry of an instance's session.
        case .coordinatorLoadInProgress, .staleMemberEpoch, .unreleasedInstanceID: break
        default: simulation.checker.fail("\(member) gets \(failure)")
        }
    }
}
