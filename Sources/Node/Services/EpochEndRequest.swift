import Access
import Essentials
import Metadata
import NIOCore
import Storage

/// Asks where the records of a leader epoch end, by which a reader finds out whether what it has read was truncated
/// (KIP-320).
///
/// Only those ask who look for leaders themselves.
struct EpochEndRequest: PartitionRequest {
    static let isRefusedWhenFenced = true
    static let operation = AccessOperation.describe

    var partition: PartitionName
    /// That of the last record which the reader has.
    var epoch: LeaderEpoch
    /// The leader epoch that the reader knows.
    var currentLeaderEpoch: LeaderEpoch?

    func serve(on replica: Replica, in service: PartitionService, _ call: ServiceCall<LogEnd>) {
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

    func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers, _ call: ServiceCall<LogEnd>
    ) {
        call.fail(
            Failure(.notLeaderOrFollower, "broker \(leader.id) leads \(partition); ask there"))
    }
}
