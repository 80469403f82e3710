import Essentials
import HashTreeCollections
import Metadata

/// Collects the records of one command, and applies each to a copy of the image so that later steps see it.
struct MetadataChangeBuilder {
    private(set) var image: MetadataImage
    /// All but the last are full.
    private(set) var batches: [[MetadataRecord]] = [[]]
    private(set) var elections: [Election] = []
    /// Whether a new batch may start when the current one is full.
    ///
    /// Set it only where the intermediate state is valid, because later batches can be lost.
    var maySplit = false
    /// The reason recorded for leader changes that have no more specific one.
    var reason = ElectionReason.requested
    /// A broker that is treated as inactive regardless of the image.
    var deactivatingBroker: NodeID?

    private let options: ControllerOptions
    private let readiness: BrokerReadiness
    /// An upper bound on the size of the last batch.
    private var batchBytes = 0

    /// - Parameter readiness: ranks election candidates; by default only the replica order counts.
    init(
        image: MetadataImage, options: ControllerOptions,
        readiness: BrokerReadiness = BrokerReadiness()
    ) {
        self.readiness = readiness
        self.image = image
        self.options = options
    }

    /// Offset that the next record will get.
    var nextOffset: Offset { image.nextOffset }

    /// Whether the last batch is within the size limit.
    var fitsInBatch: Bool { batchBytes <= options.maxBatchBytes }

    mutating func append(_ record: MetadataRecord) {
        do {
            try image.apply(record, at: image.nextOffset)
        } catch {
            // The record was built against this very image, so a failure is a bug.
            invariant(
                false, "the controller generated a record that does not apply: \(record): \(error)")
        }
        let bytes = record.maxEncodedBytes
        if maySplit { startBatchIfNeeded(for: bytes) }
        batches[batches.count - 1].append(record)
        batchBytes += bytes
    }

    private mutating func startBatchIfNeeded(for bytes: Int) {
        guard batchBytes > 0, batchBytes + bytes > options.maxBatchBytes else { return }
        batches.append([])
        batchBytes = 0
    }

    /// Appends records that must be in the same batch.
    mutating func append(_ records: [MetadataRecord]) {
        if maySplit { startBatchIfNeeded(for: records.reduce(0) { $0 + $1.maxEncodedBytes }) }
        let wasSplitAllowed = maySplit
        maySplit = false
        for record in records { append(record) }
        maySplit = wasSplitAllowed
    }

    /// Recomputes a partition's ISR, ELR and leader, and appends any change; see `PartitionLeaderElection`.
    mutating func reconcile(
        _ id: TopicPartition, _ adjust: (inout PartitionLeaderElection) -> Void = { _ in }
    ) {
        // Holding the topic here would force a copy of its partition list on the next change.
        guard let name = image.topics[id.topic]?.name, let state = image.partition(id) else {
            return
        }
        var update = PartitionLeaderElection(
            id: id, state: state,
            minInSyncReplicas: image.minInSyncReplicas(
                topic: name, replicas: state.originalReplicas.count))
        adjust(&update)
        guard
            let result = update.change(
                readiness: readiness, isActive: { $0 != deactivatingBroker && image.isActive($0) })
        else { return }
        var change = result.change
        let kind = result.election
        let reason = update.mayLeaderLackRecords ? .unclean : reason(of: kind)
        if change.leader != nil { change.electionReason = reason }
        append(.partitionChange(change))
        if let kind, let new = image.partition(id) {
            elections.append(
                Election(
                    topic: name, partition: id.partition, leader: new.leader,
                    leaderEpoch: new.leaderEpoch, kind: kind, reason: reason,
                    choice: new.leader == update.choice?.leader ? update.choice : nil))
        }
    }

    private func reason(of kind: Election.Kind?) -> ElectionReason {
        switch kind {
        case .preferred: reason == .requested ? .requested : .preferred
        case .reassigned: .reassigned
        case .unclean: .unclean
        case .fromISR, .fromELR, .leaderless, nil: reason
        }
    }

    /// Leaves a partition leaderless until it is restored, because the metadata is older than its logs.
    ///
    /// The ISR is out of date. An election from it could pick a replica that lacks committed records, and the others
    /// would truncate theirs.
    mutating func clearCandidates(of id: TopicPartition) {
        guard let state = image.partition(id),
            !state.isr.isEmpty || !state.eligibleLeaderReplicas.isEmpty
        else { return }
        append(
            .partitionChange(
                PartitionChange(
                    id: id, isr: [], eligibleLeaderReplicas: [],
                    leader: state.leader == nil ? nil : PartitionChange.NewLeader.none,
                    electionReason: state.leader == nil ? nil : .restored)))
    }

    func result<Reply>(_ reply: Reply) -> ControllerResult<Reply> {
        ControllerResult(
            batches: batches.filter { !$0.isEmpty }, reply: reply, elections: elections,
            image: image)
    }
}

extension MetadataChangeBuilder {
    /// Fences a broker, removes it from every ISR, and elects new leaders.
    mutating func fence(_ broker: BrokerRegistration) {
        deactivate(
            broker.id, because: .brokerFenced,
            with: { _ in
                .brokerChange(BrokerChange(id: broker.id, epoch: broker.epoch, fenced: true))
            })
    }

    /// Removes a broker from all leaderships and ISRs, and then appends `record`, which makes it inactive.
    ///
    /// C3: a fenced broker leads nothing and is in no ISR. The record comes last, so that this holds after any prefix
    /// of the batches.
    mutating func deactivate(
        _ broker: NodeID, because reason: ElectionReason,
        with record: (Offset) -> MetadataRecord,
        _ adjust: (TopicPartition, inout PartitionLeaderElection) -> Void = { _, _ in }
    ) {
        deactivatingBroker = broker
        self.reason = reason
        maySplit = true
        var last: [TopicPartition] = []
        for id in image.partitions(on: broker).sorted() {
            // Partitions that may become leaderless change last.
            if image.partition(id)?.isr == [broker] {
                last.append(id)
            } else {
                reconcile(id) { adjust(id, &$0) }
            }
        }
        for id in last { reconcile(id) { adjust(id, &$0) } }
        append(record(nextOffset))
        maySplit = false
        deactivatingBroker = nil
        invariant(
            !image.isActive(broker) && image.leaderCount(of: broker) == 0,
            "broker \(broker) leads after it was deactivated")
    }

    /// Recomputes all partitions of a broker that has become active.
    mutating func reconcilePartitions(on broker: NodeID) {
        reason = .brokerReturned
        maySplit = true
        for id in image.partitions(on: broker).sorted() { reconcile(id) }
        maySplit = false
    }
}
