package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas
import Storage

/// Asks for the end offset of a leader epoch, so that a consumer can detect log truncation (KIP-320).
///
/// Never forwarded: only clients that locate leaders themselves send it.
package struct EpochEndRequest: PartitionRequest {
    package static let isRejectedWhenFenced = true
    package static let operation = AccessOperation.describe

    package var partition: PartitionName
    /// The leader epoch of the consumer's last record.
    package var epoch: LeaderEpoch
    package var currentLeaderEpoch: LeaderEpoch?

    package init(
        partition: PartitionName, epoch: LeaderEpoch, currentLeaderEpoch: LeaderEpoch? = nil
    ) {
        self.partition = partition
        self.epoch = epoch
        self.currentLeaderEpoch = currentLeaderEpoch
    }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<LogEnd>
    ) {
        replica.eventLoop.executeInlineOrEnqueue {
            call.complete(
                Result { () throws(Failure) in
                    guard let log = replica.log, let leaderEpoch = replica.leader?.leaderEpoch
                    else {
                        throw replica.unavailable()
                    }
                    try replica.check(currentLeaderEpoch, against: leaderEpoch)
                    let end = log.endOffset(for: epoch)
                    // The log has no epoch this old, so the epoch ends at the log start offset.
                    return LogEnd(
                        epoch: end.epoch == .none ? epoch : end.epoch, offset: end.endOffset)
                })
        }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<LogEnd>
    ) {
        call.fail(
            Failure(.notLeaderOrFollower, "broker \(leader.id) leads \(partition); retry there"))
    }
}
