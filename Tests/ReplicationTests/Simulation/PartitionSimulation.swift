import Essentials
import Replication
import SimulationSupport

/// One partition, its replicas on brokers that crash and lose their disks, a lossy network, and a controller.
///
/// Each follower keeps a stream to its leader.
///
/// All of it follows from one seed, and stops at the first broken invariant.
final class PartitionSimulation {
    struct Violation: Error, CustomStringConvertible {
        var seed: UInt64
        var time: MonotonicTime
        var message: String
        /// Nothing wrong was seen, but nothing moved either.
        var isStall = false
        var description: String { "seed \(seed) at \(time): \(message)" }
    }

    enum Event {
        case produce
        case crash(NodeID)
        case restart(NodeID)
        case fence(NodeID)
        case unfence(NodeID, BrokerEpoch)
        case metadata(NodeID, upTo: Int)
        case fetchTimer(NodeID, incarnation: Int)
        case tick(NodeID, incarnation: Int)
        /// Somebody sends fetches in followers' names, with broker epochs of its own invention.
        case forgeFetches
        case forgedFetch(FollowerFetch, to: NodeID)
        /// A follower says something on its stream; nothing, if that is only a beat.
        case word(FollowerWord?, stream: Int)
        /// What a leader says there.
        case reply(LeaderReply, stream: Int)
        /// A follower notices that its stream has ended.
        case streamLost(Int)
        /// A broker can't reach the others, nor they it, but the controller can.
        case cutOff(NodeID)
        case flush(NodeID, end: Offset, truncations: Int)
        case alter(ISRProposal, from: NodeID, incarnation: Int)
        case altered(attempt: UInt64, ISRProposalOutcome, NodeID, LeaderEpoch, incarnation: Int)
        case reassign
        case heal
    }

    struct Pending {
        var end: Offset
        var value: UInt64
        var ackedBefore: Offset
    }

    enum Role {
        case none
        case leader(PartitionLeader)
        case follower(PartitionFollower)
    }

    /// What a broker knows of the damage that it found in its log.
    struct Damage {
        /// From there on nothing can be read.
        var offset: Offset
        /// Whether the controller has answered that it knows.
        var isKnown = false
    }

    struct Replica {
        var log = SimulatedLog()
        /// The log is not used as long as it is damaged; a crashed broker does not know yet.
        var damage: Damage?
        var role = Role.none
        var isUp = true
        var incarnation = 0
        var brokerEpoch = BrokerEpoch.none
        var disk: DirectoryID
        /// Its disk is gone, and no controller knows yet.
        var isLost = false
        /// As long as it was not in sync since its disk was replaced.
        var isIncomplete = false
        var appliedMetadata = 0
        var knownAssignment: PartitionAssignment?
        var highWatermark: Offset = 0
        var checkpoint: Offset = 0
        var pending: [Pending] = []
        var flushing = false
        /// How it follows, by a stream.
        var following = StreamEnd()
        /// The newest stream of each follower, as this broker knows it.
        var streams: [NodeID: Int] = [:]
        /// What followers have told the leader in this epoch by their streams.
        var followed: [NodeID: FollowerPlace] = [:]
        /// Up to where followers have told the leader in this epoch that they have everything durable.
        var told: [NodeID: Offset] = [:]
    }

    let seed: UInt64
    let brokenRule: BrokenRule?
    var generator: SeededGenerator
    var controller: SimulatedController
    var replicas: [NodeID: Replica] = [:]
    /// All brokers; without reassignments each has a replica.
    let ids: [NodeID]
    let replicationFactor: Int
    var now = MonotonicTime(nanoseconds: 1_000_000_000)
    var queue = EventQueue<Event>()
    var configuration: PartitionLeader.Configuration
    var isHealed = false
    var lossPercent: Int
    var maxDelay: Duration
    var streams: [SimulatedStream] = []
    var cutOffUntil: [NodeID: MonotonicTime] = [:]
    var lags: [NodeID: LagWatch] = [:]
    var writes: [NodeID: WriteWatch] = [:]
    /// How long a write may wait for a few followers alone.
    let maxWriteWait: Duration
    /// How much later than a follower's lag allows a leader may notice it.
    let lagTolerance: Duration
    /// Everything any leader ever made readable.
    var committed: [SimulatedLog.Entry] = []
    var acknowledged: [UInt64: Offset] = [:]
    var highestAcknowledged: Offset = 0
    var lastValue: UInt64 = 0
    var elections = 0
    var lostDisks = 0
    var repairs = 0
    /// How often the partition has got other replicas.
    var reassignments = 0
    /// How many questions followers have asked.
    var questions = 0
    /// How often a follower was to leave the ISR although it had hours to catch up.
    var departures = 0
    private var checkedElection = LeaderEpoch.none

