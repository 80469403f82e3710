import Essentials
import NIOCore
import NodeCore
import Replication

/// The follower appends of one fetch response on one event loop, which are reported to the fetcher once durable.
final class FollowerAppendBatch: @unchecked Sendable {
    // Sendable: created by the fetcher, and then used on the replicas' event loop only.

    private let fetcher: ReplicaFetcher
    private let connection: any LeaderConnection
    private var deliveries: [FollowerDelivery]
    /// The replicas that have become durable in this turn of the event loop.
    private var durableReplicas: [Replica] = []

    init(
        fetcher: ReplicaFetcher, connection: any LeaderConnection, deliveries: [FollowerDelivery]
    ) {
        self.fetcher = fetcher
        self.connection = connection
        self.deliveries = deliveries
    }

    func run() {
        var positions: [(TopicPartition, PartitionFollower.Position)] = []
        var failed: [(id: TopicPartition, fetchID: UInt64, isFull: Bool)] = []
        var unsynced: [Replica] = []
        var size = 0
        for delivery in deliveries {
            let replica = delivery.replica
            if delivery.holdsFlowControlWindow { size += delivery.content.byteCount }
            switch replica.receive(delivery) {
            case .applied(let position, let isUnsynced):
                if isUnsynced { unsynced.append(replica) }
                // The leader commits only durable records, so the next report waits for the flush, unless the leader
                // has more records already. After an empty response there is nothing to report.
                if isUnsynced ? delivery.hasMore : !delivery.content.isEmpty {
                    positions.append((replica.id, position))
                }
            case .failed, .ignored:
                failed.append((replica.id, delivery.fetchID, isFull: false))
            case .full:
                failed.append((replica.id, delivery.fetchID, isFull: true))
            }
        }
        // The records may be slices of a large buffer.
        deliveries = []
        // Small appends have nothing to report until they are flushed.
        if size > 0 || !positions.isEmpty || !failed.isEmpty {
            fetcher.eventLoop.executeInlineOrEnqueue {
                [fetcher, connection, size, positions, failed] in
                connection.consumed(size)
                fetcher.appendsCompleted(positions)
                for (id, fetchID, isFull) in failed {
                    fetcher.failed(id, fetchID: fetchID, isFull: isFull)
                }
            }
        }
        for replica in unsynced {
            replica.whenFlushedAndLogStartAdvanced { self.replicaBecameDurable(replica) }
        }
    }

    private func replicaBecameDurable(_ replica: Replica) {
        durableReplicas.append(replica)
        guard durableReplicas.count == 1 else { return }
        replica.eventLoop.assumeIsolated().execute {
            let positions = self.durableReplicas.compactMap { replica in
                replica.follower.map { (replica.id, $0.position) }
            }
            self.durableReplicas = []
            let fetcher = self.fetcher
            fetcher.eventLoop.executeInlineOrEnqueue { fetcher.appendsCompleted(positions) }
        }
    }
}
