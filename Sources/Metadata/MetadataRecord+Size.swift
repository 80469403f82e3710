import Configuration

import Essentials

extension MetadataRecord {
    /// An upper bound on the record's size in a batch, mostly computed without encoding it.
    package var maxEncodedBytes: Int {
        // The record's overhead in a batch, and the protobuf envelope.
        let frame = 24
        switch self {
        case .featureLevel(let name, _):
            return frame + 20 + name.utf8.count
        case .registerBroker(let broker):
            let listeners = broker.otherListeners.reduce(0) { $0 + 4 + $1.description.utf8.count }
            return frame + 100 + listeners + broker.host.utf8.count + (broker.rack?.utf8.count ?? 0)
                + 18
                * (broker.directories.count + broker.offlineDirectories.count
                    + broker.lostDirectories.count)
        case .unregisterBroker, .brokerChange, .removeTopic, .noOp, .producerIDs:
            return frame + 40
        case .topic(_, let name, _, let owner):
            return frame + 42 + name.utf8.count
                + (owner == .anonymous ? 0 : 4 + owner.name.utf8.count)
        case .partition(let id, let state):
            return frame + 18 + size(id.partition) + list(state.replicas) + list(state.isr)
                + list(state.eligibleLeaderReplicas) + list(state.offlineReplicas) + 11 + 14
                + list(state.targetReplicas) + list(state.addingReplicas)
                + 24 * state.formerReplicas.count + 8 * state.unprovenReplicas.count
                + (state.isPinned ? 2 : 0)
        case .partitionChange(let change):
            return frame + 18 + size(change.id.partition) + list(change.replicas)
                + list(change.isr) + list(change.eligibleLeaderReplicas)
                + list(change.offlineReplicas) + (change.unprovenReplica == nil ? 0 : 6)
                + list(change.targetReplicas) + list(change.addingReplicas)
                + (change.leader == nil ? 0 : 11) + (change.leaderEpoch == nil ? 0 : 11)
                + (change.electionReason == nil ? 0 : 2) + (change.isBalancing ? 2 : 0)
                + (change.isPinned == nil ? 0 : 2)
        case .deletedTopics(_, let ids):
            return frame + 20 + 18 * ids.count
        case .access:
            return frame + encoded().count
        case .config(let change):
            let resource =
                switch change.resource {
                case .topic(let name), .group(let name): name.utf8.count
                case .broker, .clusterDefault: 11
                }
            return frame + 32 + resource + change.name.utf8.count + (change.value?.utf8.count ?? 0)
        }
    }

    /// The encoded size of a field with this value.
    private func size(_ number: Int32) -> Int {
        switch number {
        case 0..<1 << 7: 2
        case 0..<1 << 14: 3
        case 0..<1 << 21: 4
        case 0...: 6
        default: 11
        }
    }

    private func list(_ brokers: [NodeID]?) -> Int {
        guard let brokers else { return 0 }
        return brokers.reduce(8) { $0 + size($1.rawValue) - 1 }
    }
}