    /// - Parameter isReassigned: whether the partition is given other replicas again and again.
    init(seed: UInt64, brokenRule: BrokenRule? = nil, isReassigned: Bool = false) throws {
        self.seed = seed
        self.brokenRule = brokenRule
        generator = SeededGenerator(seed: seed)
        let count = Int.random(in: 2...4, using: &generator)
        replicationFactor = count
        ids = (1...count + (isReassigned ? 2 : 0)).map { NodeID(Int32($0)) }
        let minISR = Int.random(in: 1...3, using: &generator)
        configuration = PartitionLeader.Configuration(
            minInSyncReplicas: minISR,
            maxReplicaLag: .milliseconds(
                [30, 100, 400, 3_600_000].randomElement(using: &generator) ?? 100),
            maxWriteWait: .milliseconds([60, 250].randomElement(using: &generator) ?? 60),
            proposalRetryDelay: .milliseconds(20))
        if brokenRule == .deadStreamsBeat {
            // Otherwise a dead follower has to leave for other reasons, or could lag for longer than the run takes.
            configuration.maxReplicaLag = .milliseconds(400)
            configuration.maxWriteWait = .seconds(3_600)
        }
        maxWriteWait =
            brokenRule == .slowFollowersStay ? .milliseconds(60) : configuration.maxWriteWait
        if brokenRule == .slowFollowersStay {
            // Otherwise they would leave for their lag.
            configuration.maxReplicaLag = .seconds(3_600)
            configuration.maxWriteWait = .seconds(3_600)
        }
        lossPercent = [0, 2, 10, 30].randomElement(using: &generator) ?? 2
        // The two unused draws keep the seeds that tests name valid.
        _ = generator.next()
        maxDelay = .milliseconds([2, 10, 60, 250].randomElement(using: &generator) ?? 10)
        lagTolerance = maxDelay + .milliseconds(120)
        _ = generator.next()
        controller = try SimulatedController(
            replicas: Array(ids[..<count]), spares: Array(ids[count...]), minISR: minISR)
        for id in ids {
            var replica = Replica(disk: SimulatedController.firstDisk(of: id))
            replica.brokerEpoch = controller.epoch(id)
            replicas[id] = replica
            startTimers(id)
        }
        announceMetadata()
        schedule(.produce, in: .milliseconds(5))
        schedule(.forgeFetches, in: .milliseconds(20))
        for id in ids { scheduleNextFault(id) }
        if isReassigned { schedule(.reassign, in: .milliseconds(50)) }
        schedule(.heal, in: .milliseconds(3_000))
    }

    // MARK: Driving

    /// Runs until all has healed and the last record is everywhere.
    func run() throws {
        // What a broken rule has not shown by some time after the last fault it won't show.
        let deadline = now + .seconds(brokenRule == nil ? 30 : 6)
        while let next = queue.popFirst() {
            now = next.time
            try handle(next.event)
            try check()
            if isHealed, isConverged { return }
            guard now < deadline else {
                var stall = violation("no progress after healing: \(status)")
                stall.isStall = true
                throw stall
            }
        }
    }

    func schedule(_ event: Event, in delay: Duration) {
        queue.add(event, at: now + delay)
    }

    func randomDelay(_ range: ClosedRange<Int>) -> Duration {
        .microseconds(Int.random(in: range, using: &generator))
    }

    func chance(_ percent: Int) -> Bool {
        Int.random(in: 0..<100, using: &generator) < percent
    }

    private func scheduleNextFault(_ id: NodeID) {
        schedule(.crash(id), in: randomDelay(100_000...2_500_000))
        // Now and then the controller loses sight of a broker that is well.
        if chance(60) { schedule(.fence(id), in: randomDelay(50_000...3_000_000)) }
        schedule(.cutOff(id), in: randomDelay(50_000...3_000_000))
    }

    func startTimers(_ id: NodeID) {
        guard let incarnation = replicas[id]?.incarnation else { return }
        schedule(.fetchTimer(id, incarnation: incarnation), in: randomDelay(100...5_000))
        schedule(.tick(id, incarnation: incarnation), in: randomDelay(100...20_000))
    }

    func announceMetadata() {
        let end = controller.log.count
        for id in ids where replicas[id]?.isUp == true {
            // A broker can be far behind in its metadata while its data plane works.
            let slowest = !isHealed && chance(10) ? 400_000 : 10_000
            schedule(.metadata(id, upTo: end), in: randomDelay(100...slowest))
        }
    }

