internal import Configuration
package import Essentials
internal import HashTreeCollections
package import Metadata

/// What the active controller knows of the load, and what it does about it; in memory only.
package struct LoadBalance: Sendable {
    private struct Standing: Equatable, Sendable {
        var epoch: BrokerEpoch
        var isActive: Bool
    }

    package internal(set) var load = ClusterLoad()
    /// The brokers when this was last looked at.
    private var standings: [NodeID: Standing] = [:]
    /// Since when none of them has come, gone, or changed its state.
    private(set) var steadySince: MonotonicTime
    /// The replicas that were chosen for partitions which are on their way there.
    var begun: [TopicPartition: [NodeID]] = [:]
    /// Nothing begins before, as the same would be chosen again that somebody did not want, or that could not be.
    private(set) var restsUntil = MonotonicTime.zero
    /// Why, as the end of a sentence.
    private(set) var restCause = ""
    /// What came of the last look at the load, in a sentence.
    var finding = "The load has not been looked at yet."
    /// Why partitions are on their way, as the end of a sentence.
    var cause = ""
    /// Until when partitions stay where they were moved because of traffic, which comes in bursts at low rates.
    var heldUntil: [TopicPartition: MonotonicTime] = [:]

    /// - Parameter image: says what an earlier controller has begun.
    init(image: MetadataImage, now: MonotonicTime) {
        steadySince = now
        for id in image.reassigned {
            guard let state = image.partition(id), state.isBalancing else { continue }
            begun[id] = state.targetReplicas
        }
    }

    mutating func rest(until time: MonotonicTime, as cause: String) {
        restsUntil = time
        restCause = cause
    }

    mutating func look(at image: MetadataImage, now: MonotonicTime) {
        var standings: [NodeID: Standing] = [:]
        for broker in image.brokers.values {
            standings[broker.id] = Standing(epoch: broker.epoch, isActive: broker.isActive)
        }
        guard standings != self.standings else { return }
        self.standings = standings
        steadySince = now
    }
}

/// The load at one moment: `solve` may take a while, and runs on no event loop.
package struct BalanceProblem: Sendable {
    let image: MetadataImage
    let load: ClusterLoad
    /// Active brokers that get nothing, because they are not ready.
    var unready: Set<NodeID> = []
    /// Partitions that stay where they are for now.
    var held: Set<TopicPartition> = []

    package init(image: MetadataImage, load: ClusterLoad) {
        self.image = image
        self.load = load
    }

    package func solve() -> Balancer.Plan {
        Balancer(brokers: brokers, partitions: partitions).plan()
    }

    /// The moves that give every replica of these brokers to others.
    ///
    /// - Throws: when there is no such broker, or too few would be left for some partition.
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
                        mayMove: state.isMovable && !held.contains(id)))
            }
        }
        return partitions
    }
}

extension PartitionState {
    /// Whether the controller may reassign the partition by itself: it is unpinned, and all its replicas are in sync.
    var isMovable: Bool { !isPinned && !isBeingReassigned && isr.count == replicas.count }
}

extension ControllerState {
    /// How long brokers must have neither come nor gone before partitions move.
    private static let steadyTime = Duration.seconds(20)
    /// A broker that has not told its load for longer is not known well enough.
    private static let maxSilence = Duration.seconds(30)
    /// For how long a partition waits for a broker that died before it had the replica that it was to get.
    private static let patience = Duration.seconds(120)
    /// How long nothing begins after moves were ended before they were done.
    private static let rest = Duration.seconds(600)
    /// How long a partition stays where it was moved because of traffic.
    private static let holdTime = Duration.seconds(300)

    // MARK: What brokers tell

    /// Takes note of a broker's load.
    ///
    /// - Returns: whether it has to tell everything first.
    /// - Throws: `STALE_BROKER_EPOCH`.
    package mutating func takeLoad(
        _ report: LoadReport, now: MonotonicTime
    ) throws(Failure) -> Bool {
        guard image.brokers[report.broker]?.epoch == report.epoch else {
            throw Failure(
                .staleBrokerEpoch,
                "broker \(report.broker) is not registered with epoch \(report.epoch)")
        }
        return balance.load.take(report, image: image, now: now)
    }

    // MARK: Moving partitions

