import DequeModule
import Essentials
import NIOCore
import NodeCore
import Replicas
import Replication
import Storage

/// The metrics of the replicas on one or more event loops.
struct ReplicaMetrics: Sendable {
    struct Lag: Sendable {
        var records: Int64 = 0
        var time = Duration.zero
    }

    var leading = 0
    var following = 0
    var offline = 0
    /// The replicas that are waiting for a leader or for their log to open.
    var others = 0
    /// The maximum lag of each follower.
    var followers: [NodeID: Lag] = [:]
    var waitingWrites = 0
    var waitingFetches = 0
    /// The size in bytes of the logs that this broker leads, by topic label.
    var topicSizes: [String: Int] = [:]
    /// The scheduling delay of each event loop, by index.
    var loopDelays: [Int: Duration] = [:]

    static func += (measures: inout ReplicaMetrics, more: ReplicaMetrics) {
        measures.leading += more.leading
        measures.following += more.following
        measures.offline += more.offline
        measures.others += more.others
        measures.waitingWrites += more.waitingWrites
        measures.waitingFetches += more.waitingFetches
        for (follower, lag) in more.followers { measures.add(lag, of: follower) }
        measures.topicSizes.merge(more.topicSizes, uniquingKeysWith: +)
        measures.loopDelays.merge(more.loopDelays) { $1 }
    }

    mutating func add(_ lag: Lag, of follower: NodeID) {
        let known = followers[follower] ?? Lag()
        followers[follower] = Lag(
            records: max(known.records, lag.records), time: max(known.time, lag.time))
    }
}

extension ReplicaShard {
    /// Scans all replicas; called only when metrics are scraped.
    func measure() -> ReplicaMetrics {
        eventLoop.preconditionInEventLoop()
        let now = now
        var measures = ReplicaMetrics()
        measures.waitingFetches = waitingFetches.count
        for replica in replicas.values {
            if let leader = replica.leader {
                measures.leading += 1
                measures.waitingWrites += leader.awaitingReplicas.count + leader.awaitingDisk.count
                for lag in leader.core.lags(now: now) {
                    measures.add(
                        ReplicaMetrics.Lag(records: lag.records, time: lag.time), of: lag.follower)
                }
                let size = replica.log?.byteCount ?? 0
                if size > 0 {
                    measures.topicSizes[traffics.names.label(of: replica.topic), default: 0] += size
                }
            } else if replica.follower != nil {
                measures.following += 1
            } else if replica.offlineReason != nil {
                measures.offline += 1
            } else {
                measures.others += 1
            }
        }
        return measures
    }
}
