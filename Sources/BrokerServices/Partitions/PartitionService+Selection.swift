import Configuration
package import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
package import Replicas
import Storage

extension PartitionService {
    /// Where this broker is, for leaders that are to name a replica near to it.
    package var rack: String { metadata.current.brokers[local]?.rack ?? "" }

    /// The replica from which this broker reads for others when a leader has named one: its own, if that is in sync.
    package func nearest(of partition: PartitionName, named replica: NodeID) -> NodeID {
        let known = metadata.current.topic(named: partition.topic)?
            .partitions[checked: partition.partition]
        return known?.isr.contains(local) == true ? local : replica
    }

    /// The answer for a reader that is better served by another replica; `nil` if it is to be served here.
    ///
    /// On the replica's event loop. Only readers that tell their rack are sent anywhere: others may not know that there
    /// is such an answer.
    package func redirection(
        of request: FetchRecordsRequest, from replica: Replica, for connection: ObjectIdentifier
    ) -> FetchOutcome? {
        guard !request.rack.isEmpty, let leader = replica.leader else { return nil }
        let log: Log
        do throws(Failure) {
            log = try replica.readable(
                from: request.offset, currentLeaderEpoch: request.currentLeaderEpoch
            )
            try replica.check(LastRead(request))
        } catch {
            // The reader is to hear of this from the leader.
            return nil
        }
        let image = metadata.current
        let selection = ReplicaSelection(
            policy: image.value(of: Settings.all.replicaSelector, for: .broker(local))
                ?? replicaSelector,
            leader: .init(
                id: local, rack: image.brokers[local]?.rack,
                servedBytes: replica.environment.servedBytes.rate(now: replica.shard.now)),
            followers: leader.followersInTouch(now: replica.shard.now).compactMap { follower in
                guard let broker = image.brokers[follower], broker.isActive else { return nil }
                return .init(
                    id: follower, rack: broker.rack,
                    servedBytes: leader.follower(follower)?.feed.stream.servedBytes ?? 0)
            })
        var hasher = Hasher()
        hasher.combine(connection)
        hasher.combine(replica.id)
        let choice = selection.choice(
            for: request.rack, reader: UInt64(bitPattern: Int64(hasher.finalize())))
        guard choice != local else { return nil }
        var outcome = FetchOutcome(
            batches: ByteBuffer(), highWatermark: leader.highWatermark,
            logStartOffset: log.logStartOffset, leaderEpoch: leader.leaderEpoch)
        outcome.preferredReplica = choice
        return outcome
    }
}
