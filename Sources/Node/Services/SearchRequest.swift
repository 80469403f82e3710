import Access
import Essentials
import Metadata
import NIOCore
import Port
import Records

/// Looks through a part of a partition for records that match, and says where to go on.
struct SearchRequest: PartitionRequest {
    static let isRefusedWhenFenced = true
    static let operation = AccessOperation.read

    var partition: PartitionName
    var filter = RecordFilter()
    /// The end is exclusive; what the log does not have of these is left out.
    var fromOffset = Offset(0)
    var toOffset = Offset.max
    var isolation = ReadIsolation.committed
    var maxHits = 100
    var maxHitBytes = 4 << 10
    var maxScanBytes = 1 << 30

    func serve(
        on replica: Replica, in service: PartitionService, _ call: ServiceCall<SearchOutcome>
    ) {
        let search = ReplicaSearch(self, in: replica, owner: call.caller.connection) {
            call.complete($0)
        }
        call.whenCancelled { replica.eventLoop.runNow { search.cancel() } }
        replica.eventLoop.runNow { search.start() }
    }

    func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<SearchOutcome>
    ) {
        peers.search(self, at: leader, call)
    }
}

/// What one call of a search has found, and how far it has come.
struct SearchOutcome: Sendable {
    var hits: [RecordHit] = []
    /// `nil` when the search is complete.
    var nextOffset: Offset?
    var endOffset: Offset
    /// Estimates, of the bytes that the call has come past and of those that are left.
    var scannedBytes: Int64 = 0
    var remainingBytes: Int64 = 0
    /// Counts the hits as memory for answers until they are sent; `nil` if another broker has found them.
    var share: MemoryBudget.Share?
}
