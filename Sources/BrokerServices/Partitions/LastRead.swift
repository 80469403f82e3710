import Essentials
import Replicas
import Storage

/// What a reader says of the records that it has already, before the offset that it asks for.
struct LastRead: Sendable {
    let offset: Offset
    /// The leader epoch of the last of them.
    let epoch: LeaderEpoch

    init?(_ request: FetchRecordsRequest) {
        guard let epoch = request.lastReadEpoch else { return nil }
        offset = request.offset
        self.epoch = epoch
    }

    /// Whether a log has these records too.
    ///
    /// - Parameter end: where the log's records of `epoch` end, or those of the next older one that it has.
    func isIn(logWithEpochEnd end: Offset) -> Bool { offset <= end }
}

extension Replica {
    /// P20: a reader learns of truncation instead of getting other records.
    ///
    /// - Throws: `OFFSET_OUT_OF_RANGE` when a leader's log does not have the records that were read, and
    ///   `OFFSET_NOT_AVAILABLE` when a follower's does not: that one may still have to be cut.
    func check(_ lastRead: LastRead?) throws(Failure) {
        guard let lastRead, let log else { return }
        let (epoch, end) = log.endOffset(for: lastRead.epoch)
        guard leader != nil else {
            // A follower that lacks the epoch may have other records there, which a leader without them has ended.
            guard epoch == lastRead.epoch, lastRead.isIn(logWithEpochEnd: end) else {
                throw Failure(
                    .offsetNotAvailable,
                    "the replica of \(name) on broker \(environment.nodeID) does not have the records of"
                        + " leader epoch \(lastRead.epoch) that were read before offset"
                        + " \(lastRead.offset); go on at the leader",
                    currentLeader: currentLeader)
            }
            return
        }
        guard !lastRead.isIn(logWithEpochEnd: end) else { return }
        throw Failure(
            .offsetOutOfRange,
            "records of \(name) that were read before offset \(lastRead.offset) were lost since, when a"
                + " replica without them was elected: there is nothing of leader epoch \(lastRead.epoch)"
                + " from offset \(end) on; read again from there or earlier")
    }
}
