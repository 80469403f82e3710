import Configuration
import Essentials
import HashTreeCollections
import Metadata
import Testing

@testable import Controller

/// A controller's state, its log and its clock, with every command checked as it commits.
struct TestCluster {
    var state: ControllerState
    var now = MonotonicTime.zero
    private(set) var log: [MetadataRecord] = []
    private var incarnations: UInt64 = 0
    /// Drops the last batches of multi-batch changes, and fails the controller over.
    var batchLoss: SeededGenerator?
    private(set) var batchLossCount = 0
    /// Bytes of the records in the largest batch so far.
    private(set) var largestBatch = 0

    /// The default flush policy that brokers register with.
    var flushPolicy: FlushPolicy? = .commit

    static let id = "test-cluster"

    init(seed: UInt64 = 1, _ configure: (inout ControllerOptions) -> Void = { _ in }) {
        var options = ControllerOptions(clusterID: Self.id, controllers: [100])
        configure(&options)
        state = ControllerState(
            image: MetadataImage(), options: options, now: now,
            generator: SeededGenerator(seed: seed))
    }

    /// Creates a cluster with active brokers 1 through `brokers`.
    init(brokers: Int, _ configure: (inout ControllerOptions) -> Void = { _ in }) throws {
        self.init(configure)
        for id in 1...brokers { try start(NodeID(Int32(id))) }
    }

    var image: MetadataImage { state.image }

    /// Sets the level of the metadata's records, with every node known to support it.
    mutating func raiseLevel(to level: Int32, saltKey: [UInt8]? = nil) throws {
        var reportedLevels = ReportedLevels(voters: [100: MetadataFeatures.supported])
        for broker in image.brokers.keys {
            reportedLevels.observers[broker] = MetadataFeatures.supported
        }
        commit(
            try state.updateFeatures(
                [FeatureUpdate(name: MetadataFeatures.metadataVersion, level: level)],
                reported: reportedLevels,
                saltKey: saltKey)
        )
    }

    @discardableResult
    mutating func commit<Reply>(_ result: ControllerResult<Reply>) -> Reply {
        var committed = state.image
        for (number, batch) in result.batches.enumerated() {
            if number > 0, losesBatches() {
                batchLossCount += 1
                do { try failOver() } catch {
                    Issue.record("no image after losing batches: \(error)")
                }
                return result.reply
            }
            let before = committed
            for record in batch {
                do {
                    try committed.apply(record, at: committed.nextOffset)
                } catch {
                    Issue.record("\(record) does not apply: \(error)")
                }
            }
            log += batch
            largestBatch = max(largestBatch, batch.reduce(0) { $0 + $1.encoded().count })
            checkInvariants(from: before, to: committed, state.options)
        }
        state.applySpeculatively(result)
        #expect(state.image == committed)
        checkElections(state.image)
        return result.reply
    }

    /// Commits only these batches, and fails over.
    mutating func commitAndFailOver(_ batches: [[MetadataRecord]]) throws {
        for batch in batches {
            let before = try replayed()
            log += batch
            checkInvariants(from: before, to: try replayed(), state.options)
        }
        try failOver()
    }

    /// The same cluster with other limits.
    mutating func limitBatches(to bytes: Int) {
        var options = state.options
        options.maxBatchBytes = bytes
        state = ControllerState(
            image: image, options: options, now: now, generator: state.generator)
    }

    private mutating func losesBatches() -> Bool {
        guard var generator = batchLoss else { return false }
        defer { batchLoss = generator }
        return Int.random(in: 0..<4, using: &generator) == 0
    }

    /// Replaces the controller with one that has only the log.
    mutating func failOver() throws {
        state = ControllerState(
            image: try replayed(), options: state.options, now: now, generator: state.generator)
        commit(state.activate())
    }

    /// The image that a node gets from the log.
    func replayed() throws -> MetadataImage {
        var image = MetadataImage()
        for (offset, record) in log.enumerated() {
            try image.apply(
                try MetadataRecord(decoding: record.encoded()), at: Offset(Int64(offset)))
        }
        return image
    }

    // MARK: Brokers

    mutating func request(
        _ id: NodeID, rack: String? = nil, previous: BrokerEpoch = .none,
        directories: [DirectoryID]? = nil, levels: ClosedRange<Int32> = MetadataFeatures.supported
    ) -> RegistrationRequest {
        incarnations += 1
        return RegistrationRequest(
            clusterID: Self.id, broker: id, incarnation: UniqueID(high: 7, low: incarnations),
            host: "localhost", port: 9000 + Int(id.rawValue), rack: rack,
            directories: directories ?? [
                DirectoryID(high: 9, low: UInt64(truncatingIfNeeded: id.rawValue))
            ],
            previousEpoch: previous, flushPolicy: flushPolicy, maxFeatureLevel: levels.upperBound,
            minFeatureLevel: levels.lowerBound)
    }

