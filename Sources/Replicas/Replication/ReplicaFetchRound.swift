import Essentials
import NIOCore
import NodeCore
import Replication

/// One loop's share of an answer: appended at once, and told of when it is durable.
final class ReplicaFetchRound: @unchecked Sendable {
    // Sendable: made by the fetcher and then touched on the replicas' loop only.

    private let fetcher: ReplicaFetcher
    private let connection: any LeaderConnection
    private var deliveries: [FollowerDelivery]
    /// What has become durable in this turn of the loop.
    private var settled: [Replica] = []

    init(
        fetcher: ReplicaFetcher, connection: any LeaderConnection, deliveries: [FollowerDelivery]
    ) {
        self.fetcher = fetcher
        self.connection = connection
        self.deliveries = deliveries
    }

    func run() {
        var moved: [(TopicPartition, PartitionFollower.Position)] = []
        var failed: [(id: TopicPartition, question: UInt64, isFull: Bool)] = []
        var unsynced: [Replica] = []
        var size = 0
        for delivery in deliveries {
            let replica = delivery.replica
            if delivery.isCounted { size += delivery.content.byteCount }
            switch replica.receive(delivery) {
            case .moved(let position, let isUnsynced):
                if isUnsynced { unsynced.append(replica) }
                // The leader commits on what is durable, so the next question waits for the flush and says that,
                // too. Records that are there already are worth a question of their own. After an empty answer the
                // last one is still open.
                if isUnsynced ? delivery.hasMore : !delivery.content.isEmpty {
                    moved.append((replica.id, position))
                }
            case .failed, .ignored:
                failed.append((replica.id, delivery.question, isFull: false))
            case .full:
                failed.append((replica.id, delivery.question, isFull: true))
            }
        }
        // The records may be a part of much memory.
        deliveries = []
        // A few records that wait for the disk have nothing to say before.
        if size > 0 || !moved.isEmpty || !failed.isEmpty {
            fetcher.eventLoop.runNow { [fetcher, connection, size, moved, failed] in
                connection.taken(size)
                fetcher.settled(moved)
                for (id, question, isFull) in failed {
                    fetcher.failed(id, question: question, isFull: isFull)
                }
            }
        }
        for replica in unsynced { replica.afterFlushAndStartMove { self.settled(replica) } }
    }

    private func settled(_ replica: Replica) {
        settled.append(replica)
        guard settled.count == 1 else { return }
        replica.eventLoop.assumeIsolated().execute {
            let moved = self.settled.compactMap { replica in
                replica.follower.map { (replica.id, $0.position) }
            }
            self.settled = []
            let fetcher = self.fetcher
            fetcher.eventLoop.runNow { fetcher.settled(moved) }
        }
    }
}
