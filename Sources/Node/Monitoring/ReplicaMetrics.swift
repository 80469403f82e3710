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
    var replication = ReplicationCounts()
    var producers = 0
    /// The largest distance from a leader's last stable offset to its high watermark.
    var lastStableOffsetLag: Int64 = 0
    /// The size in bytes of the logs that this broker leads, by topic label.
    var topicSizes: [String: Int] = [:]
    /// The scheduling delay of each event loop, by index.
    var loopDelays: [Int: Duration] = [:]

    static func += (metrics: inout ReplicaMetrics, more: ReplicaMetrics) {
        metrics.leading += more.leading
        metrics.following += more.following
        metrics.offline += more.offline
        metrics.others += more.others
        metrics.waitingWrites += more.waitingWrites
        metrics.waitingFetches += more.waitingFetches
        metrics.replication += more.replication
        metrics.producers += more.producers
        metrics.lastStableOffsetLag = max(metrics.lastStableOffsetLag, more.lastStableOffsetLag)
        for (follower, lag) in more.followers { metrics.add(lag, of: follower) }
        metrics.topicSizes.merge(more.topicSizes, uniquingKeysWith: +)
        metrics.loopDelays.merge(more.loopDelays) { $1 }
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
        var metrics = ReplicaMetrics()
        metrics.waitingFetches = waitingFetches.count
        metrics.replication = replicationCounts
        for replica in replicas.values {
            metrics.producers += replica.log?.producerStates.producers.count ?? 0
            if let leader = replica.leader {
                metrics.leading += 1
                metrics.waitingWrites += leader.awaitingReplicas.count + leader.awaitingDisk.count
                for lag in leader.core.lags(now: now) {
                    metrics.add(
                        ReplicaMetrics.Lag(records: lag.records, time: lag.time), of: lag.follower)
                }
                let unstable = replica.readableEnd(.uncommitted) - replica.readableEnd(.committed)
                metrics.lastStableOffsetLag = max(metrics.lastStableOffsetLag, unstable)
                let size = replica.log?.byteCount ?? 0
                if size > 0 {
                    metrics.topicSizes[
                        topicTraffic.labelLimiter.label(of: replica.topic), default: 0] += size
                }
            } else if replica.follower != nil {
                metrics.following += 1
            } else if replica.offlineReason != nil {
                metrics.offline += 1
            } else {
                metrics.others += 1
            }
        }
        return metrics
    }
}
