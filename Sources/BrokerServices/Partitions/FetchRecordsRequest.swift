package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas

/// Reads committed batches from a partition, optionally waiting for them (KIP-74).
package struct FetchRecordsRequest: PartitionRequest {
    package static let isRejectedWhenFenced = true
    package static let operation = AccessOperation.read

    package var partition: PartitionName
    package var offset: Offset
    /// The bytes to wait for, up to `maxWait`; with 0 the fetch waits only for the replica to reach `offset`.
    package var minBytes = 1
    /// `nil` for the broker's default.
    package var maxBytes: Int?
    package var maxWait = Duration.zero
    package var currentLeaderEpoch: LeaderEpoch?
    /// The leader epoch of the consumer's last record before `offset`.
    package var lastFetchedEpoch: LeaderEpoch?
    package var isolation = ReadIsolation.uncommitted
    /// The consumer's rack; if set, the leader may name a preferred read replica.
    package var rack = ""
    /// Whether a follower may serve the fetch (KIP-392).
    package var fromReplica = false
    /// The fetch waits until the replica's high watermark reaches this offset.
    package var minHighWatermark: Offset?
    /// Whether to wait when response memory is exhausted, instead of responding with no records.
    package var waitsForMemory = true

    package init(
        partition: PartitionName, offset: Offset, minBytes: Int = 1, maxBytes: Int? = nil,
        maxWait: Duration = Duration.zero, currentLeaderEpoch: LeaderEpoch? = nil,
        lastFetchedEpoch: LeaderEpoch? = nil, isolation: ReadIsolation = ReadIsolation.uncommitted,
        rack: String = "", fromReplica: Bool = false, minHighWatermark: Offset? = nil,
        waitsForMemory: Bool = true
    ) {
        self.partition = partition
        self.offset = offset
        self.minBytes = minBytes
        self.maxBytes = maxBytes
        self.maxWait = maxWait
        self.currentLeaderEpoch = currentLeaderEpoch
        self.lastFetchedEpoch = lastFetchedEpoch
        self.isolation = isolation
        self.rack = rack
        self.fromReplica = fromReplica
        self.minHighWatermark = minHighWatermark
        self.waitsForMemory = waitsForMemory
    }

    package var allowsFollower: Bool { fromReplica }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<FetchOutcome>
    ) {
        let fetch = PendingFetch(
            self, from: replica, maxBytes: service.maxResponseBytes(requested: maxBytes),
            owner: call.caller.connection, brokerStatus: service.brokerStatus
        ) { result in
            call.complete(result)
        }
        call.whenCancelled { replica.eventLoop.executeInlineOrEnqueue { fetch.cancel() } }
        let connection = call.caller.connection
        replica.eventLoop.executeInlineOrEnqueue {
            if let redirection = service.redirection(of: self, from: replica, for: connection) {
                return call.succeed(redirection)
            }
            fetch.start()
        }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<FetchOutcome>
    ) {
        peers.fetch(self, at: leader, call)
    }
}
