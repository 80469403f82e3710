import Essentials
import Replication
import SimulationSupport

/// A deterministic simulation of one partition, with crashes, lost disks, a lossy network and a controller.
///
/// Each follower keeps a stream to its leader. A run stops at the first violated invariant.
final class PartitionSimulation {
    struct Violation: Error, CustomStringConvertible {
        var seed: UInt64
        var time: MonotonicTime
        var message: String
        /// Whether this is a liveness failure and not a safety violation.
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
        /// An attacker sends fetches with followers' ids and forged broker epochs.
        case forgeFetches
        case forgedFetch(FollowerFetch, to: NodeID)
        /// A follower's message on its stream; `nil` for a heartbeat.
        case update(FollowerUpdate?, stream: Int)
        /// A leader's message on a stream.
        case reply(LeaderReply, stream: Int)
        /// A follower notices that its stream has ended.
        case streamLost(Int)
        /// A broker is partitioned from the other brokers, but not from the controller.
        case isolate(NodeID)
        case flush(NodeID, end: Offset, truncations: Int, incarnation: Int)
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

    /// The corruption that a broker has found in its log.
    struct Corruption {
        /// The first unreadable offset.
        var offset: Offset
        /// Whether the controller has acknowledged it.
        var isAcknowledged = false
    }

    struct Replica {
        var log = SimulatedLog()
        /// A corrupt log is not used; a crashed broker has not detected it yet.
        var corruption: Corruption?
        var role = Role.none
        var isUp = true
        var incarnation = 0
        var brokerEpoch = BrokerEpoch.none
        var disk: DirectoryID
        /// Its disk is gone, and no controller knows yet.
        var isLost = false
        /// Whether it has not been in sync since its disk was replaced.
        var isIncomplete = false
        var appliedMetadata = 0
        var knownAssignment: PartitionAssignment?
        var highWatermark: Offset = 0
        var checkpoint: Offset = 0
        var pending: [Pending] = []
        var flushes = FlushPipeline()
        /// Its stream to the leader.
        var following = StreamEnd()
        /// The newest stream of each follower, as this broker knows it.
        var streams: [NodeID: Int] = [:]
        /// The followers' stream state in this leader epoch.
        var followed: [NodeID: FollowerStreamState] = [:]
        /// The durable ends that followers have reported in this leader epoch.
        var reportedDurableEnds: [NodeID: Offset] = [:]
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
    var isolatedUntil: [NodeID: MonotonicTime] = [:]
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
    /// The number of reassignments.
    var reassignments = 0
    /// The number of fetches sent.
    var fetchCount = 0
    /// The responses with records that followed another to the same fetch.
    var streamedResponses = 0
    /// The number of ISR removals before the lag time had expired.
    var earlyISRRemovals = 0
    private var checkedElection = LeaderEpoch.none

    /// - Parameter isReassigned: whether the partition is reassigned repeatedly.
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
        // A broken rule that has not shown soon after the last fault never will.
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
        // Occasionally the controller fences a healthy broker.
        if chance(60) { schedule(.fence(id), in: randomDelay(50_000...3_000_000)) }
        schedule(.isolate(id), in: randomDelay(50_000...3_000_000))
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
        case .update(let update, let stream): handleUpdate(update, on: stream)
        case .reply(let reply, let stream): receive(reply, on: stream)
        case .streamLost(let stream): streamLost(stream)
        case .isolate(let id): isolate(id)
        case .flush(let id, let end, let truncations, let incarnation):
            if replicas[id]?.incarnation == incarnation { flushed(id, end, truncations) }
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
                return leader.proposalCompleted(attempt: attempt, believed, now: now)
            }
        case .reassign: try reassign()
        case .heal: heal()
        }
    }

    private func heal() {
        isHealed = true
        lossPercent = 0
        maxDelay = .milliseconds(5)
        isolatedUntil = [:]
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
                "\(id): up \(replica.isUp) lost \(replica.isLost) corrupt"
                + " \(replica.corruption.map { "from \($0.offset)" } ?? "no") end \(replica.log.end) durable"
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
            // P6, P13: a replica exposes only committed records.
            let readable = Int(replica.highWatermark.rawValue)
            guard readable <= committed.count else {
                throw violation("\(id) has HW \(readable), committed are \(committed.count)")
            }
            if readable > 0, replica.isUp, replica.corruption == nil,
                replica.log.entries.count < readable
                    || replica.log.entries[readable - 1] != committed[readable - 1]
            {
                throw violation("\(id) exposes records that differ from the committed ones")
            }
        }
        // P1, P3: the disks of the ISR and ELR hold all committed records, running or not. A lost or corrupt one
        // cannot, but does not lead.
        for id in controller.assignment.isr + controller.assignment.eligibleLeaderReplicas {
            guard let replica = replicas[id], !replica.isLost, replica.corruption == nil else {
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
            // A broker that died with a lost disk or a corrupt log leads nothing before it registers again.
            if let leader = controller.assignment.leader, let replica = replicas[leader],
                replica.isUp || !(replica.isLost || replica.corruption != nil),
                !replica.log.holds(committed)
            {
                throw violation("elected leader \(leader) lacks committed records")
            }
        }
        if let found { throw violation(found) }
    }

    /// The first violation seen while handling an event.
    var found: String?

    func report(_ message: @autoclosure () -> String) {
        if found == nil { found = message() }
    }
}
