package import Essentials
package import Logging
package import Metadata
import Quorum
import Synchronization

/// The broker's metadata cache, built by replaying the committed metadata log.
///
/// Records arrive on the control loop; any thread may read the published image.
package final class BrokerMetadata: QuorumListener, @unchecked Sendable {
    // Sendable: everything but `publishedImage` is confined to the control loop.

    /// Receives each published image with the changes since the previous one.
    package typealias Subscriber = (_ image: MetadataImage, _ delta: MetadataDelta) -> Void

    let logger: Logger
    private let publishedImage = Mutex(MetadataImage())
    /// All applied records; ahead of the published image while catching up.
    var image = MetadataImage()
    /// The changes since the last publication.
    var delta = MetadataDelta()
    /// The append time of the last batch in `image`, in milliseconds since 1970.
    var lastTimestamp: Int64 = -1
    private var highWatermark: () -> Offset = { .max }
    private var subscriber: Subscriber?
    private var waiters: [(offset: Offset, resume: (Result<Void, any Error>) -> Void)] = []
    /// The error that stopped the replay; nothing is applied or published after it.
    private(set) var failure: (any Error)?

    /// Called when a record cannot be applied, because continuing would produce a wrong image.
    package var onFailure: ((any Error) -> Void)?
    /// Called when the quorum leader changes or becomes unknown.
    package var onLeaderChange: (() -> Void)?

    package init(logger: Logger) {
        self.logger = logger
    }

    /// The newest published image.
    package var current: MetadataImage { publishedImage.withLock { $0 } }

    /// The exclusive end of the published metadata.
    package var appliedOffset: Offset { current.nextOffset }

    /// Sets the source of the high watermark, so that a backlog of records is published as one change.
    package func setHighWatermarkSource(_ source: @escaping () -> Offset) {
        highWatermark = source
    }

    /// Passes the current image to `subscriber` immediately, and then every change.
    package func subscribe(_ subscriber: @escaping Subscriber) {
        guard failure == nil else { return }
        self.subscriber = subscriber
        publish()
    }

    /// Calls `body` on the control loop once all records below `offset` are published, or the replay has failed.
    package func whenApplied(
        below offset: Offset, _ body: @escaping (Result<Void, any Error>) -> Void
    ) {
        if let failure {
            body(.failure(failure))
        } else if appliedOffset >= offset {
            body(.success(()))
        } else {
            waiters.append((offset, body))
        }
    }

    func committed(_ batch: CommittedBatch) {
        guard failure == nil else { return }
        // A batch is applied atomically. After a failure, the partial `delta` is never published.
        var next = image
        do {
            var offset = batch.baseOffset
            for bytes in batch.records {
                let record = try MetadataRecord(decoding: bytes)
                try next.apply(record, at: offset, delta: &delta)
                offset += 1
            }
            next.advance(to: batch.nextOffset, epoch: batch.epoch)
        } catch {
            return fail(error, at: batch.baseOffset)
        }
        image = next
        lastTimestamp = batch.appendTimestamp
        publishIfCaughtUp()
    }

    /// Stops the replay and fails all waiters; the published image stays readable.
    func fail(_ error: any Error, at offset: Offset) {
        logger.critical(
            "failed to apply the metadata log",
            metadata: ["offset": "\(offset)", "error": "\(error)"])
        failure = error
        onFailure?(error)
        let failed = waiters
        waiters = []
        for waiter in failed { waiter.resume(.failure(error)) }
    }

    /// Publishes the image if it has reached the high watermark.
    func publishIfCaughtUp() {
        if image.nextOffset >= highWatermark() { publish() }
    }

    func leaderChanged(_ leader: NodeID?, epoch: LeaderEpoch) { onLeaderChange?() }
    func startedLeading(epoch: LeaderEpoch) {}
    func stoppedLeading(epoch: LeaderEpoch) {}

    private func publish() {
        publishedImage.withLock { $0 = image }
        if let subscriber {
            let changes = delta
            delta = MetadataDelta()
            subscriber(image, changes)
        }
        let due = waiters.filter { $0.offset <= image.nextOffset }
        waiters.removeAll { $0.offset <= image.nextOffset }
        for waiter in due { waiter.resume(.success(())) }
    }
}
