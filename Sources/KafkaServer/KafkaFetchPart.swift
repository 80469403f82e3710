import BrokerServices
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Replicas
import Storage

/// One partition that a connection reads, and what its client knows of it.
///
/// Lives on the connection's event loop, in its `KafkaFetchSession`.
final class KafkaFetchPart {
    /// How the client names it: by the topic's id from version 13 on, and before that by its name.
    struct Key: Hashable {
        var topicID: TopicID
        var topic: String
        var partition: Int32
    }

    /// Where the client reads.
    struct Position: Equatable {
        var offset: Offset
        var currentLeaderEpoch: LeaderEpoch?
        var lastReadEpoch: LeaderEpoch?

        init(_ partition: Kafka.Fetch.Request.Topic.Partition) {
            offset = Offset(partition.fetchOffset)
            currentLeaderEpoch = LeaderEpoch(known: partition.currentLeaderEpoch)
            lastReadEpoch = LeaderEpoch(known: partition.lastFetchedEpoch)
        }
    }

    /// Where the partition began and ended.
    struct Ends: Equatable {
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
    /// Those with a lower number have their turn earlier.
    var turn = 0
    /// By the last answer; `nil` if there was none, or it was an error.
    var told: Ends?

    /// Tells when there is news; `nil` while the partition has to be read by the next fetch.
    var watch: PartitionWatch?
    /// It is among the session's `due`.
    var isDue = false
    /// The client reads it no more.
    var isForgotten = false

    // While a fetch is answered:

    /// What was read.
    var result: Result<FetchOutcome, Failure>?
    /// So much was found, and given back while the fetch waits for more.
    var seenBytes = 0
    /// Cancels the read in progress; with an error, that becomes the read's result.
    var cancelRead: ((Failure?) -> Void)?

    init(_ key: Key, _ position: Position, maxBytes: Int) {
        self.key = key
        self.position = position
        self.maxBytes = maxBytes
    }

    /// The bytes of the records that were read.
    var readBytes: Int {
        if case .success(let outcome)? = result { outcome.batches.readableBytes } else { 0 }
    }
}

extension Failure {
    /// The code in the answer to a fetch, where Java's consumer throws at its application what it does not expect.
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
    init(_ part: KafkaFetchPart, isolation: ReadIsolation) {
        self.init(partition: part.key.partition, highWatermark: -1, records: ByteBuffer())
        switch part.result {
        case .success(let outcome)?:
            take(KafkaFetchPart.Ends(outcome))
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
            // Nothing has happened there since the client was told.
            if let told = part.told { take(told) }
        }
    }

    private mutating func take(_ ends: KafkaFetchPart.Ends) {
        highWatermark = ends.highWatermark.rawValue
        lastStableOffset = ends.lastStableOffset.rawValue
        logStartOffset = ends.logStartOffset.rawValue
    }
}
