import Essentials

@testable import Groups

/// A consumer process in a group.
///
/// It processes records, commits them, revokes partitions on request, and stops when its lease expires: one session
/// timeout after sending the last request that got a response.
final class SimulatedClient {
    enum Kind {
        /// Like the client library: a stream keeps the member alive and delivers its assignment.
        case stream(releasesAtOnce: Bool)
        /// Like Kafka's clients since KIP-848.
        case heartbeats
        /// Like Kafka's clients with the classic protocol.
        case classic
    }

    /// A partition that the member may read.
    struct Holding {
        /// `nil` until the member knows the committed offset.
        var position: Int64?
        var committed: Int64?
        var since: MonotonicTime
        /// The records being processed: their end offset, and when the handler finishes.
        var batch: (end: Int64, doneAt: MonotonicTime)?
        /// Set during revocation: no new records are started, and the current ones are dropped at this time.
        var dropAt: MonotonicTime?
    }

    struct Commit {
        var call: Int
        var sentAt: MonotonicTime
        var entries: [(partition: TopicPartition, offset: Int64, attempt: Int)]
    }

    /// A heartbeat, or a streaming member's report of its partitions.
    struct Report {
        var call: Int
        var sentAt: MonotonicTime
        var epoch: Int32
        var owned: [TopicPartition]
    }

    let number: Int
    let group: String
    let kind: Kind
    /// Survives a restart.
    let instance: String?
    let topicNames: [String]
    let pattern: String
    unowned let simulation: GroupSimulation

    /// Incremented on each restart.
    var run = 0
    var isRunning = false
    /// The deadline of a graceful shutdown in progress.
    var leavesBy: MonotonicTime?
    var pausedUntil = MonotonicTime.zero
    var member = ""
    /// 0 while it is not a member.
    var epoch: Int32 = 0
    var holdings: [TopicPartition: Holding] = [:]
    var leaseEnd = MonotonicTime.zero
    /// When the coordinator may fence the member for not confirming a revocation.
    var revocationDeadline = MonotonicTime.distantFuture
    /// The stream ended without a status, so the member may have been removed; no records are started meanwhile.
    var mayBeRemoved = false

    var link: Int?
    var retryAt = MonotonicTime.zero
    var stream = Stream.closed
    var round = Round.outside
    /// The latest version of the topic metadata that a classic member has seen.
    var topicsVersion = 0
    /// The version for which this member, as the leader, computed the assignment.
    var assignedVersion: Int?
    /// The topics that it joined with, and the assignment that it received.
    var joinedNames: [String] = []
    var lastAssignment: [ConsumerProtocol.Partitions] = []
    var lastPing = MonotonicTime.zero
    var connectedAt = MonotonicTime.zero
    /// The send time of the latest request that got a response.
    var lastContact = MonotonicTime.zero
    var commit: Commit?
    var report: Report?
    var lastReport = MonotonicTime.zero
    var lastCommit = MonotonicTime.zero
    var fetch: (call: Int, sentAt: MonotonicTime)?
    /// Whether the member must report its partitions.
    var needsReport = false
    private var callCount = 0

    enum Stream: Equatable {
        case closed
        case requested(at: MonotonicTime)
        case open
    }

    init(number: Int, in simulation: GroupSimulation) {
        self.number = number
        self.simulation = simulation
        group = "group-\(simulation.random(0...simulation.plan.groupCount - 1))"
        kind =
            switch simulation.random(0...8) {
            case _ where simulation.chance(simulation.plan.classicRate): .classic
            case 0...5: .stream(releasesAtOnce: false)
            case 6: .stream(releasesAtOnce: true)
            default: .heartbeats
            }
        // Two classic processes with one instance id would fence each other forever.
        let shared = if case .classic = kind { "classic-\(number)" } else { "\(number / 2)" }
        instance = simulation.chance(0.3) ? "instance-\(shared)" : nil
        pattern = simulation.chance(0.3) ? "topic-[0-9]" : ""
        let names = (0..<simulation.plan.topicCount).map { "topic-\($0)" }
        let subscribesToSubset = simulation.chance(0.3)
        topicNames =
            pattern.isEmpty
            ? names.filter { _ in !subscribesToSubset || simulation.chance(0.7) } : []
    }

    var now: MonotonicTime { simulation.now }
    var sessionTimeout: Duration { simulation.plan.sessionTimeout }
    var hasStream: Bool { if case .stream = kind { true } else { false } }
    var isClassic: Bool { if case .classic = kind { true } else { false } }
    var releasesAtOnce: Bool {
        if case .stream(let releasesAtOnce) = kind { releasesAtOnce } else { false }
    }

    func subscribes(to topic: String) -> Bool {
        topicNames.contains(topic) || !pattern.isEmpty
    }

    func key(_ partition: TopicPartition) -> GroupChecker.Key {
        GroupChecker.Key(group: group, partition: partition)
    }

    /// Whether the client may start processing records of the partition now.
    func reads(_ partition: TopicPartition) -> Bool {
        guard isRunning, !mayBeRemoved, isLeaseValid, let holding = holdings[partition] else {
            return false
        }
        return holding.dropAt.map { now < $0 } ?? true
    }

    var isLeaseValid: Bool { now < min(leaseEnd, revocationDeadline) }

    func nextCall() -> Int {
        callCount += 1
        return callCount
    }

    // MARK: Lifecycle

