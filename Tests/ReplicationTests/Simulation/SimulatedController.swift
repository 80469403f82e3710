import Configuration
import Controller
import Essentials
import HashTreeCollections
import Metadata
import Replication

/// The real controller logic for one partition, with a metadata log that brokers follow.
///
/// Sessions expire immediately, so the simulation decides when a broker is fenced.
struct SimulatedController {
    /// What a broker knows once it has applied the metadata log up to some point.
    struct Image {
        var assignment: PartitionAssignment
        var brokers: [NodeID: BrokerStatus]
        var minISR: Int
    }

    /// The state after each decision.
    private(set) var log: [Image] = []
    private var state: ControllerState
    private var id = TopicPartition(topic: .zero, partition: 0)
    private var incarnations: UInt64 = 0

    /// - Parameter spares: brokers that have no replica at first.
    init(replicas: [NodeID], spares: [NodeID] = [], minISR: Int) throws {
        var options = ControllerOptions(clusterID: "simulation")
        options.initialMetadataLevel = MetadataFeatures.supported.upperBound
        options.node.brokerSessionTimeout = .zero
        // No disk goes back to an earlier state here.
        options.node.eligibleLeaderWait = .zero
        state = ControllerState(
            image: MetadataImage(), options: options, now: .zero,
            generator: SeededGenerator(seed: 1))
        state.applySpeculatively(state.activate())
        for replica in replicas + spares {
            let epoch = try register(replica, on: Self.firstDisk(of: replica))
            try unfence(replica, epoch: epoch)
        }
        let minISR = min(minISR, replicas.count)
        let topic = try state.createTopic(
            NewTopic(
                name: "t", configs: ["min.insync.replicas": "\(minISR)"], assignments: [replicas]))
        id.topic = topic.reply.id
        commit(topic)
    }

    static func firstDisk(of broker: NodeID) -> DirectoryID {
        DirectoryID(high: 1, low: UInt64(broker.rawValue))
    }

    var assignment: PartitionAssignment {
        let partition = state.image.partition(id)
        return PartitionAssignment(
            replicas: partition?.replicas ?? [], isr: partition?.isr ?? [],
            eligibleLeaderReplicas: partition?.eligibleLeaderReplicas ?? [],
            offlineReplicas: partition?.offlineReplicas ?? [],
            addingReplicas: partition?.addingReplicas ?? [], leader: partition?.leader,
            leaderEpoch: partition?.leaderEpoch ?? .none,
            partitionEpoch: partition?.partitionEpoch ?? 0)
    }

    func epoch(_ broker: NodeID) -> BrokerEpoch { state.image.brokers[broker]?.epoch ?? .none }

    /// A new incarnation, without proof of a clean stop.
    mutating func register(_ broker: NodeID, on disk: DirectoryID) throws -> BrokerEpoch {
        incarnations += 1
        let result = try state.registerBroker(
            RegistrationRequest(
                clusterID: "simulation", broker: broker,
                incarnation: UniqueID(high: 2, low: incarnations), host: "h", port: 1,
                directories: [disk], flushPolicy: .commit,
                maxFeatureLevel: MetadataFeatures.supported.upperBound, minFeatureLevel: 1),
            now: .zero)
        commit(result)
        return result.reply.epoch
    }

    mutating func fence(_ broker: NodeID) {
        if let result = state.fenceDeadBroker(broker, epoch: epoch(broker)) { commit(result) }
    }

    mutating func unfence(_ broker: NodeID, epoch: BrokerEpoch) throws {
        // A late call of a process that has ended.
        guard self.epoch(broker) == epoch else { return }
        commit(
            try state.heartbeat(
                HeartbeatRequest(
                    broker: broker, epoch: epoch, appliedOffset: state.image.nextOffset),
                now: .zero))
    }

    mutating func alter(
        _ proposal: ISRProposal, from broker: NodeID
    ) throws -> ISRProposalOutcome {
        let change = AlterPartitionRequest.Change(
            id: id, leaderEpoch: proposal.leaderEpoch, partitionEpoch: proposal.partitionEpoch,
            isr: proposal.isr.map { .init(broker: $0.id, epoch: $0.brokerEpoch) })
        let result = try state.alterPartition(
            AlterPartitionRequest(broker: broker, epoch: epoch(broker), changes: [change]))
        commit(result)
        switch result.reply.first?.error {
        case nil:
            return .accepted(
                isr: assignment.isr, leaderEpoch: assignment.leaderEpoch,
                partitionEpoch: assignment.partitionEpoch)
        case .ineligibleReplica: return .refused
        case .some: return .outdated
        }
    }

    /// Applies a broker's report on its replica.
    mutating func report(
        _ replica: ReplicaReport.State, isLost: Bool = false, of broker: NodeID,
        epoch: BrokerEpoch
    ) throws {
        guard self.epoch(broker) == epoch else { return }
        commit(
            try state.reportReplicas(
                ReplicaReport(
                    broker: broker, epoch: epoch,
                    replicas: [.init(id: id, state: replica, isLost: isLost)])))
    }

    var isBeingReassigned: Bool { state.image.partition(id)?.isBeingReassigned ?? false }

    /// Starts a reassignment; an empty list cancels it.
    mutating func reassign(to replicas: [NodeID]) throws {
        commit(
            try state.reassign([
                ReassignmentRequest(topic: "t", partition: 0, replicas: replicas)
            ]))
    }

    /// Breaks C13: the new replicas count as if they had everything.
    mutating func replaceAtOnce(by replicas: [NodeID]) throws {
        let isr = replicas.filter(state.image.isActive)
        guard let leader = isr.first else { return }
        var image = state.image
        try image.apply(
            .partitionChange(
                PartitionChange(
                    id: id, replicas: replicas, isr: isr, eligibleLeaderReplicas: [],
                    leader: .broker(leader), offlineReplicas: [])), at: image.nextOffset)
        state = ControllerState(
            image: image, options: state.options, now: .zero, generator: state.generator)
        recordImage()
    }

    private mutating func commit<Reply>(_ result: ControllerResult<Reply>) {
        state.applySpeculatively(result)
        recordImage()
    }

    private mutating func recordImage() {
        let settled = state.image.partition(id)?.originalReplicas.count ?? 0
        log.append(
            Image(
                assignment: assignment,
                brokers: Dictionary(
                    uniqueKeysWithValues: state.image.brokers.values.map {
                        ($0.id, BrokerStatus(epoch: $0.epoch, isActive: $0.isActive))
                    }),
                minISR: state.image.minInSyncReplicas(topic: "t", replicas: settled)))
    }
}