    /// What there is to even out, if the time is right for that.
    package mutating func balanceProblem(now: MonotonicTime) -> BalanceProblem? {
        balance.look(at: image, now: now)
        for (id, replicas) in balance.begun where image.partition(id)?.targetReplicas != replicas {
            balance.begun[id] = nil
            // An operator does not want it, and must not have to say so every second.
            if let state = image.partition(id), state.finalReplicas != replicas {
                restAfterEnd(now: now)
            }
        }
        if image.reassigned.contains(where: { balance.begun[$0] == nil && !waitsInVain($0) }) {
            restAfterOperator(now: now)
        }
        balance.heldUntil = balance.heldUntil.filter { $0.value > now }
        return obstacle(now: now) == nil ? balanceSnapshot : nil
    }

    var balanceSnapshot: BalanceProblem {
        var problem = BalanceProblem(image: image, load: balance.load)
        problem.unready = Set(
            image.activeBrokers.map(\.id).filter { !readiness.mayLead($0, in: image) })
        problem.held = Set(balance.heldUntil.keys)
        return problem
    }

    /// Begins what was worked out for a `balanceProblem`, as far as the partitions are as they were then.
    ///
    /// - Returns: what has begun.
    package mutating func begin(
        _ plan: Balancer.Plan, now: MonotonicTime
    ) throws(Failure) -> ControllerResult<[Balancer.Move]> {
        guard obstacle(now: now) == nil else {
            return MetadataDraft(image: image, options: options).result([])
        }
        balance.finding = plan.finding
        balance.cause = plan.reason.map { ", as \($0)" } ?? ""
        let moves = plan.moves.filter { move in
            guard let topic = image.topicIDs[move.topic] else { return false }
            let id = TopicPartition(topic: topic, partition: move.partition)
            // An operator may have pinned it while the plan was computed.
            return image.partition(id).map { $0.replicas == move.from && !$0.isPinned } ?? false
        }
        if case .uneven(_, .served, _) = plan.reason {
            for move in moves {
                guard let topic = image.topicIDs[move.topic] else { continue }
                balance.heldUntil[TopicPartition(topic: topic, partition: move.partition)] =
                    now + Self.holdTime
            }
        }
        return try start(moves)
    }

    /// Begins reassignments that no operator has asked for.
    ///
    /// - Returns: what has begun.
    mutating func start(
        _ moves: [Balancer.Move]
    ) throws(Failure) -> ControllerResult<[Balancer.Move]> {
        let result = try reassign(
            moves.map {
                ReassignmentRequest(
                    topic: $0.topic, partition: $0.partition, replicas: $0.to, pinning: .keep)
            }, isBalancing: true)
        var begun: [Balancer.Move] = []
        for (move, outcome) in zip(moves, result.reply) where outcome.refusal == nil {
            begun.append(move)
            guard let topic = image.topicIDs[move.topic] else { continue }
            balance.begun[TopicPartition(topic: topic, partition: move.partition)] = move.to
        }
        return result.map { _ in begun }
    }

    /// Gives partitions that were to be moved back the replicas that they had, where a broker that was to get one has
    /// been gone for long, can't use its log, or has no room left for it.
    ///
    /// What an operator has begun is left alone. What can't be ended yet is tried again.
    package mutating func giveUpMoves(now: MonotonicTime) -> ControllerResult<
        [ReassignmentOutcome]
    >? {
        guard !balance.begun.isEmpty, now - balance.steadySince >= Self.patience else {
            return nil
        }
        let stuck = balance.begun.keys.sorted().filter { id in
            guard let state = image.partition(id), state.isBalancing else { return false }
            return state.addingReplicas.contains {
                !image.isActive($0) || state.offlineReplicas.contains($0) || isFull($0)
            }
        }
        guard !stuck.isEmpty else { return nil }
        let wishes = stuck.compactMap { id in
            image.topics[id.topic].map {
                ReassignmentRequest(topic: $0.name, partition: id.partition, replicas: [])
            }
        }
        // They stay in `begun` until the image shows that they have ended.
        guard let result = try? reassign(wishes),
            result.reply.contains(where: { $0.refusal == nil })
        else { return nil }
        restAfterEnd(now: now)
        return result
    }

