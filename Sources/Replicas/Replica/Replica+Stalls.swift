import Essentials
import Replication
import Storage

extension Replica {
    /// The time that recovery may take beyond the timeout that should start it.
    private static let stallMargin = Duration.seconds(10)

    /// Returns what this replica is waiting for, if it leads; see `StallDetector`.
    func stallSamples(transactionTimeout: Duration) -> [StallDetector.Sample] {
        guard let leader, let log else { return [] }
        var samples: [StallDetector.Sample] = []
        func add(_ kind: StallDetector.Subject.Kind, at offset: Offset, after timeout: Duration) {
            samples.append(
                StallDetector.Sample(
                    subject: StallDetector.Subject(partition: name, kind: kind), offset: offset,
                    limit: timeout + Self.stallMargin))
        }
        if let position = leader.listenerFeeds.compactMap(\.loadingPosition).min() {
            add(.coordinatorLoad, at: position, after: .zero)
        }
        // Below min ISR the high watermark is not meant to advance, and the controller reports the partition.
        if leader.highWatermark < log.logEndOffset, !leader.core.isBelowMinISR {
            add(.highWatermark, at: leader.highWatermark, after: shard.maxReplicaLag)
        }
        let stable = log.lastStableOffset(highWatermark: leader.highWatermark)
        if stable < leader.highWatermark {
            add(.lastStableOffset, at: stable, after: transactionTimeout)
        }
        let assignment = leader.core.assignment
        guard assignment.isr.count < assignment.replicas.count else { return samples }
        let lags = leader.core.lags(now: shard.now)
        // Replicas that are being added may be waiting for the replication throttle.
        for replica in assignment.replicas
        where !assignment.isr.contains(replica) && !assignment.addingReplicas.contains(replica)
            && shard.brokers[replica]?.isActive == true
        {
            let lag = lags.first { $0.follower == replica }?.records ?? 0
            add(.follower(replica), at: log.logEndOffset + -lag, after: shard.maxReplicaLag)
        }
        return samples
    }
}
