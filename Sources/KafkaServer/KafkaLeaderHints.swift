import BrokerServices
import Essentials
import HashTreeCollections
import Metadata

/// Collects current leaders for error responses, which saves clients a metadata request (KIP-951).
struct KafkaLeaderHints {
    struct Leader {
        var id: Int32 = -1
        var epoch: Int32 = -1
    }

    let image: MetadataImage
    private let caller: Caller
    /// The leaders returned so far.
    private(set) var brokers: [BrokerRegistration] = []

    init(_ image: MetadataImage, for caller: Caller) {
        self.caller = caller
        self.image = image
    }

    mutating func leader(
        of partition: PartitionName, after error: ErrorCode
    ) -> Leader {
        guard error == .notLeaderOrFollower || error == .fencedLeaderEpoch,
            let state = image.topic(named: partition.topic)?.partitions[
                checked: partition.partition],
            let leader = state.leader.flatMap({ image.brokers[$0] })
        else { return Leader() }
        if !brokers.contains(where: { $0.id == leader.id }) {
            brokers.append(leader.advertised(to: caller))
        }
        return Leader(id: leader.id.rawValue, epoch: state.leaderEpoch.rawValue)
    }
}
