import Access
import Essentials
import Metadata
import NIOCore

/// Asks which offset a position in a partition stands for.
struct OffsetRequest: PartitionRequest {
    static let isRefusedWhenFenced = true
    static let operation = AccessOperation.describe

    var partition: PartitionName
    var query: OffsetQuery
    /// The leader epoch that the caller knows.
    var currentLeaderEpoch: LeaderEpoch?
    var isolation = ReadIsolation.uncommitted

    func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<OffsetOutcome>
    ) {
        let offsets = ReplicaOffsets(
            of: replica, query, currentLeaderEpoch: currentLeaderEpoch, isolation: isolation
        ) { result in
            call.complete(
                result.map { outcome in
                    var outcome = outcome
                    outcome.unconfirmedMilliseconds = service.standing().unconfirmedMilliseconds
                    return outcome
                })
        }
        call.whenCancelled { replica.eventLoop.runNow { offsets.cancel() } }
        replica.eventLoop.runNow { offsets.start() }
    }

    func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<OffsetOutcome>
    ) {
        peers.findOffset(self, at: leader, call)
    }
}