    private mutating func restAfterEnd(now: MonotonicTime) {
        balance.rest(until: now + Self.rest, as: "moves were ended before they were done")
    }

    /// Leaves partitions for a while where an operator wants them, at metadata levels that can't pin them.
    package mutating func restAfterOperator(now: MonotonicTime) {
        guard image.featureLevel < MetadataFeatures.pinnedPartitions else { return }
        balance.rest(until: now + Self.rest, as: "an operator may have moved partitions")
    }

    /// Whether all that a partition waits for are replicas whose brokers are down, or can't use them.
    private func waitsInVain(_ id: TopicPartition) -> Bool {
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

    // MARK: In words

    /// What is done about the balance now, or why nothing is.
    package func balanceSentence(now: MonotonicTime) -> String {
        let sentence = obstacle(now: now) ?? balance.finding
        let pinned = image.topics.values.reduce(0) { $0 + $1.partitions.count(where: \.isPinned) }
        guard pinned > 0 else { return sentence }
        return
            "\(sentence) \(pinned) partition\(pinned == 1 ? " is" : "s are") pinned, and will not move "
            + "before `millrace partition reassign --release`."
    }

    /// Why nothing may be begun now, as a sentence; `nil` if it may.
    private func obstacle(now: MonotonicTime) -> String? {
        guard image.settings(of: .clusterDefault, node: options.node).autoBalance else {
            return "Nothing moves by itself: auto.balance.enable is false."
        }
        // Brokers that have been gone for long may never come back.
        let isPatient = now - balance.steadySince < Self.patience
        if image.reassigned.contains(where: { isPatient || !waitsInVain($0) }) {
            let own = balance.begun.isEmpty ? "" : balance.cause
            let count = image.reassigned.count
            return
                "\(count) partition\(count == 1 ? " is" : "s are") on the way to other brokers\(own)."
        }
        guard now >= balance.restsUntil else {
            return "Nothing moves for a while, as \(balance.restCause)."
        }
        let brokers = image.brokers.values.sorted { $0.id < $1.id }
        let down = brokers.first { broker in
            guard !broker.isActive else { return false }
            // Nobody misses what it was only to get.
            let promised = image.reassigned.filter { id in
                image.partition(id)?.addingReplicas.contains(broker.id) ?? false
            }
            return image.replicaCount(of: broker.id) > promised.count
        }
        if let down {
            return "Nothing moves while broker \(down.id) is down."
        }
        guard now - balance.steadySince >= Self.steadyTime else {
            return "Nothing moves before brokers have neither come nor gone for "
                + "\(Self.steadyTime.milliseconds / 1_000) seconds."
        }
        let unready = brokers.first {
            $0.isActive && !readiness.mayLead($0.id, in: image) && image.replicaCount(of: $0.id) > 0
        }
        if let unready { return "Nothing moves before broker \(unready.id) is ready." }
        let silent = brokers.first { broker in
            guard broker.isActive else { return false }
            let heardAt = balance.load.heardAt(broker.id, epoch: broker.epoch)
            return heardAt.map { now - $0 > Self.maxSilence } ?? true
        }
        return silent.map { "Nothing moves before broker \($0.id) has told its load." }
    }
}

extension Balancer.Plan {
    fileprivate var finding: String {
        guard let reason else { return "The load is even, and nothing has to move." }
        return moves.isEmpty
            ? "The load is uneven, as \(reason), and no move would make it better."
            : "The load is being evened out, as \(reason)."
    }
}

extension Balancer.Reason: CustomStringConvertible {
    /// Such as "broker 4 has no replicas".
    package var description: String {
        switch self {
        case .fullDisk(let broker): return "the disks of broker \(broker) are nearly full"
        case .uneven(let broker, let measure, let share):
            guard share > -1 else { return "broker \(broker) has no \(measure.words)" }
            let percent = Int(min(abs(share) * 100, 1_000_000).rounded())
            return "broker \(broker) has \(percent) % \(share < 0 ? "fewer" : "more") "
                + "\(measure.words) than the average"
        case .unevenTopic(let topic, let measure):
            return
                "the \(measure == .leaders ? "leaders" : "replicas") of topic \(topic) are spread unevenly"
        }
    }
}

extension Balancer.Measure {
    fileprivate var words: String {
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
