import Records

/// The replicas that must have a record before it is acknowledged.
public enum Acks: String, Sendable, Hashable, CaseIterable {
    /// All in-sync replicas, on stable storage, so that the record survives broker failures.
    case all
    /// Only the leader, so that the record is lost if the leader fails before replicating it.
    case leader
    /// No replica, so that the record may be lost without an error.
    case none
}

/// The compression codec for batches on the network and on disk, which is transparent to consumers.
public enum Compression: String, Sendable, Hashable, CaseIterable {
    case none
    /// A high compression ratio, but slow to compress.
    case gzip
    case snappy
    /// Fast, especially to decompress.
    case lz4
    /// About the compression ratio of gzip, at a fraction of the CPU time.
    case zstd
}

/// The batching, timeout and retry settings of a producer.
public struct ProducerConfiguration: Sendable {
    public var acks = Acks.all
    /// Whether batches carry sequence numbers, so that retries do not write duplicates.
    ///
    /// Requires `Acks.all`. If no producer id can be allocated within 15 seconds or half of `deliveryTimeout`, because
    /// no controller is reachable, batches are sent without idempotence.
    public var isIdempotent = true
    /// The size at which a batch is closed and sent.
    ///
    /// A larger record gets its own batch.
    public var batchBytes = 128 * 1024
    /// How long a batch waits for more records before it is sent.
    ///
    /// With zero, batching is adaptive: a record is sent immediately if its partition has nothing in flight, and
    /// otherwise accumulates until the response arrives or the batch is full. This gives the lowest latency. A few
    /// milliseconds save CPU at moderate rates.
    public var linger = Duration.zero
    /// Chooses the partition of records that do not specify one.
    public var partitioner = Partitioner.keyHash
    /// The maximum size of a request for one partition, unless a single batch is larger.
    ///
    /// With idempotence, a request is also limited to 1 MiB, and five batches are in flight at most.
    public var maxRequestBytes = 1024 * 1024
    /// The memory limit for queued and in-flight records, beyond which `send` waits.
    public var bufferBytes = 64 * 1024 * 1024
    /// The maximum time from `send` to the acknowledgement, including retries.
    ///
    /// `MillraceClient.Configuration.onRetry` reports the cause of each retry immediately, such as a full disk.
    public var deliveryTimeout = Duration.seconds(120)
    /// The maximum size of a record, above which it is rejected immediately.
    public var maxRecordBytes = 1024 * 1024
    /// The compression codec, which is skipped for a batch that would not get smaller.
    ///
    /// The default is none, because one client core compresses at most about 500 MB/s. If the network or the disk is
    /// the bottleneck, use lz4 or zstd. For JSON lines, lz4 reduces the size to a third and the brokers' work by a
    /// quarter, and zstd reduces the size to a fifth.
    public var compression = Compression.none
    /// Called on the client's event loop for each acknowledged or failed batch; must not block.
    ///
    /// Use this for bulk sends that do not need per-record results.
    public var onDelivery: (@Sendable (DeliveryReport) -> Void)?

    public init() {}

    var usesIdempotence: Bool { isIdempotent && acks == .all }

    func validate() throws(MillraceError) {
        guard batchBytes > 0, maxRequestBytes > 0, maxRecordBytes > 0 else {
            throw .invalidArgument(
                "batchBytes, maxRequestBytes and maxRecordBytes must be positive")
        }
        guard bufferBytes >= batchBytes else {
            throw .invalidArgument("bufferBytes must be at least batchBytes")
        }
        guard linger >= .zero, deliveryTimeout > linger else {
            throw .invalidArgument("linger must be at least 0 and less than deliveryTimeout")
        }
    }
}

/// The result of one batch.
public struct DeliveryReport: Sendable {
    public var topic: String
    public var partition: Int32
    public var recordCount: Int
    /// The size of the records, as charged against `bufferBytes`.
    public var bytes: Int
    /// The offset of the first record, which is -1 with `Acks.none`, or the error.
    public var result: Result<Int64, MillraceError>
}

extension Compression {
    var codec: Records.Compression {
        switch self {
        case .none: .none
        case .gzip: .gzip
        case .snappy: .snappy
        case .lz4: .lz4
        case .zstd: .zstd
        }
    }
}
