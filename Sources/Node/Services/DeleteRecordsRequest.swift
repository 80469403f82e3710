import Access
import Essentials
import Metadata
import NIOCore

/// Removes records from a partition; the answer is its new log start offset.
struct DeleteRecordsRequest: PartitionRequest {
    static let isRefusedWhenFenced = false
    static let operation = AccessOperation.delete

    var partition: PartitionName
    /// The first offset that stays; `nil` for the end of what is committed.
    var before: Offset?
    /// How long to wait for the other replicas.
    var timeout: Duration

    func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<Offset>
    ) {
        replica.eventLoop.runNow {
            replica.retention.deleteRecords(before: before, timeout: min(timeout, .maxRequestWait))
            {
                call.complete($0)
            }
        }
    }

    func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<Offset>
    ) {
        peers.deleteRecords(self, at: leader, call)
    }
}
