package import Essentials
package import NIOCore
import NodeCore
package import Replicas

/// Tells a reader once that there may be more to read in a partition, or that its replica has another role.
///
/// By this a reader of thousands of partitions need not look at those where nothing happens.
///
/// `@unchecked Sendable`: `body` is touched on the reader's event loop only, and `token` on the replica's.
package final class PartitionWatch: @unchecked Sendable {
    private let replica: Replica
    private let eventLoop: any EventLoop
    private var body: (() -> Void)?
    private var token: WaitToken?

    /// - Parameters:
    ///   - offset: where the reader is.
    ///   - outcome: what it has found there; news is what that does not have.
    ///   - eventLoop: the reader's.
    ///   - body: called once on that loop, in one of its later turns, unless the watch is cancelled.
    package init(
        of replica: Replica, from offset: Offset, after outcome: FetchOutcome,
        on eventLoop: any EventLoop, _ body: @escaping () -> Void
    ) {
        self.replica = replica
        self.eventLoop = eventLoop
        self.body = body
        let end = max(offset, outcome.highWatermark)
        let epoch = outcome.leaderEpoch
        replica.eventLoop.runNow { self.begin(beyond: end, in: epoch) }
    }

    private func begin(beyond end: Offset, in epoch: LeaderEpoch) {
        // The role in which the replica was read may have ended since.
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

    /// On the reader's event loop.
    package func cancel() { Self.cancel([self]) }

    /// Cancels many with few calls to other event loops.
    package static func cancel(_ watches: [PartitionWatch]) {
        for watch in watches { watch.body = nil }
        for group in Dictionary(
            grouping: watches, by: { ObjectIdentifier($0.replica.eventLoop) }
        ).values {
            group.first?.replica.eventLoop.runNow {
                for watch in group {
                    watch.token?.cancel()
                    watch.token = nil
                }
            }
        }
    }
}
