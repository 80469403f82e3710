import Access
import Essentials
import Metadata
import NIOCore

/// Reads committed batches from a partition, and waits for them if it may (KIP-74).
struct FetchRecordsRequest: PartitionRequest {
    static let isRefusedWhenFenced = true
    static let operation = AccessOperation.read

    var partition: PartitionName
    var offset: Offset
    /// The answer waits for so many bytes, as long as there is time; with 0 it only waits for the replica to know of
    /// what the reader has read elsewhere.
    var minBytes = 1
    /// `nil` leaves it to the broker.
    var maxBytes: Int?
    var maxWait = Duration.zero
    /// The leader epoch that the reader knows.
    var currentLeaderEpoch: LeaderEpoch?
    /// The leader epoch of the last record that the reader has, before `offset`.
    var lastReadEpoch: LeaderEpoch?
    var isolation = ReadIsolation.uncommitted
    /// Where the reader is, if it is to be told of a replica there.
    var rack = ""
    /// Whether a replica that follows is to serve it, too (KIP-392).
    var fromReplica = false
    /// Nothing is answered before everything below is known to be committed.
    var minHighWatermark: Offset?
    /// Whether the read waits if the memory for answers is used up; else the answer is empty then.
    var waitsForMemory = true

    var isForFollowers: Bool { fromReplica }

    func serve(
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

    func pass(
        to leader: BrokerRegistration, by peers: any LeaderPeers,
        _ call: ServiceCall<FetchOutcome>
    ) {
        peers.fetch(self, at: leader, call)
    }
}
