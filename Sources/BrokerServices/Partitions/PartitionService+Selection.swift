import Configuration
package import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
package import Replicas
import Storage

extension PartitionService {
    /// This broker's rack, which it sends to leaders to get a nearby replica.
    package var rack: String { metadata.current.brokers[local]?.rack ?? "" }

    /// The replica to fetch from on a client's behalf: the local one if it is in sync, else the one the leader named.
    package func readReplica(of partition: PartitionName, preferred replica: NodeID) -> NodeID {
        let known = metadata.current.topic(named: partition.topic)?
            .partitions[checked: partition.partition]
        return known?.isr.contains(local) == true ? local : replica
    }

    /// Returns a response that names a preferred read replica, or `nil` to serve the fetch here.
    ///
    /// Runs on the replica's event loop. Only consumers that send a rack are redirected: others may not support it.
    package func redirection(
        of request: FetchRecordsRequest, from replica: Replica, for connection: ObjectIdentifier
    ) -> FetchOutcome? {
        guard !request.rack.isEmpty, let leader = replica.leader else { return nil }
        let log: Log
        do throws(Failure) {
            log = try replica.readable(
                from: request.offset, currentLeaderEpoch: request.currentLeaderEpoch
            )
            try replica.check(FetchPosition(request))
        } catch {
            // The leader's fetch reports this error.
            return nil
        }
        let image = metadata.current
        let selection = ReplicaSelection(
            policy: image.value(of: Settings.all.replicaSelector, for: .broker(local))
                ?? replicaSelector,
            leader: .init(
                id: local, rack: image.brokers[local]?.rack,
                servedBytes: replica.environment.servedBytes.rate(now: replica.shard.now)),
            followers: leader.responsiveFollowers(now: replica.shard.now).compactMap { follower in
                guard let broker = image.brokers[follower], broker.isActive else { return nil }
                return .init(
                    id: follower, rack: broker.rack,
                    servedBytes: leader.follower(follower)?.feed.stream.servedBytes ?? 0)
            })
        var hasher = Hasher()
        hasher.combine(connection)
        hasher.combine(replica.id)
        let choice = selection.selectReplica(
            for: request.rack, reader: UInt64(bitPattern: Int64(hasher.finalize())))
        guard choice != local else { return nil }
        var outcome = FetchOutcome(
            batches: ByteBuffer(), highWatermark: leader.highWatermark,
            logStartOffset: log.logStartOffset, leaderEpoch: leader.leaderEpoch)
        outcome.preferredReplica = choice
        return outcome
    }
}