    @discardableResult
    mutating func register(_ request: RegistrationRequest) throws -> BrokerEpoch {
        let result = try state.registerBroker(request, now: now)
        return commit(result).epoch
    }

    @discardableResult
    mutating func heartbeat(
        _ id: NodeID, applied: Offset? = nil, wantsFence: Bool = false, wantsShutdown: Bool = false
    ) throws -> HeartbeatReply {
        let result = try state.heartbeat(
            HeartbeatRequest(
                broker: id, epoch: epoch(id), appliedOffset: applied ?? image.nextOffset,
                wantsFence: wantsFence, wantsShutdown: wantsShutdown), now: now)
        return commit(result)
    }

    /// Registers the broker without a clean shutdown, and unfences it.
    mutating func start(
        _ id: NodeID, rack: String? = nil, previous: BrokerEpoch = .none,
        directories: [DirectoryID]? = nil, levels: ClosedRange<Int32> = MetadataFeatures.supported
    ) throws {
        try register(
            request(
                id, rack: rack, previous: previous, directories: directories, levels: levels))
        try heartbeat(id)
    }

    /// Simulates a crash that the controller detects at once.
    mutating func kill(_ id: NodeID) {
        if let result = state.fenceDeadBroker(id, epoch: epoch(id)) { commit(result) }
    }

    /// Runs a controlled shutdown to completion.
    mutating func stop(_ id: NodeID) throws {
        while try !heartbeat(id, wantsShutdown: true).shouldShutDown {
            for other in image.activeBrokers { try heartbeat(other.id) }
        }
    }

    mutating func expireSessions() {
        while let result = state.expireSessions(now: now) { commit(result) }
    }

    /// Advances time, with regular session checks and heartbeats from `alive`.
    mutating func pass(_ duration: Duration, alive: [NodeID] = []) throws {
        let end = now + duration
        while now < end {
            now = min(now + .milliseconds(100), end)
            for id in alive { try heartbeat(id) }
            expireSessions()
            commit(state.electByLogComparison(now: now))
        }
    }

    func epoch(_ id: NodeID) -> BrokerEpoch { image.brokers[id]?.epoch ?? .none }
    func isFenced(_ id: NodeID) -> Bool? { image.brokers[id]?.fenced }

    /// Reports the broker's replicas of these partitions as being in this state.
    @discardableResult
    mutating func report(
        _ broker: NodeID, _ state: ReplicaReport.State?, isLost: Bool = false,
        logEnd: LogEnd? = nil, _ partitions: [TopicPartition]
    ) throws -> ReplicaReportReply {
        let result = try self.state.reportReplicas(
            ReplicaReport(
                broker: broker, epoch: epoch(broker),
                replicas: partitions.map {
                    .init(id: $0, state: state, isLost: isLost, logEnd: logEnd)
                }))
        return commit(result)
    }

    @discardableResult
    mutating func report(
        _ broker: NodeID, _ state: ReplicaReport.State?, isLost: Bool = false,
        logEnd: LogEnd? = nil, _ topic: String
    ) throws -> ReplicaReportReply {
        let id = try #require(image.topicIDs[topic])
        return try report(
            broker, state, isLost: isLost, logEnd: logEnd,
            [TopicPartition(topic: id, partition: 0)])
    }

    // MARK: Topics

    @discardableResult
    mutating func create(
        _ name: String, partitions: Int = 0, replicas: Int = 0, configs: [String: String] = [:],
        assignments: [[NodeID]] = []
    ) throws -> TopicID {
        let result = try state.createTopic(
            NewTopic(
                name: name, partitions: partitions, replicationFactor: replicas,
                configs: configs, assignments: assignments))
        return commit(result).id
    }

    func partition(_ topic: String, _ number: Int32 = 0) throws -> PartitionState {
        let id = try #require(image.topicIDs[topic])
        return try #require(image.partition(TopicPartition(topic: id, partition: number)))
    }

