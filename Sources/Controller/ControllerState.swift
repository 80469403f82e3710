import Configuration
package import Essentials
import HashTreeCollections
package import Metadata

/// The state of the active controller: the speculative image and the brokers' sessions.
///
/// A command validates against the *speculative* image, which includes proposed but uncommitted records, and returns
/// records. Only `applySpeculatively` advances the image. Commands mutate only soft state: a new active controller starts without
/// it, and grants every unfenced broker a full session.
package struct ControllerState: Sendable {
    /// A broker's session, known from heartbeats and not from the log.
    struct Session: Sendable {
        var epoch: BrokerEpoch
        /// When the session expires unless a heartbeat arrives.
        var deadline: MonotonicTime
        /// The end offset, exclusive, of the metadata that the broker has applied.
        var appliedOffset: Offset = 0
        /// The end offset of the leader moves for its controlled shutdown.
        var shutdownOffset: Offset?
        /// Other processes that have tried to register with the broker's id.
        var duplicates = DuplicateRegistrations()
    }

    package var options: ControllerOptions
    /// The committed image plus everything proposed since.
    package private(set) var image: MetadataImage
    var sessions: [NodeID: Session] = [:]
    var readiness = BrokerReadiness()
    var flushPolicyChanges = FlushPolicyChanges()
    var uncleanRecovery = UncleanRecovery()
    /// When preferred leaders were last elected automatically.
    var lastLeaderBalance: MonotonicTime
    package internal(set) var balance: LoadBalance
    package internal(set) var generator: SeededGenerator
    /// When sessions were last checked for expiry.
    var lastSessionCheck: MonotonicTime

    /// Starts as the active controller, with the committed image.
    package init(
        image: MetadataImage, options: ControllerOptions, now: MonotonicTime,
        generator: SeededGenerator
    ) {
        self.options = options
        self.image = image
        self.generator = generator
        lastSessionCheck = now
        lastLeaderBalance = now
        balance = LoadBalance(image: image, now: now)
        for broker in image.brokers.values where !broker.fenced {
            sessions[broker.id] = Session(
                epoch: broker.epoch, deadline: now + options.node.brokerSessionTimeout)
        }
    }

    /// Applies a result to the speculative image.
    ///
    /// Its batches must be proposed, back to back, before another command runs.
    package mutating func applySpeculatively<Reply>(_ result: ControllerResult<Reply>) {
        invariant(
            result.image.nextOffset == image.nextOffset
                + Int64(result.batches.reduce(0) { $0 + $1.count }),
            "a result was computed at an offset other than \(image.nextOffset)")
        flushPolicyChanges.track(result.batches.joined(), in: image, now: lastSessionCheck)
        image = result.image
    }

    /// Returns a result's reply without its records, for validate-only requests.
    package func validateOnly<Reply>(_ result: ControllerResult<Reply>) -> ControllerResult<Reply> {
        ControllerResult(batches: [], reply: result.reply, elections: [], image: image)
    }

    /// Advances past records that the controller did not write.
    package mutating func advance(to offset: Offset, epoch: LeaderEpoch) {
        image.advance(to: offset, epoch: epoch)
    }

    /// Runs the first command of a new active controller.
    ///
    /// It records the initial metadata level of a new cluster, and completes any multi-batch change that the previous
    /// controller left unfinished.
    package func activate() -> ControllerResult<Void> {
        var builder = MetadataChangeBuilder(image: image, options: options)
        if image.features[MetadataFeatures.metadataVersion] == nil {
            builder.append(
                .featureLevel(
                    name: MetadataFeatures.metadataVersion, level: options.initialMetadataLevel))
        }
        builder.maySplit = true
        builder.reason = .brokerReturned
        let leaderless = image.leaderlessOrWithELR.filter { image.partition($0)?.leader == nil }
        for id in Set(leaderless).union(image.reassigningPartitions).sorted() {
            builder.reconcile(id)
        }
        return builder.result(())
    }
}
