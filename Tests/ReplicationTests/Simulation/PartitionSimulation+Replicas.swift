import Controller
import Essentials
import Metadata
import Replication

extension PartitionSimulation {
    // MARK: Clients

    func produce() {
        // Occasional idle periods, in which only heartbeats show that a follower is alive.
        let isPause = !isHealed && chance(1)
        schedule(
            .produce, in: randomDelay(isPause ? 200_000...600_000 : 300...isHealedDelay))
        // A client with stale metadata writes to a stale leader.
        let leaders = ids.filter { id in
            if case .leader? = replicas[id]?.role { replicas[id]?.isUp == true } else { false }
        }
        guard let target = leaders.randomElement(using: &generator) else { return }
        let count = Int.random(in: 1...4, using: &generator)
        withLeader(target) { [now] leader, replica in
            let epoch = leader.leaderEpoch
            // P16: acks=all is rejected; acks=1 writes are still accepted.
            let isAckAll = !leader.isBelowMinISR
            if !isAckAll, count > 2 { return [] }
            for _ in 0..<count {
                lastValue += 1
                replica.log.append([SimulatedLog.Entry(value: lastValue, epoch: epoch)])
            }
            if isAckAll {
                replica.pending.append(
                    Pending(
                        end: replica.log.end, value: lastValue, ackedBefore: highestAcknowledged))
            }
            let effects = leader.appended(
                to: replica.log.end, lastContact: { self.lastContact(of: $0, by: replica) },
                now: now)
            if isAckAll { leader.recordPendingWrite(to: replica.log.end, now: now) }
            return effects
        }
        startFlush(target)
    }

    private var isHealedDelay: Int { isHealed ? 200_000 : 30_000 }

    private func acknowledge(_ id: NodeID, in replica: inout Replica) {
        let highWatermark = replica.highWatermark
        for pending in replica.pending where pending.end <= highWatermark {
            // P14: what was acknowledged before this was sent has a smaller offset.
            if pending.end <= pending.ackedBefore {
                report("acknowledged \(pending.end) after \(pending.ackedBefore)")
            }
            // P15: the record is below this leader's HW, and unchanged.
            let index = Int(pending.end.rawValue) - 1
            if committed[index].value != pending.value {
                report("\(id) acknowledged \(pending.value) at \(index): \(committed[index])")
            }
            acknowledged[pending.value] = pending.end
            highestAcknowledged = max(highestAcknowledged, pending.end)
        }
        replica.pending.removeAll { $0.end <= highWatermark }
    }

    // MARK: Leaders

    func withLeader(
        _ id: NodeID,
        _ body: (inout PartitionLeader, inout Replica) -> [PartitionLeader.Effect]
    ) {
        guard var replica = replicas[id], replica.isUp, case .leader(var leader) = replica.role
        else { return }
        let effects = body(&leader, &replica)
        replica.role = .leader(leader)
        for effect in effects {
            switch effect {
            case .advanceHighWatermark(let end): commit(end, by: id, &replica)
            case .fellBelowMinISR: replica.pending = []
            case .propose(let proposal):
                if configuration.maxReplicaLag > .seconds(3_000),
                    proposal.isr.count < leader.assignment.isr.count
                {
                    earlyISRRemovals += 1
                }
                propose(proposal, from: id, incarnation: replica.incarnation)
            }
        }
        replicas[id] = replica
        updateFollowers(of: id)
    }

    private func commit(_ end: Offset, by id: NodeID, _ replica: inout Replica) {
        guard end > replica.highWatermark else {
            report("the HW of \(id) fell from \(replica.highWatermark) to \(end)")
            return
        }
        replica.highWatermark = end
        let count = Int(end.rawValue)
        let common = min(count, committed.count)
        guard replica.log.entries[..<common].elementsEqual(committed[..<common]) else {
            // P17: a replaced leader commits nothing its successor lacks.
            report("\(id) committed conflicting records up to \(end)")
            return
        }
        if count > committed.count { committed = Array(replica.log.entries[..<count]) }
        acknowledge(id, in: &replica)
    }

