package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Replicas

/// Reads committed batches from a partition, and waits for them if it may (KIP-74).
package struct FetchRecordsRequest: PartitionRequest {
    package static let isRefusedWhenFenced = true
    package static let operation = AccessOperation.read

    package var partition: PartitionName
    package var offset: Offset
    /// The answer waits for so many bytes, as long as there is time; with 0 it only waits for the replica to know of
    /// what the reader has read elsewhere.
    package var minBytes = 1
    /// `nil` leaves it to the broker.
    package var maxBytes: Int?
    package var maxWait = Duration.zero
    /// The leader epoch that the reader knows.
    package var currentLeaderEpoch: LeaderEpoch?
    /// The leader epoch of the last record that the reader has, before `offset`.
    package var lastReadEpoch: LeaderEpoch?
    package var isolation = ReadIsolation.uncommitted
    /// Where the reader is, if it is to be told of a replica there.
    package var rack = ""
    /// Whether a replica that follows is to serve it, too (KIP-392).
    package var fromReplica = false
    /// Nothing is answered before everything below is known to be committed.
    package var minHighWatermark: Offset?
    /// Whether the read waits if the memory for answers is used up; else the answer is empty then.
    package var waitsForMemory = true

    package init(partition: PartitionName, offset: Offset, minBytes: Int = 1, maxBytes: Int? = nil, maxWait: Duration = Duration.zero, currentLeaderEpoch: LeaderEpoch? = nil, lastReadEpoch: LeaderEpoch? = nil, isolation: ReadIsolation = ReadIsolation.uncommitted, rack: String = "", fromReplica: Bool = false, minHighWatermark: Offset? = nil, waitsForMemory: Bool = true) {
        self.partition = partition
        self.offset = offset
        self.minBytes = minBytes
        self.maxBytes = maxBytes
        self.maxWait = maxWait
        self.currentLeaderEpoch = currentLeaderEpoch
        self.lastReadEpoch = lastReadEpoch
        self.isolation = isolation
        self.rack = rack
        self.fromReplica = fromReplica
        self.minHighWatermark = minHighWatermark
        self.waitsForMemory = waitsForMemory
    }

    package var isForFollowers: Bool { fromReplica }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<FetchOutcome>
    ) {
        let fetch = PendingFetch(
            self, from: replica, maxBytes: service.fetchBytes(wanted: maxBytes),
            owner: call.caller.connection, standing: service.standing
        ) { result in
            call.complete(result)
        }
        call.whenCancelled { replica.eventLoop.runNow { fetch.cancel() } }
        let connection = call.caller.connection
        replica.eventLoop.runNow {
            if let redirection = service.redirection(of: self, from: replica, for: connection) {
                return call.succeed(redirection)
            }
            fetch.start()
        }
    }

    package func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<FetchOutcome>
    ) {
        peers.fetch(self, at: leader, call)
    }
}
