import Coordination
import Essentials
import Groups

/// Coordinator failover, and the broker's shell around its coordinator.
extension GroupSimulation {
    private static let notCoordinator = Failure(
        .notCoordinator, "this broker is not the group's coordinator")
    private static let isLoading = Failure(
        .coordinatorLoadInProgress, "the coordinator is loading; retry soon")

    private func coordination(of broker: Int) -> Coordination? {
        guard case .coordinating(let coordination) = brokers[broker].role else { return nil }
        return coordination
    }

    // MARK: Leaders

    func elect() {
        let candidates = brokers.indices.filter {
            brokers[$0].isUp && brokers[$0].pausedUntil <= now
        }
        guard let next = candidates.randomElement(using: &generator) else {
            return schedule(.elect, after: .milliseconds(100))
        }
        let loadingTime = random(5...(isFaulty ? 1_200 : 50))
        for broker in brokers.indices {
            if case .loading = brokers[broker].role { brokers[broker].role = .following }
            guard let old = coordination(of: broker) else { continue }
            // The old leader keeps serving until it learns of the change or its lease expires.
            let delay = broker == next ? 0 : random(0...loadingTime)
            if delay == 0 {
                resign(broker, old.epoch)
            } else {
                schedule(.resign(broker: broker, epoch: old.epoch), after: .milliseconds(delay))
            }
        }
        offsetsLog.elect(survivors: random(0...(offsetsLog.end - offsetsLog.highWatermark)))
        lastCommit = now
        leader = next
        logEvent("broker \(next) leads in epoch \(offsetsLog.epoch)")
        brokers[next].role = .loading(epoch: offsetsLog.epoch)
        schedule(
            .load(broker: next, epoch: offsetsLog.epoch), after: .milliseconds(loadingTime))
    }

    func load(_ broker: Int, _ epoch: Int) {
        guard brokers[broker].isUp, epoch == offsetsLog.epoch,
            case .loading(epoch: epoch) = brokers[broker].role
        else { return }
        for other in brokers.indices {
            if let old = coordination(of: other) { brokers[other].role = .deposed(old) }
        }
        var groups = GroupCoordinator(
            settings: settings, topics: topics[brokers[broker].metadataVersion],
            seed: generator.next())
        do {
            let compacted = chance(0.5) ? random(0...offsetsLog.highWatermark) : 0
            for record in try offsetsLog.read(compacted: compacted) { groups.replay(record) }
        } catch {
            checker.fail("a record can't be read: \(error)")
        }
        let (time, wallClock) = clocks(of: broker)
        let output = groups.finishLoading(now: time, wallClock: wallClock)
        let coordination = Coordination(epoch: epoch, groups: groups, end: offsetsLog.end)
        brokers[broker].role = .coordinating(coordination)
        logEvent("broker \(broker) coordinates")
        execute(output, of: coordination, at: broker)
    }

    /// The broker learns that it is no longer the leader.
    func resign(_ broker: Int, _ epoch: Int) {
        let old: Coordination
        switch brokers[broker].role {
        case .coordinating(let coordination), .deposed(let coordination): old = coordination
        case .following, .loading: return
        }
        guard old.epoch == epoch else { return }
        logEvent("broker \(broker) resigns")
        brokers[broker].role = .following
        for (_, link) in old.streams.sorted(by: { $0.value < $1.value }) {
            links[link].stream = nil
            reply(.event(.ended(Self.notCoordinator)), on: link)
        }
        for (_, caller) in old.callers.sorted(by: { $0.key.number < $1.key.number }) {
            reply(.response(call: caller.call, .failure(Self.notCoordinator)), on: caller.link)
        }
    }

    // MARK: Steps

    private func clocks(of broker: Int) -> (MonotonicTime, Int64) {
        let start: Int64 = 1_700_000_000_000
        return (
            now + brokers[broker].clockLead,
            start + now.nanoseconds / 1_000_000 + brokers[broker].wallClockLead
        )
    }

    func step(_ input: GroupInput, at broker: Int) {
        guard let coordination = coordination(of: broker) else { return }
        let (time, wallClock) = clocks(of: broker)
        logEvent("broker \(broker) receives \(input)")
        let output = coordination.groups.step(input, now: time, wallClock: wallClock)
        execute(output, of: coordination, at: broker)
    }

