import Configuration
package import Essentials
import HashTreeCollections
package import Metadata

/// The active controller's load balancing state; in memory only.
package struct LoadBalance: Sendable {
    private struct BrokerSnapshot: Equatable, Sendable {
        var epoch: BrokerEpoch
        var isActive: Bool
    }

    package internal(set) var load = ClusterLoad()
    /// The brokers as of the last check.
    private var brokerSnapshots: [NodeID: BrokerSnapshot] = [:]
    /// When a broker last joined, left or changed its state.
    private(set) var stableSince: MonotonicTime
    /// The target replicas of the moves that the controller has started.
    var activeMoves: [TopicPartition: [NodeID]] = [:]
    /// No move starts before this time, or the plan would repeat moves that were canceled or failed.
    private(set) var pausedUntil = MonotonicTime.zero
    /// The reason for the pause, as a clause.
    private(set) var pauseReason = ""
    /// The result of the last balance check, as a sentence.
    var lastCheckSummary = "The load has not been checked yet."
    /// The reason for the moves in progress, as the end of a sentence.
    var moveReason = ""
    /// How long partitions that were moved for their traffic stay put, since light traffic is bursty.
    var cooldownDeadlines: [TopicPartition: MonotonicTime] = [:]

    /// - Parameter image: has the moves that an earlier controller started.
    init(image: MetadataImage, now: MonotonicTime) {
        stableSince = now
        for id in image.reassigningPartitions {
            guard let state = image.partition(id), state.isBalancing else { continue }
            activeMoves[id] = state.targetReplicas
        }
    }

    mutating func pause(until time: MonotonicTime, because cause: String) {
        pausedUntil = time
        pauseReason = cause
    }

    mutating func trackBrokers(in image: MetadataImage, now: MonotonicTime) {
        var brokerSnapshots: [NodeID: BrokerSnapshot] = [:]
        for broker in image.brokers.values {
            brokerSnapshots[broker.id] = BrokerSnapshot(
                epoch: broker.epoch, isActive: broker.isActive)
        }
        guard brokerSnapshots != self.brokerSnapshots else { return }
        self.brokerSnapshots = brokerSnapshots
        stableSince = now
    }
}

/// A snapshot of the cluster's load; `solve` is slow and must not run on an event loop.
package struct BalanceProblem: Sendable {
    let image: MetadataImage
    let load: ClusterLoad
    /// Active brokers that get no replicas because they are not ready.
    var unready: Set<NodeID> = []
    /// Partitions that stay where they are for now.
    var partitionsInCooldown: Set<TopicPartition> = []

    package init(image: MetadataImage, load: ClusterLoad) {
        self.image = image
        self.load = load
    }

    package func solve() -> Balancer.Plan {
        Balancer(brokers: brokers, partitions: partitions).plan()
    }

    /// Returns the moves that take every replica off these brokers.
    ///
    /// - Throws: if a broker is unknown, or too few would be left for some partition.
    package func drain(_ drained: Set<NodeID>) throws(Failure) -> [ReassignmentPlanner.Move] {
        for id in drained.sorted() where image.brokers[id] == nil {
            throw Failure(.invalidRequest, "the cluster has no broker \(id)")
        }
        return try ReassignmentPlanner(brokers: brokers, partitions: partitions).drain(drained)
    }

    var brokers: [ReassignmentPlanner.Broker] {
        image.brokers.values.map { broker in
            ReassignmentPlanner.Broker(
                id: broker.id, rack: broker.rack,
                takesReplicas: broker.isActive && !image.isCordoned(broker.id)
                    && !unready.contains(broker.id),
                disks: load.disks(of: broker.id))
        }
    }

    private var partitions: [ReassignmentPlanner.Partition] {
        var partitions: [ReassignmentPlanner.Partition] = []
        for topic in image.topics.values {
            for (number, state) in topic.partitions.enumerated() {
                let id = TopicPartition(topic: topic.id, partition: Int32(number))
                partitions.append(
                    ReassignmentPlanner.Partition(
                        topic: topic.name, number: id.partition, replicas: state.finalReplicas,
                        load: load.load(of: id),
                        mayMove: state.isMovable && !partitionsInCooldown.contains(id)))
            }
        }
        return partitions
    }
}

extension PartitionState {
    /// Whether the controller may reassign the partition automatically (C18: pinned partitions stay).
    var isMovable: Bool { !isPinned && !isBeingReassigned && isr.count == replicas.count }
}

extension ControllerState {
    /// How long the set of brokers must be stable before partitions move.
    private static let stabilityPeriod = Duration.seconds(20)
    /// A broker's load report is stale after this time.
    private static let maxReportAge = Duration.seconds(30)
    /// How long a move waits for a destination broker that has failed.
    private static let stuckMoveTimeout = Duration.seconds(120)
    /// How long balancing pauses after moves were canceled.
    private static let pauseDuration = Duration.seconds(600)
    /// How long a partition stays put after it was moved for its traffic.
    private static let moveCooldown = Duration.seconds(300)

    // MARK: Load reports

