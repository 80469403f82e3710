import Configuration
import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// What a leader's answer asks a follower's log to give up.
enum LogCut: Sendable {
    /// All from this offset on.
    case truncate(to: Offset)
    /// All of it; the log goes on at this offset.
    case restart(at: Offset)

    func perform(on log: Log) throws(LogError) {
        switch self {
        case .truncate(let end): try log.truncate(to: end)
        case .restart(let start): try log.truncateFully(andStartAt: start)
        }
    }

    var end: Offset {
        switch self {
        case .truncate(let end): end
        case .restart(let start): start
        }
    }
}

/// Cutting a log waits for the disk several times. So the replica lets go of it, a thread of its disk does
/// the work, and the event loop goes on with its other partitions.
extension Replica {
    /// Begins to cut the log; until it is back the leader is asked again, but not at once.
    func cut(_ cut: LogCut) -> FollowerReceipt {
        guard case .paused(let opened, _) = pause() else { return .failed }
        environment.logger.info(
            "truncating to what the leader has",
            metadata: [
                "partition": "\(name)", "from": "\(opened.log.logEndOffset)", "to": "\(cut.end)",
                "highWatermark": "\(highWatermark)",
            ])
        opened.disk.threads.run { [self] in
            let result = Result { () throws(LogError) in try cut.perform(on: opened.log) }
            // A disk that is full, or fails, is not asked again and again.
            let delay: TimeAmount = if case .success = result { .zero } else { .seconds(1) }
            eventLoop.scheduleTask(in: delay) { self.cutEnded(cut, opened, result) }
        }
        return .failed
    }

    /// The log is back, cut or as it was; ends what `pause` has begun.
    private func cutEnded(_ cut: LogCut, _ opened: OpenedLog, _ result: Result<Void, LogError>) {
        eventLoop.preconditionInEventLoop()
        guard let manager else { return }
        let log = opened.log
        if case .success = result, let follower {
            switch cut {
            case .truncate:
                follower.core.truncated(
                    to: log.logEndOffset, durableEnd: log.durableOffset, lastEpoch: log.latestEpoch)
            case .restart(let start):
                follower.core.restarted(at: start, durableEnd: log.durableOffset)
            }
            // Whoever waits for offsets that are gone would wait for ever.
            flusher.releaseWaiters()
        }
        manager.opened(self, .success((.sound(opened), highWatermark)))
        if case .failure(let error) = result { followingFailed(error) }
        // That may have taken the log out of service again.
        guard settings.flushPolicy == .commit, follower != nil, let log = self.log,
            log.durableOffset < log.logEndOffset
        else { return }
        flushAndReport()
    }

    /// C10: says which committed records an unclean election has cost.
    func noteLoss(of offsets: Range<Offset>, to follower: FollowingReplica) {
        environment.logger.error(
            "committed records are lost: the leader was elected without them",
            metadata: [
                "partition": "\(name)", "firstOffset": "\(offsets.lowerBound)",
                "lastOffset": "\(offsets.upperBound + -1)", "leader": "\(follower.leader)",
                "leaderEpoch": "\(follower.leaderEpoch)",
            ])
        environment.lostRecords.add(
            LostRecords.Loss(
                partition: name, leader: follower.leader, leaderEpoch: follower.leaderEpoch,
                offsets: offsets))
    }
}
