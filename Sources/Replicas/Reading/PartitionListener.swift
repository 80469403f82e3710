package import Essentials
import Logging
package import NIOCore
import NodeCore
import Storage

/// Whole, committed batches.
package struct CommittedBatches {
    /// The batches; the listener must skip records of the first one that are below the requested offset.
    package var bytes: ByteBuffer
    /// The offset at which the next delivery starts; compaction may have left gaps below it.
    package var end: Offset
}

/// Consumes a partition's committed records while this broker leads it, as a coordinator does to build its state.
///
/// All methods are called on the partition's event loop. Each leader epoch calls `startedLeading`, then `committed` any
/// number of times with one `loaded` in between, and `stoppedLeading`, which may also come before `loaded`. `removed`
/// is the last call of all.
package protocol PartitionListener: AnyObject {
    /// Called when this broker becomes the leader.
    ///
    /// - Parameter start: the log start offset.
    /// - Returns: the first offset to deliver. An unclean election may have lost records that were delivered in an
    ///   earlier epoch, so only `start` is always safe.
    func startedLeading(_ replica: Replica, epoch: LeaderEpoch, start: Offset) -> Offset

    /// Delivers the next batches, either before or after their acks=all writes are acknowledged.
    func committed(_ batches: CommittedBatches, epoch: LeaderEpoch)

    /// Called once everything that an earlier leader may have acknowledged has been delivered.
    func loaded(epoch: LeaderEpoch)

    /// Ends `epoch`, before this broker can append or acknowledge anything in a later one.
    func stoppedLeading(epoch: LeaderEpoch)

    /// Called when the partition is no longer assigned to this broker.
    func removed()
}

/// Delivers committed batches to one listener during one leader epoch; used on the replica's event loop only.
final class PartitionFeed: LogReader, @unchecked Sendable {
    private enum State {
        /// The next advance of the high watermark starts a read.
        case idle
        /// A read is scheduled for a later turn of the event loop, or waits for the disk.
        case reading
        /// The leader epoch is over.
        case ended
    }

    let replica: Replica
    private let listener: any PartitionListener
    private let epoch: LeaderEpoch
    private var state = State.idle
    /// The next offset to deliver.
    private var position: Offset
    /// The log end offset when the feed was created, which may include records of this epoch.
    private let endAtStart: Offset
    private var isLoaded = false
    /// The high watermark when the current read started.
    private var readEnd: Offset = 0
    var suspendedRead: SuspendedRead<ReadBatches>?
    private var hasFailed = false

    /// The limit of one read, which keeps the event loop responsive.
    private static let maxBytes = 1 << 20
    private static let retryDelay = TimeAmount.seconds(1)

    init(of replica: Replica, to listener: any PartitionListener, epoch: LeaderEpoch, log: Log) {
        self.replica = replica
        self.listener = listener
        self.epoch = epoch
        position = log.logStartOffset
        endAtStart = log.logEndOffset
    }

    /// Notifies the listener of the epoch, and starts delivering.
    func start() {
        position = max(position, listener.startedLeading(replica, epoch: epoch, start: position))
        wake()
    }

    /// The next offset to deliver while the listener is loading; `nil` afterwards.
    var loadingPosition: Offset? { isLoaded ? nil : position }

    func delivers(to other: any PartitionListener) -> Bool { listener === other }

    /// Checks for new committed batches in a later turn of the event loop.
    func wake() {
        guard case .idle = state else { return }
        state = .reading
        replica.eventLoop.executeYielding { self.restartRead() }
    }

    func end() {
        if case .ended = state { return }
        state = .ended
        suspendedRead?.cancel()
        listener.stoppedLeading(epoch: epoch)
    }

    /// A separate queue, so that a coordinator's load does not wait behind the partition's consumers.
    var diskQueue: ObjectIdentifier { ObjectIdentifier(self) }

    func restartRead() {
        guard case .reading = state else { return }
        state = .idle
        // Without its log the replica is paused, and wakes the feed when the log is back.
        guard let log = replica.log, let leader = replica.leader else { return }
        position = max(position, log.logStartOffset)
        readEnd = leader.highWatermark
        guard position < readEnd else { return notifyLoaded() }
        state = .reading
        read(log, at: position) { () throws(LogError) in
            try log.readCached(from: position, below: readEnd, maxBytes: Self.maxBytes)
        }
    }

    func readCompleted(_ found: ReadBatches?, in log: Log) {
        hasFailed = false
        let batches = found ?? ReadBatches(end: readEnd)
        let hasAdvanced = batches.end > position
        position = max(position, batches.end)
        if batches.bytes.readableBytes > 0 {
            listener.committed(
                CommittedBatches(bytes: batches.bytes, end: batches.end), epoch: epoch)
        }
        // The listener may have done something that ends the epoch.
        guard case .reading = state else { return }
        notifyLoaded()
        guard case .reading = state else { return }
        state = .idle
        // Otherwise the next batch is not committed as a whole, and the high watermark wakes the feed when it rises.
        if hasAdvanced || replica.highWatermark > readEnd { wake() }
    }

    /// Notifies the listener, once, that it has received everything that was written before the feed started.
    private func notifyLoaded() {
        // G6: a coordinator serves only once it has all that earlier leaders may have committed.
        guard !isLoaded, position >= endAtStart else { return }
        isLoaded = true
        listener.loaded(epoch: epoch)
    }

    func readFailed(_ failure: Failure) {
        if !hasFailed {
            hasFailed = true
            replica.environment.logger.error(
                "failed to read committed records for a coordinator; retrying",
                metadata: [
                    "partition": "\(replica.name)", "offset": "\(position)",
                    "error": "\(failure.message)",
                ])
        }
        // The error may have taken the replica out of service, which ends the epoch.
        guard case .reading = state else { return }
        replica.eventLoop.scheduleTask(in: Self.retryDelay) { self.restartRead() }
    }
}

extension Replica {
    /// Restarts a listener's feed, as if this broker had just become the leader.
    package func restartFeed(_ listener: any PartitionListener) {
        guard let leader else { return }
        for feed in leader.listenerFeeds where feed.delivers(to: listener) { feed.end() }
        leader.listenerFeeds.removeAll { $0.delivers(to: listener) }
        startFeeds()
    }

    /// Starts a feed for each listener that has none, if this broker leads and its log is in service.
    func startFeeds() {
        for listener in listeners {
            // An earlier listener may have ended the epoch.
            guard let log, let leader else { return }
            guard !leader.listenerFeeds.contains(where: { $0.delivers(to: listener) }) else {
                continue
            }
            let feed = PartitionFeed(
                of: self, to: listener, epoch: leader.leaderEpoch, log: log)
            // Register the feed first, so that it ends with the epoch whatever the listener does.
            leader.listenerFeeds.append(feed)
            feed.start()
        }
    }
}