    /// Proposes an ISR as the leader, with valid values for whatever is not given.
    func alter(
        _ topic: String, _ number: Int32 = 0, isr: [NodeID], by broker: NodeID? = nil,
        leaderEpoch: LeaderEpoch? = nil, partitionEpoch: PartitionEpoch? = nil,
        memberEpochs: [NodeID: BrokerEpoch] = [:]
    ) throws -> ControllerResult<[AlterPartitionOutcome]> {
        let id = try #require(image.topicIDs[topic])
        let now = try partition(topic, number)
        let leader = try broker ?? #require(now.leader)
        return try state.alterPartition(
            AlterPartitionRequest(
                broker: leader, epoch: epoch(leader),
                changes: [
                    .init(
                        id: TopicPartition(topic: id, partition: number),
                        leaderEpoch: leaderEpoch ?? now.leaderEpoch,
                        partitionEpoch: partitionEpoch ?? now.partitionEpoch,
                        isr: isr.map { .init(broker: $0, epoch: memberEpochs[$0] ?? epoch($0)) })
                ]))
    }

    /// The error of the first outcome.
    mutating func alterError(
        _ result: ControllerResult<[AlterPartitionOutcome]>
    ) -> ErrorCode? {
        commit(result).first?.error
    }
}

/// Checks C3 and C7 to C9 across two successive images.
///
/// The checks of C8 include that an offline replica is a replica, and neither leads nor is in the ISR.
func checkInvariants(from old: MetadataImage, to new: MetadataImage, _ options: ControllerOptions) {
    for topic in new.topics.values {
        for (number, state) in topic.partitions.enumerated() {
            var name: String { "\(topic.name)-\(number): \(state)" }
            check(state.violatedInvariant == nil, "C8 \(name)")
            let minimum = new.minInSyncReplicas(
                topic: topic.name, replicas: state.originalReplicas.count)
            if state.isr.count >= minimum {
                check(state.eligibleLeaderReplicas.isEmpty, "C8 \(name)")
            }
            check(state.isr.allSatisfy { new.brokers[$0]?.fenced == false }, "C3 \(name)")
            check(state.leader != nil || state.isr.isEmpty, "an ISR without a leader: \(name)")

            let id = TopicPartition(topic: topic.id, partition: Int32(number))
            guard let before = old.partition(id), before != state else { continue }
            check(state.partitionEpoch > before.partitionEpoch, "C7 \(name)")
            check(state.leaderEpoch >= before.leaderEpoch, "C7 \(name)")
            let taken = before.replicas.filter { !state.replicas.contains($0) }
            if !taken.isEmpty {
                check(state.leaderEpoch > before.leaderEpoch, "C7 \(name) lost \(taken)")
                // C13, unless only replicas that were being added are removed.
                let isAbandoned = taken.allSatisfy(before.addingReplicas.contains)
                check(
                    isAbandoned || state.isr == state.replicas, "C13 \(name) after \(before)")
                check(
                    state.isr.count >= min(minimum, before.isr.count),
                    "C13 too few in sync: \(name) after \(before)")
            }
            guard state.leader != before.leader else { continue }
            check(state.leaderEpoch > before.leaderEpoch, "C7 \(name)")
            guard let leader = state.leader else { continue }
            check(new.isActive(leader), "C9 \(name)")
            check(!state.offlineReplicas.contains(leader), "C9 \(name)")
            // A replica that completes a reassignment by joining the ISR may lead at once: it has all records (P11).
            let isClean =
                (before.isr + before.eligibleLeaderReplicas).contains(leader)
                || before.isBeingReassigned && !taken.isEmpty && state.isr == state.replicas
            let allowed = new.settings(of: .topic(topic.name), node: options.node)
                .allowsUncleanElection
            check(isClean || allowed, "C9, C10 \(name) after \(before)")
        }
    }
}

/// Checks that no partition is leaderless while an eligible replica is live, unless logs must be compared.
func checkElections(_ image: MetadataImage) {
    for topic in image.topics.values {
        for (number, state) in topic.partitions.enumerated() where state.leader == nil {
            let isStuck = state.eligibleLeaderReplicas.contains {
                image.isActive($0) && !state.offlineReplicas.contains($0)
                    && (!state.unprovenReplicas.contains($0)
                        || state.eligibleLeaderReplicas.count == 1)
            }
            check(!isStuck, "leaderless for no reason: \(topic.name)-\(number): \(state)")
        }
    }
}

/// A cheaper `#expect` for hot paths.
private func check(_ condition: Bool, _ message: @autoclosure () -> String) {
    if !condition { Issue.record("\(message())") }
}

/// Returns the error code that `body` throws.
func thrownErrorCode(_ body: () throws -> Void) -> ErrorCode? {
    do {
        try body()
        return nil
    } catch let error as Failure {
        return error.code
    } catch {
        Issue.record("unexpected error \(error)")
        return nil
    }
}
