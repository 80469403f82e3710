import Configuration
import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// A truncation that a fetch response requires of a follower.
enum LogTruncation: Sendable {
    /// Removes the records at and after the offset.
    case truncate(to: Offset)
    /// Removes all records, and restarts the log at the offset.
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

/// Truncation blocks on the disk several times, so the replica pauses while a storage thread performs it.
extension Replica {
    /// Starts the truncation; fetches are retried with a backoff until it completes.
    func truncate(_ truncation: LogTruncation) -> FollowerAppendResult {
        guard case .paused(let opened, _) = pause() else { return .failed }
        environment.logger.info(
            "truncating to match the leader",
            metadata: [
                "partition": "\(name)", "from": "\(opened.log.logEndOffset)",
                "to": "\(truncation.end)",
                "highWatermark": "\(highWatermark)",
            ])
        opened.disk.threads.run { [self] in
            let result = Result { () throws(LogError) in try truncation.perform(on: opened.log) }
            // Back off, so that a full or failing disk is not retried in a tight loop.
            let delay: TimeAmount = if case .success = result { .zero } else { .seconds(1) }
            eventLoop.scheduleTask(in: delay) {
                self.truncationCompleted(truncation, opened, result)
            }
        }
        return .failed
    }

    /// Resumes the paused replica after a truncation has succeeded or failed.
    private func truncationCompleted(
        _ truncation: LogTruncation, _ opened: OpenedLog, _ result: Result<Void, LogError>
    ) {
        eventLoop.preconditionInEventLoop()
        guard let manager else { return }
        let log = opened.log
        if case .success = result, let follower {
            switch truncation {
            case .truncate:
                follower.core.truncated(
                    to: log.logEndOffset, durableEnd: log.durableOffset, lastEpoch: log.latestEpoch)
            case .restart(let start):
                follower.core.restarted(at: start, durableEnd: log.durableOffset)
            }
            // Waiters for truncated offsets would otherwise wait forever.
            flusher.releaseWaiters()
        }
        manager.returnLog(self, .success((.healthy(opened), highWatermark)))
        if case .failure(let error) = result { followingFailed(error) }
        // That may have taken the log out of service again.
        guard settings.flushPolicy == .commit, follower != nil, let log = self.log,
            log.durableOffset < log.logEndOffset
        else { return }
        flushAndReport()
    }

    /// C10: reports the committed records that an unclean election has lost.
    func reportLoss(of offsets: Range<Offset>, to follower: FollowingReplica) {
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
