import Essentials
import Raft

/// Fault injection and recovery.
extension Simulator {
    func injectFault() {
        guard let id = ids.randomElement(using: &generator), let replica = replicas[id] else {
            return
        }
        // Faults on the leader matter most, so it is chosen more often.
        let leader = ids.first { replicas[$0]?.node?.leader == $0 }
        let victim = chance(0.4) ? replicas[leader ?? id] ?? replica : replica
        if chance(plan.wipeRate) {
            wipe(victim)
            return
        }
        if chance(plan.lossRate) {
            if chance(0.5) { reformat(victim) } else { loseTail(of: victim) }
            return
        }
        switch Int.random(in: 0..<9, using: &generator) {
        case 0, 1: isolate(around: victim.id, both: true)
        case 2: isolate(around: victim.id, both: false)
        case 3: splitNetwork()
        case 4:
            logEvent("pause \(victim.id)")
            pausedUntil[victim.id] =
                now + .milliseconds(Int.random(in: 100...6_000, using: &generator))
        case 5: crash(victim, losingPower: false)
        case 6: crash(victim, losingPower: true)
        case 7:
            logEvent("crash soon \(victim.id)")
            victim.effectsUntilCrash = Int.random(in: 0...3, using: &generator)
        default:
            if chance(0.2) {
                for id in ids {
                    if let replica = replicas[id] { crash(replica, losingPower: true) }
                }
            } else {
                logEvent("resign \(victim.id)")
                victim.step(.resign, now: now)
                execute(victim.id)
            }
        }
    }

    private func isolate(around id: NodeID, both: Bool) {
        let outbound = Set(ids.filter { $0 != id }.map { Link(from: id, to: $0) })
        let inbound = Set(ids.filter { $0 != id }.map { Link(from: $0, to: id) })
        let links = both ? outbound.union(inbound) : chance(0.5) ? outbound : inbound
        addPartition(links)
        guard chance(0.5) else { return }
        // The connections of a process that died break on both sides.
        for peer in ids where peer != id {
            let lost = Packet(from: id, to: peer, run: 0, content: .connectionLost)
            schedule(.arrive(lost), after: networkDelay())
        }
    }

    private func splitNetwork() {
        let side = Set(ids.filter { _ in chance(0.5) })
        addPartition(
            Set(
                ids.flatMap { from in
                    ids.filter { side.contains($0) != side.contains(from) }
                        .map { Link(from: from, to: $0) }
                }))
    }

    private func addPartition(_ links: Set<Link>) {
        lastPartition += 1
        logEvent("partition \(lastPartition) \(links.count)")
        networkPartitions[lastPartition] = links
        schedule(
            .healPartition(lastPartition),
            after: .milliseconds(Int.random(in: 100...8_000, using: &generator)))
    }

    private func crash(_ replica: SimulatedReplica, losingPower: Bool) {
        guard replica.isUp else { return }
        logEvent("crash \(replica.id) \(losingPower)")
        if losingPower {
            let unsynced = replica.disk.endOffset - replica.disk.durableEnd
            replica.losePower(
                survivors: Int.random(in: 0...unsynced, using: &generator),
                electionSurvives: chance(0.5))
        } else {
            replica.kill()
        }
        scheduleRestart(replica)
    }

    /// Restarts a stopped replica after a delay.
    func scheduleRestart(_ replica: SimulatedReplica) {
        guard starting.insert(replica.id).inserted else { return }
        pausedUntil[replica.id] = nil
        for peer in ids where peer != replica.id && chance(0.7) {
            let lost = Packet(from: replica.id, to: peer, run: 0, content: .connectionLost)
            schedule(.arrive(lost), after: .microseconds(200))
        }
        schedule(
            .start(replica.id),
            after: .milliseconds(Int.random(in: 5...4_000, using: &generator)))
    }

    // MARK: - Permanent disk loss

    /// Puts an empty disk in the place of the replica's, if enough voters keep theirs.
    private func wipe(_ replica: SimulatedReplica) {
        guard possibleVoters.allSatisfy({ survives($0, without: replica.id) }) else { return }
        logEvent("wipe \(replica.id)")
        replica.kill()
        checker.removedDisks[replica.key] = replica.disk
        replica.disk = ReplicaStorage(
            directory: .random(using: &generator), bootstrapVoters: nil)
        scheduleRestart(replica)
    }

    /// Wipes the replica's disk and formats it with its old ids, if enough voters keep theirs.
    ///
    /// That takes longer than the check-quorum timeout. A disk formatted for a single-voter quorum would start a new
    /// cluster.
    private func reformat(_ replica: SimulatedReplica) {
        guard replica.config.isDurable, replica.disk.bootstrapVoters?.count != 1,
            possibleVoters.allSatisfy({ survives($0, without: replica.id) })
        else { return }
        logEvent("format \(replica.id)")
        replica.kill()
        checker.forget(replica)
        replica.disk = ReplicaStorage(
            directory: replica.disk.directory, bootstrapVoters: replica.disk.bootstrapVoters)
        let time = Duration.milliseconds(Int.random(in: 6_000...9_000, using: &generator))
        formattingUntil[replica.id] = now + time
        pausedUntil[replica.id] = nil
        starting.insert(replica.id)
        schedule(.start(replica.id), after: time)
    }

    /// Removes acknowledged records, if enough voters keep theirs.
    private func loseTail(of replica: SimulatedReplica) {
        guard replica.isUp, replica.config.isDurable,
            possibleVoters.allSatisfy({ survives($0, without: replica.id) })
        else { return }
        let end = replica.disk.endOffset
        logEvent("lose the tail of \(replica.id), which ends at \(end)")
        replica.kill()
        checker.removedDisks[replica.key] = replica.disk
        replica.disk.loseTail(from: end - Int.random(in: 1...20, using: &generator))
        scheduleRestart(replica)
    }

    /// Every voter set that is in force, or may come into force again.
    private var possibleVoters: [VoterSet] {
        checker.possibleVoters
            + ids.compactMap { replicas[$0]?.disk.votersInForce }
    }

    /// Whether a majority of these voters still has intact disks.
    func survives(_ voters: VoterSet, without lost: NodeID? = nil) -> Bool {
        let left = voters.voters.count { voter in
            guard voter.id != lost, let replica = replicas[voter.id] else { return false }
            return replica.key == voter.key && replica.disk.isIntact
        }
        return left >= voters.majority
    }
}
