import Controller
import Essentials
import Replication

/// Repair of a corrupt log, with the real decisions and a probe over the simulated network.
extension PartitionSimulation {
    private func probeRequest(of replica: Replica, _ corruption: Corruption) -> PartitionFollower
        .Position?
    {
        guard let assignment = replica.knownAssignment else { return nil }
        let before = Int(corruption.offset.rawValue) - 1
        return PartitionFollower.Position(
            ofLogTruncatedTo: corruption.offset,
            lastEpoch: before >= 0 ? replica.log.entries[before].epoch : .none, logStartOffset: 0,
            leaderEpoch: assignment.leaderEpoch)
    }

    /// Takes the next repair step; called periodically while the log is corrupt.
    ///
    /// - Returns: the probe to send to the leader, if any.
    func repair(
        _ id: NodeID, _ corruption: Corruption
    ) -> (leader: NodeID, position: PartitionFollower.Position)? {
        guard let replica = replicas[id], let assignment = replica.knownAssignment else {
            return nil
        }
        let decision = CorruptionRepair(
            local: id, assignment: assignment, isAcknowledged: corruption.isAcknowledged,
            removesNothing: false)
        switch decision.decision {
        case .keep:
            reportAgain(.corrupt, of: id)
        case .truncate(let leader):
            report("\(id) would truncate its log without probing \(leader)")
        case .probe(let leader):
            return probeRequest(of: replica, corruption).map { (leader, $0) }
        }
        return nil
    }

    func handleProbeResponse(
        _ response: PartitionFollower.Response, at id: NodeID, _ corruption: Corruption
    ) {
        guard var replica = replicas[id], let probe = probeRequest(of: replica, corruption),
            response.leaderEpoch == probe.leaderEpoch, response.fetchOffset == probe.offset,
            response.lastFetchedEpoch == probe.lastFetchedEpoch
        else { return }
        let log = replica.log
        let content: RepairProbeResult.Content =
            switch response.content {
            case .batches(let batches): .served(hasRecords: batches != nil)
            case .diverging(let end):
                .diverging(commonEnd: min(end.endOffset, log.epochEnd(end.epoch).endOffset))
            case .outOfRange: .outOfRange
            }
        switch RepairProbeResult(
            content, corruptOffset: corruption.offset, logStartOffset: 0,
            highWatermark: replica.highWatermark, leaderHighWatermark: response.highWatermark,
            leaderLogStartOffset: response.logStartOffset)
        {
        case .keep: replicas[id]?.following.fetchID = nil
        case .probeFrom(let offset): replicas[id]?.corruption?.offset = offset
        case .truncate:
            repairs += 1
            truncateLog(&replica, from: corruption.offset)
            takeRole(id, replica, in: controller.log[replica.appliedMetadata - 1])
            reportAgain(.online, of: id)
        }
    }

    func truncateLog(_ replica: inout Replica, from offset: Offset) {
        replica.corruption = nil
        replica.log.truncate(to: offset)
        replica.highWatermark = min(replica.highWatermark, offset)
        replica.checkpoint = min(replica.checkpoint, offset)
    }

    /// Reports the replica's state to the controller, as brokers do until the metadata reflects it.
    private func reportAgain(_ state: ReplicaReport.State, of id: NodeID) {
        guard let replica = replicas[id] else { return }
        let before = controller.assignment
        do {
            try controller.report(state, of: id, epoch: replica.brokerEpoch)
        } catch {
            report("the controller refused a report: \(error)")
        }
        if controller.assignment != before { announceMetadata() }
    }
}
