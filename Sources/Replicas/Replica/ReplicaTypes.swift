package import Essentials
package import NIOCore
package import Network
package import Storage

/// The result of a produce request.
package struct ProduceOutcome: Equatable, Sendable {
    package var baseOffset: Offset
    /// The number of records.
    package var count: Int
    /// The timestamp of all records, if the topic uses the log append time.
    package var appendTime: Int64?

    package init(baseOffset: Offset, count: Int, appendTime: Int64? = nil) {
        self.baseOffset = baseOffset
        self.count = count
        self.appendTime = appendTime
    }
}

/// The result of a fetch request.
package struct FetchOutcome: Sendable {
    /// Whole batches, starting with the one that contains the requested offset; may be empty.
    package var batches: ByteBuffer
    /// The offset after the last batch; `nil` if there is none.
    package var end: Offset?
    /// The leader epoch of the last batch.
    package var lastEpoch: LeaderEpoch?
    package var highWatermark: Offset
    package var logStartOffset: Offset
    package var leaderEpoch: LeaderEpoch
    /// Set for read_committed only.
    package var lastStableOffset: Offset?
    /// The transactions whose records a read_committed consumer must skip.
    package var aborted: [AbortedTransaction] = []
    /// The time since a controller last confirmed the leader; see `BrokerSessionStatus`.
    package var stalenessMilliseconds: Int64 = 0
    /// The preferred read replica; if it is set, nothing was read.
    package var preferredReplica: NodeID?
    /// The memory reserved for the batches.
    package var reservation: MemoryBudget.Reservation?
    /// How long the fetch waited for records; `nil` if another broker served it.
    package var idleTime: Duration?

    package init(
        batches: ByteBuffer, end: Offset? = nil, lastEpoch: LeaderEpoch? = nil,
        highWatermark: Offset, logStartOffset: Offset, leaderEpoch: LeaderEpoch,
        lastStableOffset: Offset? = nil, aborted: [AbortedTransaction] = [],
        stalenessMilliseconds: Int64 = 0, preferredReplica: NodeID? = nil,
        reservation: MemoryBudget.Reservation? = nil, idleTime: Duration? = nil
    ) {
        self.batches = batches
        self.end = end
        self.lastEpoch = lastEpoch
        self.highWatermark = highWatermark
        self.logStartOffset = logStartOffset
        self.leaderEpoch = leaderEpoch
        self.lastStableOffset = lastStableOffset
        self.aborted = aborted
        self.stalenessMilliseconds = stalenessMilliseconds
        self.preferredReplica = preferredReplica
        self.reservation = reservation
        self.idleTime = idleTime
    }
}

/// A consumer's isolation level.
package enum ReadIsolation: Sendable {
    case uncommitted
    /// Skips aborted transactions, and stops at the last stable offset.
    case committed
}

/// The target of an offset lookup.
package enum OffsetQuery: Equatable, Sendable {
    /// The log start offset.
    case earliest
    /// The high watermark, or the last stable offset for read_committed.
    case latest
    /// The first of the records with the largest timestamp.
    case maxTimestamp
    /// The first record at or after this timestamp, in milliseconds since 1970.
    case timestamp(Int64)
    /// The first record at or after this offset, to look up its timestamp.
    case record(at: Offset)
}

/// The result of an `OffsetQuery`.
package struct OffsetOutcome: Equatable, Sendable {
    /// `nil` if no committed record matches.
    package var offset: Offset?
    /// The record's timestamp, if the query is for a record.
    package var timestamp: Int64?
    package var leaderEpoch: LeaderEpoch
    /// The time since a controller last confirmed the leader; see `BrokerSessionStatus`.
    package var stalenessMilliseconds: Int64 = 0

    package init(
        offset: Offset? = nil, timestamp: Int64? = nil, leaderEpoch: LeaderEpoch,
        stalenessMilliseconds: Int64 = 0
    ) {
        self.offset = offset
        self.timestamp = timestamp
        self.leaderEpoch = leaderEpoch
        self.stalenessMilliseconds = stalenessMilliseconds
    }
}

/// A cancellable wait; used on the replica's event loop only.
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

/// An open log and its disk.
package struct OpenedLog: Sendable {
    package let log: Log
    package let disk: ReplicaDisk
}

/// Kafka's `acks`: where records must be before the producer gets a response.
package enum Acknowledgement: Sendable, Hashable {
    /// Appended to the leader's log, without waiting (0).
    case none
    /// In the leader's log, as durable as the topic's flush policy requires (1).
    case leader
    /// In the logs of all in-sync replicas (-1).
    case all
}
