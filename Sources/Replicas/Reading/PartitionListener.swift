package import Essentials
import Logging
package import NIOCore
import NodeCore
import Replication
import Storage

/// Whole batches that are committed.
package struct CommittedBatches {
    /// Of the first batch, records below what was asked for are to be left out.
    package var bytes: ByteBuffer
    /// The offset after the last of them, where the next ones go on.
    ///
    /// Offsets in between may be without a record, as compaction removes some.
    package var end: Offset
}

/// Follows a partition inside this broker, for as long as the broker leads it: the state that a coordinator
/// keeps in memory is what the committed records of its partition say.
///
/// Everything is called on the partition's event loop, in this order, for each epoch in which this broker
/// leads: `startedLeading`; `committed` as often as there is something; `loaded` once, in between;
/// `stoppedLeading`. The last may come at any time, also before `loaded`. `removed` ends it all.
package protocol PartitionListener: AnyObject {
    /// This broker leads from now on.
    ///
    /// - Parameter start: the log start offset: what was below is deleted.
    /// - Returns: the offset from which on committed batches are wanted. Records that were delivered in an
    ///   earlier epoch may have been lost since, by an unclean election; who asks for `start` is on the safe
    ///   side.
    func startedLeading(_ replica: Replica, epoch: LeaderEpoch, start: Offset) -> Offset

    /// The next batches; a write that waits for all in-sync replicas may be acknowledged before or after.
    func committed(_ batches: CommittedBatches, epoch: LeaderEpoch)

    /// All has been delivered that any earlier leader may have acknowledged.
    func loaded(epoch: LeaderEpoch)

    /// This broker leads no longer in `epoch`; nothing of that epoch comes any more.
    ///
    /// Called before anything can be written, or acknowledged, in a later epoch here.
    func stoppedLeading(epoch: LeaderEpoch)

    /// The partition is not this broker's any more.
    func removed()
}

/// Delivers committed batches to one listener, during one leader epoch.
///
/// `@unchecked Sendable`: used on the replica's event loop only.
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
    /// Everything below was delivered.
    private var position: Offset
    /// The log end when this began: what lies below may have been written in this epoch already.
    private let endAtStart: Offset
    private var isLoaded = false
    /// The high watermark when the current read started.
    private var readEnd: Offset = 0
    var suspendedRead: SuspendedRead<ReadBatches>?
    private var hasFailed = false

    /// The most that is read at once, so that other work on the event loop is not delayed.
    private static let maxBytes = 1 << 20
    /// The delay before a failed read is retried.
    private static let retryPause = TimeAmount.seconds(1)

    /// - Parameter log: where the replica's records are.
    init(of replica: Replica, to listener: any PartitionListener, epoch: LeaderEpoch, log: Log) {
        self.replica = replica
        self.listener = listener
        self.epoch = epoch
        position = log.logStartOffset
        endAtStart = log.logEndOffset
    }

    /// Tells the listener that the epoch has begun, and begins to deliver.
    func begin() {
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

    /// The leader epoch is over.
    func end() {
        if case .ended = state { return }
        state = .ended
        suspendedRead?.cancel()
        listener.stoppedLeading(epoch: epoch)
    }

    /// A queue of its own, so that a coordinator does not load behind the partition's consumers.
    var diskQueue: ObjectIdentifier { ObjectIdentifier(self) }

    func restartRead() {
        guard case .reading = state else { return }
        state = .idle
        // Without its log the replica is paused, and wakes the feed when the log is back.
        guard let log = replica.log, let leader = replica.leader else { return }
        position = max(position, log.logStartOffset)
        readEnd = leader.highWatermark
        guard position < readEnd else { return tellLoaded() }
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
        tellLoaded()
        guard case .reading = state else { return }
        state = .idle
        // Otherwise the next batch is not committed as a whole, and the high watermark wakes the feed when it rises.
        if hasAdvanced || replica.highWatermark > readEnd { wake() }
    }

    /// Notifies the listener, once, that it has received everything that was written before the feed started.
    private func tellLoaded() {
        guard !isLoaded, position >= endAtStart else { return }
        isLoaded = true
        listener.loaded(epoch: epoch)
    }

    func readFailed(_ failure: Failure) {
        if !hasFailed {
            hasFailed = true
            replica.environment.logger.error(
                "can't read committed records for a coordinator, trying again",
                metadata: [
                    "partition": "\(replica.name)", "offset": "\(position)",
                    "error": "\(failure.message)",
                ])
        }
        // The error may have taken the replica out of service, which ends the epoch.
        guard case .reading = state else { return }
        replica.eventLoop.scheduleTask(in: Self.retryPause) { self.restartRead() }
    }
}

extension Replica {
    /// Lets a listener begin anew, as if this broker had just begun to lead.
    package func feedAgain(_ listener: any PartitionListener) {
        guard let leader else { return }
        for feed in leader.feeds where feed.delivers(to: listener) { feed.end() }
        leader.feeds.removeAll { $0.delivers(to: listener) }
        feedListeners()
    }

    /// Begins to deliver what is committed to the listeners that get nothing yet, if this broker leads and has
    /// its log.
    func feedListeners() {
        for listener in listeners {
            // A listener that was told before may have ended the epoch.
            guard let log, let leader else { return }
            guard !leader.feeds.contains(where: { $0.delivers(to: listener) }) else { continue }
            let feed = PartitionFeed(
                of: self, to: listener, epoch: leader.leaderEpoch, log: log)
            // First, so that the feed ends with the epoch, whatever the listener does now.
            leader.feeds.append(feed)
            feed.begin()
        }
    }
}