    private func handle(_ event: Event) throws {
        switch event {
        case .produce: produce()
        case .crash(let id): crash(id)
        case .restart(let id): try restart(id)
        case .fence(let id):
            guard !isHealed || replicas[id]?.isUp == false else { return }
            controller.fence(id)
            announceMetadata()
            if let replica = replicas[id], replica.isUp {
                schedule(.unfence(id, replica.brokerEpoch), in: randomDelay(10_000...300_000))
            }
        case .unfence(let id, let epoch):
            guard replicas[id]?.isUp == true else { return }
            try controller.unfence(id, epoch: epoch)
            announceMetadata()
        case .metadata(let id, let end): try applyMetadata(id, upTo: end)
        case .fetchTimer(let id, let incarnation):
            guard replicas[id]?.incarnation == incarnation else { return }
            sendFetch(from: id)
            schedule(event, in: randomDelay(500...8_000))
        case .tick(let id, let incarnation):
            guard replicas[id]?.incarnation == incarnation else { return }
            withLeader(id) { [now] leader, _ in leader.tick(now: now) }
            checkLags(of: id)
            checkWrites(of: id)
            schedule(event, in: randomDelay(1_000...20_000))
        case .forgeFetches: forgeFetches()
        case .forgedFetch(let fetch, let id):
            withLeader(id) { [now] leader, replica in
                leader.fetched(fetch, epochEnd: replica.log.epochEnd, now: now).effects
            }
        case .word(let word, let stream): hear(word, on: stream)
        case .reply(let reply, let stream): receive(reply, on: stream)
        case .streamLost(let stream): streamLost(stream)
        case .cutOff(let id): cutOff(id)
        case .flush(let id, let end, let truncations): flushed(id, end, truncations)
        case .alter(let proposal, let id, let incarnation):
            let outcome = try controller.alter(proposal, from: id)
            announceMetadata()
            guard !chance(lossPercent) else { return }
            schedule(
                .altered(
                    attempt: proposal.attempt, outcome, id, proposal.leaderEpoch,
                    incarnation: incarnation), in: randomDelay(50...5_000))
        case .altered(let attempt, let outcome, let id, let epoch, let incarnation):
            guard replicas[id]?.incarnation == incarnation else { return }
            withLeader(id) { [now, brokenRule] leader, _ in
                guard leader.leaderEpoch == epoch else { return [] }
                let believed =
                    brokenRule == .unknownMeansRefused && outcome == .unknown ? .refused : outcome
                return leader.proposalSettled(attempt: attempt, believed, now: now)
            }
        case .reassign: try reassign()
        case .heal: heal()
        }
    }

    private func heal() {
        isHealed = true
        lossPercent = 0
        maxDelay = .milliseconds(5)
        cutOffUntil = [:]
        for id in ids {
            guard let replica = replicas[id] else { continue }
            if replica.isUp {
                schedule(.unfence(id, replica.brokerEpoch), in: .milliseconds(1))
            } else {
                schedule(.restart(id), in: .milliseconds(1))
            }
        }
    }

    // MARK: Checking

    func violation(_ message: String) -> Violation {
        Violation(seed: seed, time: now, message: message)
    }

    private var status: String {
        let logs = ids.map { id in
            guard let replica = replicas[id] else { return "\(id)" }
            return
                "\(id): up \(replica.isUp) lost \(replica.isLost) damaged"
                + " \(replica.damage.map { "from \($0.offset)" } ?? "no") end \(replica.log.end) durable"
                + " \(replica.log.durableEnd) hw \(replica.highWatermark)"
        }
        return "\(controller.assignment), \(logs.joined(separator: "; "))"
    }

    private var isConverged: Bool {
        guard let leader = controller.assignment.leader, let log = replicas[leader]?.log else {
            return false
        }
        let replicas = controller.assignment.replicas
        return controller.assignment.isr.count == replicas.count && Int(log.end.rawValue) > 0
            && !controller.isBeingReassigned
            && replicas.allSatisfy {
                self.replicas[$0]?.log.entries == log.entries
                    && self.replicas[$0]?.highWatermark == log.end
            }
    }

    private func check() throws {
        for id in ids {
            guard let replica = replicas[id] else { continue }
            switch replica.role {
            case .none: break
            case .leader(let leader): leader.checkInvariants()
            case .follower(let follower): follower.checkInvariants()
            }
            // P6, P13: whatever a replica lets read is what was committed.
            let readable = Int(replica.highWatermark.rawValue)
            guard readable <= committed.count else {
                throw violation("\(id) has HW \(readable), committed are \(committed.count)")
            }
            if readable > 0, replica.isUp, replica.damage == nil,
                replica.log.entries.count < readable
                    || replica.log.entries[readable - 1] != committed[readable - 1]
            {
                throw violation("\(id) lets read other records than were committed")
            }
        }
        // P1, P3: the disks of the ISR and the ELR hold everything committed, running or not. One that is
        // lost or damaged can't, but does not lead.
        for id in controller.assignment.isr + controller.assignment.eligibleLeaderReplicas {
            guard let replica = replicas[id], !replica.isLost, replica.damage == nil else {
                continue
            }
            let log = replica.log
            guard Int(log.durableEnd.rawValue) >= committed.count,
                committed.isEmpty || log.entries[committed.count - 1] == committed.last
            else {
                throw violation(
                    "\(id) of \(controller.assignment) lacks committed records: durable"
                        + " \(log.durableEnd) of \(committed.count)")
            }
        }
        // P2: so does each new leader, in full.
        if controller.assignment.leaderEpoch != checkedElection {
            checkedElection = controller.assignment.leaderEpoch
            elections += 1
            // One that died with its disk, or with damage in its log, leads nothing before it registers anew.
            if let leader = controller.assignment.leader, let replica = replicas[leader],
                replica.isUp || !(replica.isLost || replica.damage != nil),
                !replica.log.holds(committed)
            {
                throw violation("elected leader \(leader) lacks committed records")
            }
        }
        if let found { throw violation(found) }
    }

    /// The first thing wrong that was seen while handling an event.
    var found: String?

    func report(_ message: @autoclosure () -> String) {
        if found == nil { found = message() }
    }
}
