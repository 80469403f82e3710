package import Access
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
package import Port
package import Records
package import Replicas

/// Looks through a part of a partition for records that match, and says where to go on.
package struct SearchRequest: PartitionRequest {
    package static let isRefusedWhenFenced = true
    package static let operation = AccessOperation.read

    package var partition: PartitionName
    package var filter = RecordFilter()
    /// The end is exclusive; what the log does not have of these is left out.
    package var fromOffset = Offset(0)
    package var toOffset = Offset.max
    package var isolation = ReadIsolation.committed
    package var maxHits = 100
    package var maxHitBytes = 4 << 10
    package var maxScanBytes = 1 << 30

    package init(partition: PartitionName, filter: RecordFilter = RecordFilter(), fromOffset: Offset = Offset(0), toOffset: Offset = Offset.max, isolation: ReadIsolation = ReadIsolation.committed, maxHits: Int = 100, maxHitBytes: Int = 4 << 10, maxScanBytes: Int = 1 << 30) {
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
        call.whenCancelled { replica.eventLoop.runNow { search.cancel() } }
        replica.eventLoop.runNow { search.start() }
    }

    package func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<SearchOutcome>
    ) {
        peers.search(self, at: leader, call)
    }
}

/// What one call of a search has found, and how far it has come.
package struct SearchOutcome: Sendable {
    package var hits: [RecordHit] = []
    /// `nil` when the search is complete.
    package var nextOffset: Offset?
    package var endOffset: Offset
    /// Estimates, of the bytes that the call has come past and of those that are left.
    package var scannedBytes: Int64 = 0
    package var remainingBytes: Int64 = 0
    /// Counts the hits as memory for answers until they are sent; `nil` if another broker has found them.
    package var share: MemoryBudget.Share?
}
