import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// Whole batches that are committed.
struct CommittedBatches {
    /// Of the first batch, records below what was asked for are to be left out.
    var bytes: ByteBuffer
    /// The offset after the last of them, where the next ones go on.
    ///
    /// Offsets in between may be without a record, as compaction removes some.
    var end: Offset
}

/// Follows a partition inside this broker, for as long as the broker leads it: the state that a coordinator
/// keeps in memory is what the committed records of its partition say.
///
/// Everything is called on the partition's event loop, in this order, for each epoch in which this broker
/// leads: `startedLeading`; `committed` as often as there is something; `loaded` once, in between;
/// `stoppedLeading`. The last may come at any time, also before `loaded`. `removed` ends it all.
protocol PartitionListener: AnyObject {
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

/// Brings what is committed to one listener, during one leader epoch.
///
/// `@unchecked Sendable`: used on the replica's event loop only.
final class PartitionFeed: @unchecked Sendable {
    private enum State {
        /// Nothing is under way; the next change of the high watermark begins a read.
        case idle
        /// A read is to begin in a later turn of the event loop, or waits for the disk.
        case reading
        /// The leader epoch is over.
        case ended
    }

    private let replica: Replica
    private let listener: any PartitionListener
    private let epoch: LeaderEpoch
    private var state = State.idle
    /// Everything below was delivered.
    private var position: Offset
    /// The log end when this began: what lies below may have been written in this epoch already.
    private let endAtStart: Offset
    private var isLoaded = false
    private var ticket: DiskReads.Ticket?
    private var hasFailed = false

    /// The most that is read at once, so that others on the event loop get their turn.
    private static let maxBytes = 1 << 20
    /// How long to wait before something is read again that could not be.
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

    /// How far the listener has come while it is loading; `nil` afterwards.
    var loadingPosition: Offset? { isLoaded ? nil : position }

    func delivers(to other: any PartitionListener) -> Bool { listener === other }

    /// Looks in a later turn of the event loop whether there is something to deliver.
    func wake() {
        guard case .idle = state else { return }
        state = .reading
        replica.eventLoop.executeYielding { self.readNext() }
    }

    /// The leader epoch is over.
    func end() {
        if case .ended = state { return }
        state = .ended
        ticket?.cancel()
        ticket = nil
        listener.stoppedLeading(epoch: epoch)
    }

    private func readNext() {
        guard case .reading = state else { return }
        state = .idle
        // Without its log the replica is paused, and wakes the feed when the log is back.
        guard let log = replica.log, let leader = replica.leader else { return }
        position = max(position, log.logStartOffset)
        let end = leader.highWatermark
        guard position < end else { return tellLoaded() }
        state = .reading
        take(below: end, from: log) { () throws(LogError) in
            try log.readCached(from: position, below: end, maxBytes: Self.maxBytes)
        }
    }

    private func take(
        below end: Offset, from log: Log, _ read: () throws(LogError) -> LogRead<ReadBatches>
    ) {
        do throws(LogError) {
            switch try read() {
            case .found(let batches):
                hasFailed = false
                deliver(batches ?? ReadBatches(end: end), below: end)
            case .needsDisk(let cold):
                guard let disk = replica.opened?.disk else { return retryLater() }
                ticket = disk.reads.perform(
                    cold, of: ObjectIdentifier(self), on: replica.eventLoop
                ) { outcome in
                    guard case .reading = self.state else { return }
                    self.ticket = nil
                    // The log was moved, or is about to be: what was read may be of files that are gone.
                    guard self.replica.log === log else { return self.readNext() }
                    self.take(below: end, from: log) { () throws(LogError) in
                        try log.resume(outcome)
                    }
                }
            }
        } catch {
            failed(error)
        }
    }

    private func deliver(_ batches: ReadBatches, below end: Offset) {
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
        if hasAdvanced || replica.committedEnd > end { wake() }
    }

    /// Tells the listener, once, that it knows all that was written before it began to listen.
    private func tellLoaded() {
        guard !isLoaded, position >= endAtStart else { return }
        isLoaded = true
        listener.loaded(epoch: epoch)
    }

    private func failed(_ error: LogError) {
        if !hasFailed {
            hasFailed = true
            replica.environment.logger.error(
                "can't read committed records for a coordinator, trying again",
                metadata: [
                    "partition": "\(replica.name)", "offset": "\(position)", "error": "\(error)",
                ])
        }
        // This may take the replica out of service, which ends the epoch.
        replica.storageFailed(error, readingAt: position)
        retryLater()
    }

    private func retryLater() {
        guard case .reading = state else { return }
        replica.eventLoop.scheduleTask(in: Self.retryPause) { self.readNext() }
    }
}

extension Replica {
    /// Lets `listener` follow this partition; it hears at once if this broker leads.
    func add(_ listener: any PartitionListener) {
        eventLoop.preconditionInEventLoop()
        if case .closed(let isRemoved) = phase {
            // A broker that only stops keeps its partitions.
            if isRemoved { listener.removed() }
            return
        }
        listeners.append(listener)
        feedListeners()
    }

    /// Lets a listener begin anew, as if this broker had just begun to lead.
    func feedAgain(_ listener: any PartitionListener) {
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