    private func propose(_ proposal: ISRProposal, from id: NodeID, incarnation: Int) {
        lags[id]?.proposed(proposal, now: now)
        writes[id]?.proposed()
        if !chance(lossPercent) {
            let latest = chance(20) ? max(20_000, Int(maxDelay.nanoseconds / 1000)) : 5_000
            schedule(
                .alter(proposal, from: id, incarnation: incarnation),
                in: randomDelay(50...latest))
        }
        // The call's deadline; it may pass before the controller gets to it.
        schedule(
            .altered(
                attempt: proposal.attempt, .unknown, id, proposal.leaderEpoch,
                incarnation: incarnation), in: .milliseconds(20))
        guard brokenRule == .shrinkCountsAtOnce else { return }
        schedule(
            .altered(
                attempt: proposal.attempt,
                .accepted(
                    isr: proposal.isr.map(\.id), leaderEpoch: proposal.leaderEpoch,
                    partitionEpoch: proposal.partitionEpoch.next), id, proposal.leaderEpoch,
                incarnation: incarnation), in: .microseconds(1))
    }

    // MARK: Followers

    func sendFetch(from id: NodeID) {
        guard let replica = replicas[id], replica.isUp else { return }
        let fetchTarget: (leader: NodeID, position: PartitionFollower.Position)
        if let corruption = replica.corruption {
            guard let repairProbe = repair(id, corruption) else { return }
            fetchTarget = repairProbe
        } else if case .follower(let follower) = replica.role {
            fetchTarget = (follower.leader, follower.position)
        } else {
            return
        }
        let position = fetchTarget.position
        let fetch = FollowerFetch(
            follower: id, brokerEpoch: replica.brokerEpoch,
            leaderEpoch: position.leaderEpoch, position: position.offset,
            lastFetchedEpoch: position.lastFetchedEpoch,
            durableEnd: brokenRule == .unsyncedCountsAsDurable
                ? position.offset : position.durableEnd,
            highWatermark: position.highWatermark)
        sendUpdate(fetch, to: fetchTarget.leader)
    }

    func receive(
        _ response: PartitionFollower.Response, _ entries: [SimulatedLog.Entry], at id: NodeID
    ) {
        guard var replica = replicas[id], replica.isUp else { return }
        if let corruption = replica.corruption {
            return handleProbeResponse(response, at: id, corruption)
        }
        guard case .follower(var follower) = replica.role else { return }
        var response = response
        if brokenRule == .lateAnswersCount, case .batches(let batches) = response.content {
            response.leaderEpoch = follower.leaderEpoch
            response.fetchOffset = follower.logEndOffset
            response.lastFetchedEpoch = follower.lastEpoch
            if var batches {
                batches.baseOffset = follower.logEndOffset
                batches.endOffset = follower.logEndOffset + Int64(entries.count)
                response.content = .batches(batches)
            }
        }
        let log = replica.log
        let action = follower.received(response, epochEnd: log.epochEnd)
        if let lost = follower.committedRecordsLost(by: action) {
            report("\(id) would truncate the committed records \(lost)")
        }
        switch action {
        case .ignore: return
        case .nothingNew: break
        case .append:
            replica.log.append(entries)
            follower.appended(to: replica.log.end, lastEpoch: replica.log.lastEpoch)
            checkIsPrefix(replica.log, of: follower)
        case .truncate(let end):
            replica.log.truncate(to: end)
            follower.truncated(
                to: end, durableEnd: replica.log.durableEnd, lastEpoch: replica.log.lastEpoch)
        case .restart(let start):
            // The logs share nothing, so none of the follower's records can be committed.
            if start > 0 { report("\(id) was made to restart its log at \(start)") }
            replica.log.truncate(to: 0)
            follower.restarted(at: 0, durableEnd: 0)
        case .refuse(let violation):
            report("\(id) refused an honest leader's batches: \(violation)")
        }
        replica.highWatermark = follower.highWatermark
        replica.role = .follower(follower)
        replicas[id] = replica
        startFlush(id)
    }

