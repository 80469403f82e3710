package import AdminProtos
import Essentials
package import Quorum
import Raft

extension WireDescribeQuorumResponse {
    package init(_ description: QuorumDescription) {
        self.init()
        clusterID = description.clusterID
        if let epoch = description.epoch { leaderEpoch = epoch.rawValue }
        if let leader = description.leader { leaderID = leader.rawValue }
        guard let leading = description.leading else { return }
        logStartOffset = leading.logStartOffset.rawValue
        logEndOffset = leading.logEndOffset.rawValue
        highWatermark = leading.highWatermark.rawValue
        if let newest = leading.snapshot {
            snapshot.endOffset = newest.id.endOffset.rawValue
            snapshot.epoch = newest.id.epoch.rawValue
            if let bytes = newest.bytes { snapshot.sizeBytes = Int64(bytes) }
        }
        let end = leading.logEndOffset
        voters = leading.voters.map { WireQuorumReplica($0, leaderEnd: end) }
        observers = leading.observers.map { WireQuorumReplica($0, leaderEnd: end) }
    }
}

extension WireQuorumReplica {
    fileprivate init(_ replica: QuorumDescription.Replica, leaderEnd: Offset) {
        self.init()
        id = replica.id.rawValue
        directoryID = replica.directory?.description ?? ""
        host = replica.host ?? ""
        port = Int32(clamping: replica.port ?? 0)
        if let end = replica.logEndOffset {
            logEndOffset = end.rawValue
            lag = max(0, leaderEnd - end)
        }
        if let time = replica.lastFetchTimestamp { lastFetchTimestamp = time }
        if let time = replica.lastCaughtUpTimestamp { lastCaughtUpTimestamp = time }
    }
}

extension WireQuorumStatus {
    package init(_ view: QuorumView) {
        self.init()
        state = view.state
        leaderEpoch = view.epoch.rawValue
        if let leader = view.leader { leaderID = leader.rawValue }
        if let leader = view.lastLeader { lastLeaderID = leader.rawValue }
        logEndOffset = view.logEndOffset.rawValue
        directoryID = view.directory.description
        voters = view.voters.map { known in
            var wire = WireVoterStatus()
            wire.id = known.voter.id.rawValue
            wire.directoryID = known.voter.directory?.description ?? ""
            wire.host = known.voter.host
            wire.port = Int32(clamping: known.voter.port)
            if let silence = known.timeSinceContact { wire.lastContactMs = silence.milliseconds }
            return wire
        }
    }
}
