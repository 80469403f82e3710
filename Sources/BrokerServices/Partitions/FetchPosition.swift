import Essentials
import Replicas
import Storage

/// A consumer's fetch offset and the leader epoch of its last record, used to detect truncation.
struct FetchPosition: Sendable {
    let offset: Offset
    let epoch: LeaderEpoch

    init?(_ request: FetchRecordsRequest) {
        guard let epoch = request.lastFetchedEpoch else { return nil }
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
    func check(_ position: FetchPosition?) throws(Failure) {
        guard let position, let log else { return }
        let (epoch, end) = log.endOffset(for: position.epoch)
        guard leader != nil else {
            // A follower that lacks the epoch may have divergent records at these offsets.
            guard epoch == position.epoch, position.isIn(logWithEpochEnd: end) else {
                throw Failure(
                    .offsetNotAvailable,
                    "the replica of \(name) on broker \(environment.nodeID) does not have the records of"
                        + " leader epoch \(position.epoch) that were fetched before offset"
                        + " \(position.offset); fetch from the leader",
                    currentLeader: currentLeader)
            }
            return
        }
        guard !position.isIn(logWithEpochEnd: end) else { return }
        throw Failure(
            .offsetOutOfRange,
            "records of \(name) that were fetched before offset \(position.offset) were lost when a"
                + " replica without them was elected: leader epoch \(position.epoch) now ends"
                + " at offset \(end); resume from that offset or earlier")
    }
}