    /// P6: once a follower has appended in an epoch, all of its log is its leader's.
    private func checkIsPrefix(_ log: SimulatedLog, of follower: PartitionFollower) {
        guard let leader = replicas[follower.leader], case .leader(let core) = leader.role,
            core.leaderEpoch == follower.leaderEpoch, !leader.log.holds(log.entries)
        else { return }
        report("a follower of \(follower.leader) diverges from its leader's log")
    }

    // MARK: Disks

    func startFlush(_ id: NodeID) {
        guard let replica = replicas[id], replica.isUp,
            replica.log.durableEnd < replica.log.end,
            replica.flushes.decide(hasNewRecords: true, now: now) == .start
        else { return }
        replicas[id]?.flushes.started(isLarge: false, now: now)
        // Overlapping flushes complete in any order.
        schedule(
            .flush(
                id, end: replica.log.end, truncations: replica.log.truncations,
                incarnation: replica.incarnation),
            in: randomDelay(200...(!isHealed && chance(5) ? 200_000 : 8_000)))
    }

    func flushed(_ id: NodeID, _ end: Offset, _ truncations: Int) {
        guard var replica = replicas[id], replica.isUp else { return }
        replica.flushes.completed(now: now)
        replica.log.flushed(to: end, truncations: truncations)
        let durableEnd = replica.log.durableEnd
        if case .follower(var follower) = replica.role {
            follower.madeDurable(to: durableEnd)
            replica.role = .follower(follower)
        }
        if chance(20) { replica.checkpoint = min(replica.highWatermark, durableEnd) }
        replicas[id] = replica
        withLeader(id) { [now] leader, _ in leader.madeDurable(to: durableEnd, now: now) }
        startFlush(id)
    }

    // MARK: Brokers

    func crash(_ id: NodeID) {
        guard !isHealed, var replica = replicas[id], replica.isUp else { return }
        replica.isUp = false
        replica.incarnation += 1
        replica.log.crash(using: &generator)
        replica.role = .none
        replica.pending = []
        replica.flushes = FlushPipeline()
        replica.following = StreamEnd()
        replica.streams = [:]
        replica.highWatermark = min(replica.checkpoint, replica.log.end)
        replica.knownAssignment = nil
        if chance(15), mayLoseDisk, replica.log.end > 0 {
            let end = replica.corruption?.offset ?? replica.log.end
            replica.corruption = Corruption(
                offset: Offset(Int64.random(in: 0...max(0, end.rawValue - 1), using: &generator)))
            replica.isIncomplete = true
        } else if chance(15), mayLoseDisk {
            replica.corruption = nil
            replica.log.truncate(to: 0)
            replica.highWatermark = 0
            replica.checkpoint = 0
            replica.isLost = true
            replica.isIncomplete = true
            lostDisks += 1
        }
        replicas[id] = replica
        schedule(.restart(id), in: randomDelay(1_000...700_000))
        // The broker can restart before its crash is detected.
        schedule(.fence(id), in: randomDelay(10_000...300_000))
    }

    /// P1: nothing is lost with the disks of fewer replicas than `min.insync.replicas`.
    private var mayLoseDisk: Bool {
        for id in controller.assignment.isr {
            guard let replica = replicas[id], !replica.isLost, replica.corruption == nil else {
                continue
            }
            replicas[id]?.isIncomplete = false
        }
        return replicas.values.count(where: \.isIncomplete) + 1
            < min(configuration.minInSyncReplicas, replicationFactor)
    }

