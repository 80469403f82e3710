package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas

/// Looks up an offset in a partition, like Kafka's ListOffsets.
package struct OffsetRequest: PartitionRequest {
    package static let isRejectedWhenFenced = true
    package static let operation = AccessOperation.describe

    package var partition: PartitionName
    package var query: OffsetQuery
    package var currentLeaderEpoch: LeaderEpoch?
    package var isolation = ReadIsolation.uncommitted

    package init(
        partition: PartitionName, query: OffsetQuery, currentLeaderEpoch: LeaderEpoch? = nil,
        isolation: ReadIsolation = ReadIsolation.uncommitted
    ) {
        self.partition = partition
        self.query = query
        self.currentLeaderEpoch = currentLeaderEpoch
        self.isolation = isolation
    }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<OffsetOutcome>
    ) {
        let offsets = ReplicaOffsets(
            of: replica, query, currentLeaderEpoch: currentLeaderEpoch, isolation: isolation
        ) { result in
            call.complete(
                result.map { outcome in
                    var outcome = outcome
                    outcome.stalenessMilliseconds = service.brokerStatus().stalenessMilliseconds
                    return outcome
                })
        }
        call.whenCancelled { replica.eventLoop.executeInlineOrEnqueue { offsets.cancel() } }
        replica.eventLoop.executeInlineOrEnqueue { offsets.start() }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<OffsetOutcome>
    ) {
        peers.findOffset(self, at: leader, call)
    }
}
