import Essentials
import Metadata
import NIOCore
import Port
import Records
import Storage

/// Where a produce request's records went.
struct ProduceOutcome: Equatable, Sendable {
    var baseOffset: Offset
    /// The number of records.
    var count: Int
    /// The timestamp that all of them got, where it is that of their append.
    var appendTime: Int64?

    init(baseOffset: Offset, count: Int, appendTime: Int64? = nil) {
        self.baseOffset = baseOffset
        self.count = count
        self.appendTime = appendTime
    }
}

/// What a fetch gives.
struct FetchOutcome: Sendable {
    /// Whole batches, the first of which contains the offset asked for; empty when nothing is there.
    var batches: ByteBuffer
    /// The offset after the last of them; `nil` when there is none.
    var end: Offset?
    /// The leader epoch of the last of them.
    var lastEpoch: LeaderEpoch?
    var highWatermark: Offset
    var logStartOffset: Offset
    var leaderEpoch: LeaderEpoch
    /// For readers of committed transactions: where they can read to at most.
    var lastStableOffset: Offset?
    /// For the same: the transactions whose records they leave out.
    var aborted: [AbortedTransaction] = []
    /// How long no controller has confirmed the leader: see `BrokerStanding`.
    var unconfirmedMilliseconds: Int64 = 0
    /// The broker whose replica suits the reader better; nothing was read then.
    var preferredReplica: NodeID?
    /// The memory that the batches take up.
    var share: MemoryBudget.Share?
    /// How long the fetch has only waited for something to read; `nil` if another broker has served it.
    var idleTime: Duration?
}

/// Which records of transactions somebody reads.
enum ReadIsolation: Sendable {
    case uncommitted
    /// Those of committed ones only, and nothing from where the oldest open one begins.
    case committed
}

/// The offset somebody asks a partition for.
enum OffsetQuery: Equatable, Sendable {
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
struct OffsetOutcome: Equatable, Sendable {
    /// `nil` when no committed record has that timestamp or offset, or a later one.
    var offset: Offset?
    /// The record's timestamp, if the query is for a record.
    var timestamp: Int64?
    var leaderEpoch: LeaderEpoch
    /// How long no controller has confirmed the leader: see `BrokerStanding`.
    var unconfirmedMilliseconds: Int64 = 0
}

/// A wait that can be given up; used on the replica's event loop only.
final class WaitToken {
    let offset: Offset
    private var body: (() -> Void)?

    init(offset: Offset, body: @escaping () -> Void) {
        self.offset = offset
        self.body = body
    }

    func cancel() {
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
struct OpenedLog: Sendable {
    let log: Log
    let disk: ReplicaDisk
}

/// Where records have to be before a producer is answered: `acks` in Kafka.
enum Acknowledgement: Sendable, Hashable {
    /// Nowhere: they are handed to the leader's log (0).
    case none
    /// In the leader's log, as durable as the topic's flush policy asks (1).
    case leader
    /// In the logs of all in-sync replicas (-1).
    case all
}