    func start() {
        run += 1
        isRunning = true
        leavesBy = nil
        pausedUntil = .zero
        member = isClassic ? "" : "member-\(number)-\(run)"
        forgetGroup()
        forgetLink()
        simulation.logEvent("client \(number) starts as \(member), \(kind) \(instance ?? "")")
    }

    /// The client's periodic work.
    func act() {
        checkLease()
        if link == nil, now >= retryAt {
            link = simulation.connect(self)
            connectedAt = now
        }
        if let link { sendDueRequests(on: link) }
        work()
        revokePartitions()
        if leavesBy != nil { leave() }
    }

    /// The coordinator may have given the member's partitions to others.
    func checkLease() {
        if epoch > 0, !isLeaseValid {
            simulation.logEvent("\(member) has lost its lease")
            startOver()
        }
    }

    /// The client has lost its membership and rejoins.
    func startOver() {
        leaveLink()
        forgetGroup()
        round = .outside
    }

    private func forgetGroup() {
        epoch = 0
        holdings = [:]
        mayBeRemoved = false
        leaseEnd = .zero
        revocationDeadline = .distantFuture
    }

    private func forgetLink() {
        link = nil
        stream = .closed
        report = nil
        commit = nil
        fetch = nil
        needsReport = true
        if case .reading = round { return }
        round = .outside
    }

    /// The connection ended without a status.
    func lostLink() {
        simulation.logEvent("client \(number) has lost its connection")
        if stream != .closed, epoch > 0 { mayBeRemoved = true }
        forgetLink()
        retryAt = now + .milliseconds(simulation.random(0...200))
    }

    /// The connection has gone silent.
    ///
    /// The coordinator may see it close and consider the member dead.
    func abandonLink() {
        guard let link else { return }
        lostLink()
        simulation.close(link)
    }

    /// Closes a connection after an error response; the lease stays valid.
    func leaveLink() {
        guard let link else { return }
        forgetLink()
        simulation.close(link)
    }

    private func leave() {
        guard holdings.isEmpty, commit == nil else { return }
        if let link, epoch > 0 { simulation.send(.call(nextCall(), leaveRequest()), on: link) }
        leaveLink()
        simulation.logEvent("\(member) has left")
        isRunning = false
        simulation.schedule(
            .startClient(number), after: .milliseconds(simulation.random(10...4_000)))
    }

    // MARK: Records

    private func work() {
        for partition in holdings.keys.sorted() {
            guard var holding = holdings[partition], let position = holding.position else {
                continue
            }
            if let batch = holding.batch, batch.doneAt <= now {
                holding.position = batch.end
                holding.batch = nil
                simulation.checker.finished(key(partition), upTo: batch.end)
            }
            let end = simulation.highWatermarks[partition] ?? 0
            if holding.batch == nil, holding.dropAt == nil, leavesBy == nil, reads(partition),
                position < end
            {
                let isSlow =
                    simulation.isFaulty && simulation.chance(simulation.plan.slowHandlerRate)
                let time = isSlow ? simulation.random(1_000...8_000) : simulation.random(0...60)
                holding.batch = (
                    min(end, (holding.position ?? 0) + Int64(simulation.random(1...300))),
                    now + .milliseconds(time)
                )
            }
            holdings[partition] = holding
        }
    }

    func entriesToCommit() -> [(partition: TopicPartition, offset: Int64)] {
        holdings.keys.sorted().compactMap { partition in
            guard let holding = holdings[partition], let position = holding.position,
                position > holding.committed ?? 0, isKnown(partition)
            else { return nil }
            return (partition, position)
        }
    }

    private func isKnown(_ partition: TopicPartition) -> Bool {
        simulation.topics.last?.topic(partition.topic) != nil
    }

    /// Releases revoked partitions once their records are processed.
    private func revokePartitions() {
        for partition in holdings.keys.sorted() {
            guard let holding = holdings[partition], let dropAt = holding.dropAt ?? leavesBy else {
                continue
            }
            let isDone =
                holding.batch == nil
                && (holding.position ?? 0 <= holding.committed ?? 0 || !isKnown(partition))
            if isDone || now >= dropAt { holdings[partition] = nil }
        }
    }

    /// Applies an assignment from the coordinator.
    ///
    /// - Parameter contact: the earliest time at which the coordinator may have started the rebalance timeout, since
    ///   the assignment may have been delayed in a socket.
    func take(_ partitions: [TopicPartition], contact: MonotonicTime) {
        let wanted = Set(partitions)
        let revokeTimeout = max(simulation.plan.rebalanceTimeout, sessionTimeout)
        simulation.logEvent("\(member) has \(partitions.sorted())")
        for partition in holdings.keys.sorted() where !wanted.contains(partition) {
            needsReport = true
            if releasesAtOnce {
                holdings[partition] = nil
            } else if holdings[partition]?.dropAt == nil {
                holdings[partition]?.dropAt = contact + revokeTimeout / 6 * 4
                revocationDeadline = min(revocationDeadline, contact + revokeTimeout / 6 * 5)
            }
        }
        for partition in partitions.sorted() {
            simulation.checkOwner(self, of: partition)
            if holdings[partition] == nil {
                holdings[partition] = Holding(since: now)
            } else {
                holdings[partition]?.dropAt = nil
            }
        }
    }

    func begin(_ partition: TopicPartition, at committed: Int64?) {
        // The offsets of a deleted topic are gone.
        if isKnown(partition) {
            simulation.checker.began(key(partition), at: committed, by: member)
        }
        holdings[partition]?.position = committed ?? 0
        holdings[partition]?.committed = committed
    }
}