    /// Records a broker's load report.
    ///
    /// - Returns: whether the broker must send a complete report first.
    /// - Throws: `STALE_BROKER_EPOCH`.
    package mutating func recordLoad(
        _ report: LoadReport, now: MonotonicTime
    ) throws(Failure) -> Bool {
        guard image.brokers[report.broker]?.epoch == report.epoch else {
            throw Failure(
                .staleBrokerEpoch,
                "broker \(report.broker) is not registered with epoch \(report.epoch)")
        }
        return balance.load.record(report, image: image, now: now)
    }

    // MARK: Moving partitions

    /// Returns the load to balance; `nil` if no moves may start now.
    package mutating func balanceProblem(now: MonotonicTime) -> BalanceProblem? {
        balance.trackBrokers(in: image, now: now)
        for (id, replicas) in balance.activeMoves
        where image.partition(id)?.targetReplicas != replicas {
            balance.activeMoves[id] = nil
            // An operator has canceled or replaced the move, and should not have to do so again at once.
            if let state = image.partition(id), state.finalReplicas != replicas {
                pauseAfterCancellation(now: now)
            }
        }
        if image.reassigningPartitions.contains(where: {
            balance.activeMoves[$0] == nil && !isStuck($0)
        }) {
            pauseAfterManualMove(now: now)
        }
        balance.cooldownDeadlines = balance.cooldownDeadlines.filter { $0.value > now }
        return blockingReason(now: now) == nil ? balanceSnapshot : nil
    }

    var balanceSnapshot: BalanceProblem {
        var problem = BalanceProblem(image: image, load: balance.load)
        problem.unready = Set(
            image.activeBrokers.map(\.id).filter { !readiness.mayLead($0, in: image) })
        problem.partitionsInCooldown = Set(balance.cooldownDeadlines.keys)
        return problem
    }

    /// Starts the moves of a plan whose partitions have not changed since it was computed.
    ///
    /// - Returns: the moves that have started.
    package mutating func startPlan(
        _ plan: Balancer.Plan, now: MonotonicTime
    ) throws(Failure) -> ControllerResult<[Balancer.Move]> {
        guard blockingReason(now: now) == nil else {
            return MetadataChangeBuilder(image: image, options: options).result([])
        }
        balance.lastCheckSummary = plan.summary
        balance.moveReason = plan.reason.map { " because \($0)" } ?? ""
        let moves = plan.moves.filter { move in
            guard let topic = image.topicIDs[move.topic] else { return false }
            let id = TopicPartition(topic: topic, partition: move.partition)
            // An operator may have pinned it while the plan was computed.
            return image.partition(id).map { $0.replicas == move.from && !$0.isPinned } ?? false
        }
        if case .uneven(_, .served, _) = plan.reason {
            for move in moves {
                guard let topic = image.topicIDs[move.topic] else { continue }
                balance.cooldownDeadlines[TopicPartition(topic: topic, partition: move.partition)] =
                    now + Self.moveCooldown
            }
        }
        return try start(moves)
    }

    /// Starts automatic reassignments, and returns those that were accepted.
    mutating func start(
        _ moves: [Balancer.Move]
    ) throws(Failure) -> ControllerResult<[Balancer.Move]> {
        let result = try reassign(
            moves.map {
                ReassignmentRequest(
                    topic: $0.topic, partition: $0.partition, replicas: $0.to, pinning: .keep)
            }, isBalancing: true)
        var started: [Balancer.Move] = []
        for (move, outcome) in zip(moves, result.reply) where outcome.failure == nil {
            started.append(move)
            guard let topic = image.topicIDs[move.topic] else { continue }
            balance.activeMoves[TopicPartition(topic: topic, partition: move.partition)] = move.to
        }
        return result.map { _ in started }
    }

    /// Cancels automatic moves whose destination broker has long been down, cannot use the log, or is full.
    ///
    /// An operator's reassignments are left alone. A move that cannot be canceled yet is retried by the next call.
    package mutating func cancelStuckMoves(now: MonotonicTime) -> ControllerResult<
        [ReassignmentOutcome]
    >? {
        guard !balance.activeMoves.isEmpty, now - balance.stableSince >= Self.stuckMoveTimeout
        else {
            return nil
        }
        let stuck = balance.activeMoves.keys.sorted().filter { id in
            guard let state = image.partition(id), state.isBalancing else { return false }
            return state.addingReplicas.contains {
                !image.isActive($0) || state.offlineReplicas.contains($0) || isFull($0)
            }
        }
        guard !stuck.isEmpty else { return nil }
        let requests = stuck.compactMap { id in
            image.topics[id.topic].map {
                ReassignmentRequest(topic: $0.name, partition: id.partition, replicas: [])
            }
        }
        // They stay in `activeMoves` until the image shows that they have ended.
        guard let result = try? reassign(requests),
            result.reply.contains(where: { $0.failure == nil })
        else { return nil }
        pauseAfterCancellation(now: now)
        return result
    }

    private mutating func pauseAfterCancellation(now: MonotonicTime) {
        balance.pause(until: now + Self.pauseDuration, because: "moves were canceled")
    }

