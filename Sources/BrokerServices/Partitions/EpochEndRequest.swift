package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas
import Storage

/// Asks where the records of a leader epoch end, by which a reader finds out whether what it has read was truncated
/// (KIP-320).
///
/// Only those ask who look for leaders themselves.
package struct EpochEndRequest: PartitionRequest {
    package static let isRefusedWhenFenced = true
    package static let operation = AccessOperation.describe

    package var partition: PartitionName
    /// That of the last record which the reader has.
    package var epoch: LeaderEpoch
    /// The leader epoch that the reader knows.
    package var currentLeaderEpoch: LeaderEpoch?

    package init(partition: PartitionName, epoch: LeaderEpoch, currentLeaderEpoch: LeaderEpoch? = nil) {
        self.partition = partition
        self.epoch = epoch
        self.currentLeaderEpoch = currentLeaderEpoch
    }

    package func serve(on replica: Replica, in service: PartitionService, _ call: ServiceCall<LogEnd>) {
        replica.eventLoop.runNow {
            call.complete(
                Result { () throws(Failure) in
                    guard let log = replica.log, let leaderEpoch = replica.leader?.leaderEpoch
                    else {
                        throw replica.unavailable()
                    }
                    try replica.check(currentLeaderEpoch, against: leaderEpoch)
                    let end = log.endOffset(for: epoch)
                    // Nothing is left of so old an epoch: its end is where the log begins.
                    return LogEnd(
                        epoch: end.epoch == .none ? epoch : end.epoch, offset: end.endOffset)
                })
        }
    }

    package func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<LogEnd>
    ) {
        call.fail(
            Failure(.notLeaderOrFollower, "broker \(leader.id) leads \(partition); ask there"))
    }
}
