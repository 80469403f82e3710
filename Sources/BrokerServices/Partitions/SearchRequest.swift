package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Network
package import Records
package import Replicas

/// Scans part of a partition for matching records, and returns the offset to resume from.
package struct SearchRequest: PartitionRequest {
    package static let isRejectedWhenFenced = true
    package static let operation = AccessOperation.read

    package var partition: PartitionName
    package var filter = RecordFilter()
    /// The range to scan, clamped to the log; the end is exclusive.
    package var fromOffset = Offset(0)
    package var toOffset = Offset.max
    package var isolation = ReadIsolation.committed
    package var maxHits = 100
    package var maxHitBytes = 4 << 10
    package var maxScanBytes = 1 << 30

    package init(
        partition: PartitionName, filter: RecordFilter = RecordFilter(),
        fromOffset: Offset = Offset(0), toOffset: Offset = Offset.max,
        isolation: ReadIsolation = ReadIsolation.committed, maxHits: Int = 100,
        maxHitBytes: Int = 4 << 10, maxScanBytes: Int = 1 << 30
    ) {
        self.partition = partition
        self.filter = filter
        self.fromOffset = fromOffset
        self.toOffset = toOffset
        self.isolation = isolation
        self.maxHits = maxHits
        self.maxHitBytes = maxHitBytes
        self.maxScanBytes = maxScanBytes
    }

    package func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<SearchOutcome>
    ) {
        let search = ReplicaSearch(self, in: replica, owner: call.caller.connection) {
            call.complete($0)
        }
        call.whenCancelled { replica.eventLoop.executeInlineOrEnqueue { search.cancel() } }
        replica.eventLoop.executeInlineOrEnqueue { search.start() }
    }

    package func forward(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<SearchOutcome>
    ) {
        peers.search(self, at: leader, call)
    }
}

/// The hits and the progress of one search request.
package struct SearchOutcome: Sendable {
    package var hits: [RecordHit] = []
    /// `nil` when the search is complete.
    package var nextOffset: Offset?
    package var endOffset: Offset
    /// Estimates of the bytes that this request scanned, and of those that remain.
    package var scannedBytes: Int64 = 0
    package var remainingBytes: Int64 = 0
    /// Charges the hits to response memory until they are sent; `nil` for a forwarded search.
    package var reservation: MemoryBudget.Reservation?
}