    /// Pauses balancing after an operator's reassignment, at metadata levels that cannot pin partitions.
    package mutating func pauseAfterManualMove(now: MonotonicTime) {
        guard image.featureLevel < MetadataFeatures.pinnedPartitions else { return }
        balance.pause(
            until: now + Self.pauseDuration, because: "an operator may have moved partitions")
    }

    /// Whether a reassignment waits only for replicas that are offline or whose brokers are down.
    private func isStuck(_ id: TopicPartition) -> Bool {
        guard let state = image.partition(id) else { return false }
        let missing = state.addingReplicas.filter { !state.isr.contains($0) }
        return !missing.isEmpty
            && missing.allSatisfy {
                !image.isActive($0) || state.offlineReplicas.contains($0)
            }
    }

    func isFull(_ broker: NodeID) -> Bool {
        let disks = balance.load.disks(of: broker)
        return !disks.isEmpty && disks.allSatisfy { $0.free < $0.total / 20 }
    }

    // MARK: Status

    /// Describes what the balancer is doing, or why it is idle.
    package func balancerStatus(now: MonotonicTime) -> String {
        let sentence = blockingReason(now: now) ?? balance.lastCheckSummary
        let pinned = image.topics.values.reduce(0) { $0 + $1.partitions.count(where: \.isPinned) }
        guard pinned > 0 else { return sentence }
        return
            "\(sentence) \(pinned) partition\(pinned == 1 ? " is" : "s are") pinned and will not move "
            + "until `millrace partition reassign --unpin`."
    }

    /// Returns why no moves may start now, as a sentence; `nil` if they may.
    ///
    /// C15: automatic moves start only while nothing else moves and the brokers are stable.
    private func blockingReason(now: MonotonicTime) -> String? {
        guard image.settings(of: .clusterDefault, node: options.node).autoBalance else {
            return "Automatic balancing is disabled: auto.balance.enable is false."
        }
        // A broker that has long been down may never return, so moves to it do not block balancing forever.
        let isWithinTimeout = now - balance.stableSince < Self.stuckMoveTimeout
        if image.reassigningPartitions.contains(where: { isWithinTimeout || !isStuck($0) }) {
            let own = balance.activeMoves.isEmpty ? "" : balance.moveReason
            let count = image.reassigningPartitions.count
            return
                "\(count) partition\(count == 1 ? " is" : "s are") being reassigned\(own)."
        }
        guard now >= balance.pausedUntil else {
            return "Balancing is paused because \(balance.pauseReason)."
        }
        let brokers = image.brokers.values.sorted { $0.id < $1.id }
        let down = brokers.first { broker in
            guard !broker.isActive else { return false }
            // Replicas that were only being added to it do not count.
            let incoming = image.reassigningPartitions.filter { id in
                image.partition(id)?.addingReplicas.contains(broker.id) ?? false
            }
            return image.replicaCount(of: broker.id) > incoming.count
        }
        if let down {
            return "Balancing is paused while broker \(down.id) is down."
        }
        guard now - balance.stableSince >= Self.stabilityPeriod else {
            return "Balancing is paused until no broker has joined or left for "
                + "\(Self.stabilityPeriod.milliseconds / 1_000) seconds."
        }
        let unready = brokers.first {
            $0.isActive && !readiness.mayLead($0.id, in: image) && image.replicaCount(of: $0.id) > 0
        }
        if let unready { return "Balancing is paused until broker \(unready.id) is ready." }
        let unreported = brokers.first { broker in
            guard broker.isActive else { return false }
            let reportedAt = balance.load.reportedAt(broker.id, epoch: broker.epoch)
            return reportedAt.map { now - $0 > Self.maxReportAge } ?? true
        }
        return unreported.map { "Balancing is paused until broker \($0.id) has reported its load." }
    }
}

extension Balancer.Plan {
    fileprivate var summary: String {
        guard let reason else { return "The load is balanced." }
        return moves.isEmpty
            ? "The load is unbalanced because \(reason), but no move would improve it."
            : "The load is being rebalanced because \(reason)."
    }
}

extension Balancer.Reason: CustomStringConvertible {
    /// Such as "broker 4 has no replicas".
    package var description: String {
        switch self {
        case .fullDisk(let broker): return "the disks of broker \(broker) are nearly full"
        case .uneven(let broker, let measure, let share):
            guard share > -1 else { return "broker \(broker) has no \(measure.label)" }
            let percent = Int(min(abs(share) * 100, 1_000_000).rounded())
            return "broker \(broker) has \(percent) % \(share < 0 ? "fewer" : "more") "
                + "\(measure.label) than the average"
        case .unevenTopic(let topic, let measure):
            return
                "the \(measure == .leaders ? "leaders" : "replicas") of topic \(topic) are spread unevenly"
        }
    }
}

extension Balancer.Measure {
    fileprivate var label: String {
        switch self {
        case .size: "bytes on disk"
        case .written: "bytes to write"
        case .served: "bytes to serve as a leader"
        case .requests: "requests"
        case .replicas: "replicas"
        case .leaders: "partitions to lead"
        }
    }
}
