package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas

/// Deletes records from a partition; the response is the new log start offset.
package struct DeleteRecordsRequest: PartitionRequest {
    package static let isRejectedWhenFenced = false
    package static let operation = AccessOperation.delete

    package var partition: PartitionName
    /// The first offset to keep; `nil` for the high watermark.
    package var before: Offset?
    /// How long to wait for the other replicas.
    package var timeout: Duration

    package init(partition: PartitionName, before: Offset? = nil, timeout: Duration) {
        self.partition = partition
        self.before = before
        self.timeout = timeout
    }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<Offset>
    ) {
        replica.eventLoop.executeInlineOrEnqueue {
            replica.retention.deleteRecords(before: before, timeout: min(timeout, .maxRequestWait))
            {
                call.complete($0)
            }
        }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<Offset>
    ) {
        peers.deleteRecords(self, at: leader, call)
    }
}
