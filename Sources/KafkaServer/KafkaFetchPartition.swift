import BrokerServices
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Replicas
import Storage

/// The state of one partition in a `KafkaFetchSession`, confined to the connection's event loop.
final class KafkaFetchPartition {
    /// Identifies the topic by id from version 13 on, and by name before that.
    struct Key: Hashable {
        var topicID: TopicID
        var topic: String
        var partition: Int32
    }

    struct Position: Equatable {
        var offset: Offset
        var currentLeaderEpoch: LeaderEpoch?
        var lastFetchedEpoch: LeaderEpoch?

        init(_ partition: Kafka.Fetch.Request.Topic.Partition) {
            offset = Offset(partition.fetchOffset)
            currentLeaderEpoch = LeaderEpoch(ifKnown: partition.currentLeaderEpoch)
            lastFetchedEpoch = LeaderEpoch(ifKnown: partition.lastFetchedEpoch)
        }
    }

    struct Offsets: Equatable {
        var highWatermark: Offset
        var lastStableOffset: Offset
        var logStartOffset: Offset

        init(_ outcome: FetchOutcome) {
            highWatermark = outcome.highWatermark
            lastStableOffset = outcome.lastStableOffset ?? outcome.highWatermark
            logStartOffset = outcome.logStartOffset
        }
    }

    let key: Key
    var position: Position
    var maxBytes: Int
    /// Partitions with a lower number are read first.
    var readOrder = 0
    /// The offsets in the last response; `nil` if there was none, or it was an error.
    var lastSentOffsets: Offsets?

    /// Fires when the partition changes; `nil` while the next fetch has to read it.
    var watch: PartitionWatch?
    /// Whether it is in the session's `dirtyPartitions` list.
    var isDirty = false
    /// Whether the client has removed it from the session.
    var isForgotten = false

    // The state of the current fetch:

    var result: Result<FetchOutcome, Failure>?
    /// The bytes that were read and then released while the fetch waits for more.
    var releasedBytes = 0
    /// Cancels the read in progress; with an error, that becomes the read's result.
    var cancelRead: ((Failure?) -> Void)?

    init(_ key: Key, _ position: Position, maxBytes: Int) {
        self.key = key
        self.position = position
        self.maxBytes = maxBytes
    }

    var readBytes: Int {
        if case .success(let outcome)? = result { outcome.batches.readableBytes } else { 0 }
    }
}

extension Failure {
    /// The error code for a fetch response; the Java consumer throws unexpected codes to the application.
    fileprivate var fetchCode: ErrorCode {
        switch kafkaCode {
        case .leaderNotAvailable, .requestTimedOut, .brokerNotAvailable, .networkException,
            .throttlingQuotaExceeded:
            .notLeaderOrFollower
        case .invalidRequest: .unknownServerError
        case let code: code
        }
    }
}

extension Kafka.Fetch.Response.Topic.Partition {
    init(_ part: KafkaFetchPartition, isolation: ReadIsolation) {
        self.init(partition: part.key.partition, highWatermark: -1, records: ByteBuffer())
        switch part.result {
        case .success(let outcome)?:
            setOffsets(KafkaFetchPartition.Offsets(outcome))
            records = outcome.batches
            if let replica = outcome.preferredReplica { preferredReadReplica = replica.rawValue }
            if isolation == .committed {
                abortedTransactions = outcome.aborted.map {
                    AbortedTransaction(
                        producerID: $0.producerID, firstOffset: $0.firstOffset.rawValue)
                }
            }
        case .failure(let failure)?:
            error = failure.fetchCode
        case nil:
            // The partition is unchanged since the last response.
            if let lastSentOffsets = part.lastSentOffsets { setOffsets(lastSentOffsets) }
        }
    }

    private mutating func setOffsets(_ offsets: KafkaFetchPartition.Offsets) {
        highWatermark = offsets.highWatermark.rawValue
        lastStableOffset = offsets.lastStableOffset.rawValue
        logStartOffset = offsets.logStartOffset.rawValue
    }
}
