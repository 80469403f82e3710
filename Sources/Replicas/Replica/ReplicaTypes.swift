package import Essentials
import Metadata
package import NIOCore
package import Port
import Records
package import Storage

/// Where a produce request's records went.
package struct ProduceOutcome: Equatable, Sendable {
    package var baseOffset: Offset
    /// The number of records.
    package var count: Int
    /// The timestamp that all of them got, where it is that of their append.
    package var appendTime: Int64?

    package init(baseOffset: Offset, count: Int, appendTime: Int64? = nil) {
        self.baseOffset = baseOffset
        self.count = count
        self.appendTime = appendTime
    }
}

/// What a fetch gives.
package struct FetchOutcome: Sendable {
    /// Whole batches, the first of which contains the offset asked for; empty when nothing is there.
    package var batches: ByteBuffer
    /// The offset after the last of them; `nil` when there is none.
    package var end: Offset?
    /// The leader epoch of the last of them.
    package var lastEpoch: LeaderEpoch?
    package var highWatermark: Offset
    package var logStartOffset: Offset
    package var leaderEpoch: LeaderEpoch
    /// For readers of committed transactions: where they can read to at most.
    package var lastStableOffset: Offset?
    /// For the same: the transactions whose records they leave out.
    package var aborted: [AbortedTransaction] = []
    /// How long no controller has confirmed the leader: see `BrokerStanding`.
    package var unconfirmedMilliseconds: Int64 = 0
    /// The broker whose replica suits the reader better; nothing was read then.
    package var preferredReplica: NodeID?
    /// The memory that the batches take up.
    package var share: MemoryBudget.Share?
    /// How long the fetch has only waited for something to read; `nil` if another broker has served it.
    package var idleTime: Duration?

    package init(batches: ByteBuffer, end: Offset? = nil, lastEpoch: LeaderEpoch? = nil, highWatermark: Offset, logStartOffset: Offset, leaderEpoch: LeaderEpoch, lastStableOffset: Offset? = nil, aborted: [AbortedTransaction] = [], unconfirmedMilliseconds: Int64 = 0, preferredReplica: NodeID? = nil, share: MemoryBudget.Share? = nil, idleTime: Duration? = nil) {
        self.batches = batches
        self.end = end
        self.lastEpoch = lastEpoch
        self.highWatermark = highWatermark
        self.logStartOffset = logStartOffset
        self.leaderEpoch = leaderEpoch
        self.lastStableOffset = lastStableOffset
        self.aborted = aborted
        self.unconfirmedMilliseconds = unconfirmedMilliseconds
        self.preferredReplica = preferredReplica
        self.share = share
        self.idleTime = idleTime
    }
}

/// Which records of transactions somebody reads.
package enum ReadIsolation: Sendable {
    case uncommitted
    /// Those of committed ones only, and nothing from where the oldest open one begins.
    case committed
}

/// The offset somebody asks a partition for.
package enum OffsetQuery: Equatable, Sendable {
    /// The log start offset.
    case earliest
    /// The end of what is committed.
    case latest
    /// The first of the records with the largest timestamp.
    case newest
    /// The first record with this timestamp or a later one, in milliseconds since 1970.
    case timestamp(Int64)
    /// The first record at this offset or after it, to learn its timestamp.
    case record(at: Offset)
}

/// The answer to an `OffsetQuery`.
package struct OffsetOutcome: Equatable, Sendable {
    /// `nil` when no committed record has that timestamp or offset, or a later one.
    package var offset: Offset?
    /// The record's timestamp, if the query is for a record.
    package var timestamp: Int64?
    package var leaderEpoch: LeaderEpoch
    /// How long no controller has confirmed the leader: see `BrokerStanding`.
    package var unconfirmedMilliseconds: Int64 = 0

    package init(offset: Offset? = nil, timestamp: Int64? = nil, leaderEpoch: LeaderEpoch, unconfirmedMilliseconds: Int64 = 0) {
        self.offset = offset
        self.timestamp = timestamp
        self.leaderEpoch = leaderEpoch
        self.unconfirmedMilliseconds = unconfirmedMilliseconds
    }
}

/// A wait that can be given up; used on the replica's event loop only.
package final class WaitToken {
    let offset: Offset
    private var body: (() -> Void)?

    init(offset: Offset, body: @escaping () -> Void) {
        self.offset = offset
        self.body = body
    }

    package func cancel() {
        body = nil
    }

    var isCancelled: Bool { body == nil }

    func fire() {
        let body = body
        self.body = nil
        body?()
    }
}

/// A log and the disk it is on, on its way from one owner to the next or with its replica.
package struct OpenedLog: Sendable {
    package let log: Log
    package let disk: ReplicaDisk
}

/// Where records have to be before a producer is answered: `acks` in Kafka.
package enum Acknowledgement: Sendable, Hashable {
    /// Nowhere: they are handed to the leader's log (0).
    case none
    /// In the leader's log, as durable as the topic's flush policy asks (1).
    case leader
    /// In the logs of all in-sync replicas (-1).
    case all
}