    private func execute(_ output: GroupOutput, of coordination: Coordination, at broker: Int) {
        coordination.groups.checkInvariants()
        for record in output.records { logEvent("    \(record)") }
        if !output.records.isEmpty {
            if coordination.epoch == offsetsLog.epoch {
                offsetsLog.append(output.records)
                coordination.end = offsetsLog.end
                lastCommit = max(lastCommit, now + commitDelay())
                schedule(.commit(end: offsetsLog.end, epoch: coordination.epoch), at: lastCommit)
            } else {
                // The replicas follow another leader: this is never committed.
                coordination.end = .max
            }
        }
        coordination.held.append(Coordination.Held(end: coordination.end, output: output))
        release(coordination)
        if let deadline = coordination.groups.nextDeadline {
            let time = max(now, deadline - brokers[broker].clockLead)
            guard time < coordination.nextTick else { return }
            coordination.nextTick = time
            schedule(.tick(broker: broker, epoch: coordination.epoch), at: time)
        }
    }

    private func commitDelay() -> Duration {
        isFaulty && chance(plan.delayRate)
            ? .milliseconds(random(5...700)) : .microseconds(random(200...3_000))
    }

    func commit(_ end: Int, _ epoch: Int) {
        guard epoch == offsetsLog.epoch else { return }
        offsetsLog.commit(upTo: end)
        guard let coordination = coordination(of: leader) else { return }
        coordination.committed = end
        release(coordination)
    }

    func tick(_ broker: Int, _ epoch: Int) {
        guard let coordination = coordination(of: broker), coordination.epoch == epoch else {
            return
        }
        coordination.nextTick = .distantFuture
        step(.tick, at: broker)
    }

    private func release(_ coordination: Coordination) {
        while let next = coordination.held.first,
            next.end <= coordination.committed || brokenRule == .respondBeforeCommit
        {
            coordination.held.removeFirst()
            for (call, result) in next.output.responses {
                respond(call, result.map { .groups($0) }, of: coordination)
            }
            if let (call, offsets) = next.offsets {
                respond(call, .success(.offsets(offsets)), of: coordination)
            }
            for (stream, event) in next.output.events {
                guard let link = coordination.streams[stream] else { continue }
                if case .ended = event {
                    coordination.streams[stream] = nil
                    links[link].stream = nil
                }
                reply(.event(event), on: link)
            }
        }
    }

    private func respond(
        _ call: PendingRequestID, _ result: Result<GroupWorkDone, Failure>,
        of coordination: Coordination
    ) {
        if let outsider = outsiderCalls.removeValue(forKey: call) {
            handleResponse(outsider, result)
        } else if let caller = coordination.callers.removeValue(forKey: call) {
            reply(.response(call: caller.call, result), on: caller.link)
        }
    }

    // MARK: Requests

    private func rejection(by broker: Int) -> Failure {
        if case .loading = brokers[broker].role { return Self.isLoading }
        return Self.notCoordinator
    }

    func join(_ request: MemberHeartbeat, releasesAtOnce: Bool, on link: Int) {
        let broker = links[link].broker
        guard let coordination = coordination(of: broker) else {
            return reply(.event(.ended(rejection(by: broker))), on: link)
        }
        callCount += 1
        let stream = MemberStream(callCount)
        coordination.streams[stream] = link
        links[link].stream = stream
        links[link].idleTimeout = request.sessionTimeout ?? settings.sessionTimeout
        schedule(.checkIdleTimeout(link: link), after: links[link].idleTimeout)
        step(.join(request, stream, revokesImmediately: releasesAtOnce), at: broker)
    }

    func endStream(of link: Int, isGone: Bool) {
        guard let stream = links[link].stream else { return }
        links[link].stream = nil
        let broker = links[link].broker
        guard let coordination = coordination(of: broker),
            coordination.streams.removeValue(forKey: stream) != nil
        else { return }
        step(.streamEnded(stream, isGone: isGone), at: broker)
    }

    func perform(_ work: GroupWork, _ number: Int, on link: Int) {
        let broker = links[link].broker
        guard let coordination = coordination(of: broker) else {
            return reply(.response(call: number, .failure(rejection(by: broker))), on: link)
        }
        callCount += 1
        let call = PendingRequestID(callCount)
        coordination.callers[call] = (link, number)
        switch work {
        case .heartbeat(let request): step(.heartbeat(request, call), at: broker)
        case .commit(let request): step(.commit(request, call), at: broker)
        case .leave(let group, let member):
            step(.leave(group: group, member: member, instance: nil, call), at: broker)
        case .classicJoin(let request): step(.classicJoin(request, call), at: broker)
        case .classicSync(let request): step(.classicSync(request, call), at: broker)
        case .classicHeartbeat(let id): step(.classicHeartbeat(id, call), at: broker)
        case .fetchOffsets(let group):
            // The coordinator's offsets may not be committed in the log yet.
            coordination.held.append(
                Coordination.Held(
                    end: coordination.end, offsets: (call, coordination.groups.offsets(of: group))))
            release(coordination)
        }
    }
}
