package import Essentials
package import NIOCore
import NodeCore
package import Replicas

/// Notifies a consumer once when a partition may have new records, or its replica has changed role.
///
/// This spares a consumer of thousands of partitions from polling the idle ones.
///
/// `@unchecked Sendable`: `body` is used only on the consumer's event loop, and `token` on the replica's.
package final class PartitionWatch: @unchecked Sendable {
    private let replica: Replica
    private let eventLoop: any EventLoop
    private var body: (() -> Void)?
    private var token: WaitToken?

    /// Watches for changes since `outcome`, the result of a fetch at `offset`.
    ///
    /// Unless the watch is cancelled, `body` is called once, asynchronously, on the consumer's `eventLoop`.
    package init(
        of replica: Replica, from offset: Offset, after outcome: FetchOutcome,
        on eventLoop: any EventLoop, _ body: @escaping () -> Void
    ) {
        self.replica = replica
        self.eventLoop = eventLoop
        self.body = body
        let end = max(offset, outcome.highWatermark)
        let epoch = outcome.leaderEpoch
        replica.eventLoop.executeInlineOrEnqueue { self.start(beyond: end, in: epoch) }
    }

    private func start(beyond end: Offset, in epoch: LeaderEpoch) {
        // The replica's role may have changed since the fetch.
        guard replica.servingEpoch(byFollower: true) == epoch else { return fire() }
        token = replica.whenReadable(beyond: end) { self.fire() }
    }

    private func fire() {
        eventLoop.execute {
            let body = self.body
            self.body = nil
            body?()
        }
    }

    /// Must be called on the consumer's event loop.
    package func cancel() { Self.cancel([self]) }

    /// Cancels many watches with one hop to each event loop.
    package static func cancel(_ watches: [PartitionWatch]) {
        for watch in watches { watch.body = nil }
        for group in Dictionary(
            grouping: watches, by: { ObjectIdentifier($0.replica.eventLoop) }
        ).values {
            group.first?.replica.eventLoop.executeInlineOrEnqueue {
                for watch in group {
                    watch.token?.cancel()
                    watch.token = nil
                }
            }
        }
    }
}