    func restart(_ id: NodeID) throws {
        guard var replica = replicas[id], !replica.isUp else { return }
        replica.isUp = true
        if replica.isLost { replica.disk = DirectoryID.random(using: &generator) }
        replica.brokerEpoch = try controller.register(id, on: replica.disk)
        // Before it lets itself be unfenced.
        let absence = LogAbsence(
            wasAssignedBefore: true, hasUnusableDirectories: false,
            hasLostDirectories: replica.isLost, mayMetadataBeOlder: false)
        if absence == .lost, brokenRule != .lostDiskIsNotNoticed {
            try controller.report(.online, isLost: true, of: id, epoch: replica.brokerEpoch)
        }
        if let corruption = replica.corruption {
            if brokenRule == .damageIsCutAtOnce {
                truncateLog(&replica, from: corruption.offset)
            } else {
                try controller.report(.corrupt, of: id, epoch: replica.brokerEpoch)
                replica.corruption?.isAcknowledged = true
            }
        }
        replica.isLost = false
        replica.appliedMetadata = 0
        replicas[id] = replica
        announceMetadata()
        try applyMetadata(id, upTo: controller.log.count)
        schedule(.unfence(id, replica.brokerEpoch), in: randomDelay(1_000...100_000))
        startTimers(id)
        if !isHealed { schedule(.crash(id), in: randomDelay(100_000...2_500_000)) }
    }

    func applyMetadata(_ id: NodeID, upTo end: Int) throws {
        guard var replica = replicas[id], replica.isUp, end > replica.appliedMetadata else {
            return
        }
        replica.appliedMetadata = end
        let image = controller.log[end - 1]
        let assignment = image.assignment
        defer { replicas[id]?.knownAssignment = assignment }
        let wasReplica = replica.knownAssignment?.replicas.contains(id) ?? true
        guard assignment.replicas.contains(id) else { return deleteLog(of: id, replica) }
        var configuration = configuration
        configuration.minInSyncReplicas = image.minISR
        if case .leader(let leader) = replica.role, leader.leaderEpoch == assignment.leaderEpoch {
            withLeader(id) { [now] leader, replica in
                replica.appliedMetadata = end
                return leader.update(
                    brokers: image.brokers, configuration: configuration, now: now)
                    + leader.apply(assignment, now: now)
            }
            return
        }
        if wasReplica, replica.knownAssignment?.leaderEpoch == assignment.leaderEpoch {
            replicas[id] = replica
            return
        }
        // The log is unused until it is repaired.
        guard replica.corruption == nil else {
            replicas[id] = replica
            return
        }
        // A new leader epoch resets all state; pending requests get no response.
        replica.pending = []
        replica.role = .none
        if brokenRule == .truncationByHighWatermark {
            replica.log.truncate(to: replica.highWatermark)
        }
        takeRole(id, replica, in: image)
    }

    /// Leads or follows, as the metadata say.
    func takeRole(_ id: NodeID, _ replica: Replica, in image: SimulatedController.Image) {
        var replica = replica
        let assignment = image.assignment
        let log = replica.log
        // Both sides discard the fetch state of earlier epochs.
        replica.followed = [:]
        replica.reportedDurableEnds = [:]
        replica.following.lastSent = nil
        replica.following.fetchID = nil
        lags[id] = nil
        writes[id] = nil
        var configuration = configuration
        configuration.minInSyncReplicas = image.minISR
        if assignment.leader == id {
            let leader = PartitionLeader(
                id: id, assignment: assignment, configuration: configuration,
                brokers: image.brokers, logStartOffset: 0, logEndOffset: log.end,
                durableEnd: log.durableEnd, highWatermark: replica.highWatermark, now: now)
            replica.log.assign(assignment.leaderEpoch)
            replica.role = .leader(leader)
        } else if let leader = assignment.leader {
            replica.role = .follower(
                PartitionFollower(
                    leader: leader, leaderEpoch: assignment.leaderEpoch, logStartOffset: 0,
                    logEndOffset: log.end, durableEnd: log.durableEnd, lastEpoch: log.lastEpoch,
                    highWatermark: replica.highWatermark))
        }
        replicas[id] = replica
        withLeader(id) { [now] leader, _ in leader.start(now: now) }
    }
}
