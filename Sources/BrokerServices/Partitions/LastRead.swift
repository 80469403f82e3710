import Essentials
import Replicas
import Storage

/// A consumer's fetch offset and the leader epoch of its last record, used to detect truncation.
struct LastRead: Sendable {
    let offset: Offset
    let epoch: LeaderEpoch

    init?(_ request: FetchRecordsRequest) {
        guard let epoch = request.lastReadEpoch else { return nil }
        offset = request.offset
        self.epoch = epoch
    }

    /// Whether a log contains the fetched records, given its end offset for `epoch` or the closest older epoch.
    func isIn(logWithEpochEnd end: Offset) -> Bool { offset <= end }
}

extension Replica {
    /// P20: a consumer learns of truncation instead of getting other records.
    ///
    /// - Throws: `OFFSET_OUT_OF_RANGE` if a leader's log lacks the fetched records, and `OFFSET_NOT_AVAILABLE` if a
    ///   follower's does, since the follower may have yet to truncate.
    func check(_ lastRead: LastRead?) throws(Failure) {
        guard let lastRead, let log else { return }
        let (epoch, end) = log.endOffset(for: lastRead.epoch)
        guard leader != nil else {
            // A follower that lacks the epoch may have divergent records at these offsets.
            guard epoch == lastRead.epoch, lastRead.isIn(logWithEpochEnd: end) else {
                throw Failure(
                    .offsetNotAvailable,
                    "the replica of \(name) on broker \(environment.nodeID) does not have the records of"
                        + " leader epoch \(lastRead.epoch) that were fetched before offset"
                        + " \(lastRead.offset); fetch from the leader",
                    currentLeader: currentLeader)
            }
            return
        }
        guard !lastRead.isIn(logWithEpochEnd: end) else { return }
        throw Failure(
            .offsetOutOfRange,
            "records of \(name) that were fetched before offset \(lastRead.offset) were lost when a"
                + " replica without them was elected: leader epoch \(lastRead.epoch) now ends"
                + " at offset \(end); resume from that offset or earlier")
    }
}
